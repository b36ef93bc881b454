/**
 * Deliberate mistakes, each in one place: a rule of docs/protocol.md that is not kept any more, or a promise that is
 * not. Every one must be found, by the simulation or by a suite. `find` occurs exactly once in its file,
 * and the result compiles: see check.ts.
 */
export interface Mutation {
  readonly name: string
  /** The rule of docs/protocol.md that it breaks, or a word for what it is about. `--only` finds it by this. */
  readonly rule: string
  /** From the root of the project. */
  readonly file: string
  readonly find: string
  readonly replace: string
}

type Row = readonly [name: string, rule: string, find: string, replace: string]

const inFile = (file: string, rows: ReadonlyArray<Row>): ReadonlyArray<Mutation> =>
  rows.map(([name, rule, find, replace]) => ({ name, rule, file, find, replace }))

const keeper = inFile("src/internal/lease/leaseScheduler.ts", [
  ["a message counts where replicas confirm", "R49", "return confirms ?", "return confirms && false ?"],
  ["a new server is not asked for what is held", "R41", "this.applyToAll({ _tag: \"RefreshEarly\" })", ""],
  ["a new server does not hear of what was left lately", "R41", "this.options.leaves.resendRecent()", ""],
  [
    "an ended lease is kept",
    "R16",
    "if (state._tag === \"Ended\") { for (const { token } of lease.parts ?? [lease]) this.leases.delete(token) }",
    ""
  ],
  ["what ends before its turn is refreshed", "R16", "due.filter(({ state }) => state._tag !== \"Ended\")", "due"],
  [
    "a key that was lost on the way counts",
    "R20",
    "if (part.state._tag !== \"Held\") return undefined\n      states.push(part.state)",
    "if (part.state._tag === \"Held\") states.push(part.state)"
  ],
  ["a multi-lock has one token", "R20", "this.leases.set(part.token, lease)", "this.leases.set(lease.token, lease)"],
  [
    "a multi-lock that is lost gives back one key",
    "R20",
    "return mapTokens(lease, (target, token) => ({ target, token, delayMillis, reservedUntil, until }))",
    "return mapTokens(lease, (target, token) => ({ target, token, delayMillis, reservedUntil, until })).slice(0, 1)"
  ]
])

const engine = [
  ...inFile("src/internal/lease/leaseEngine.ts", [
    [
      "an acquire that overtakes its own release is refused",
      "R57",
      "call.ownReleases !== undefined",
      "call.ownReleases !== undefined && now < 0"
    ],
    [
      "who lowers is not told of a failure",
      "R49",
      "Effect.andThen(Errors.failureOf(answers), Effect.asVoid(this.remaining(lease)))",
      "Effect.asVoid(this.remaining(lease))"
    ],
    [
      "a retry keeps its token",
      "R11",
      "this.begin(request, startedAt, sentAt)",
      "this.scheduler.begin({ token: (call as { token?: string }).token ??= this.makeToken(), claims: request.claims, terms: request.terms, waitUntil: startedAt + request.waitMillis, requestedAt: sentAt })"
    ],
    [
      "a grant is not looked at again where it is handed over",
      "R23",
      "return this.deliverToCaller(lease, now) ? Effect.succeed(lease) : this.retry(call)",
      "return Effect.succeed(lease)"
    ],
    [
      "check trusts the timer",
      "R23",
      "this.scheduler.isHeld(lease)\n    const { state } = lease\n    if (state._tag === \"Held\" &&",
      "const { state } = lease\n    if (state._tag === \"Held\" &&"
    ],
    [
      "release trusts the timer",
      "R23",
      "this.scheduler.isHeld(lease, now)\n    const { state } = lease\n    if (state._tag !==",
      "const { state } = lease\n    if (state._tag !=="
    ],
    [
      "a loss that only the leave finds is not told",
      "R45",
      "this.onAbsent(lease, state)",
      "Effect.void"
    ],
    ["a late answer to a leave is a loss", "R45", "if (this.scheduler.now() >= deadline.at) return Effect.void", ""],
    [
      "a late answer to a closed service is not given back",
      "R15",
      "      this.leaves.leaveLater(this.scheduler.leavingTokensOf(lease))\n",
      ""
    ]
  ]),
  ...inFile("src/internal/lease/leaves.ts", [
    [
      "nobody asks about what the lost answer to a leave may have granted",
      "R25",
      "this.options.refreshWaiters(tokens.map(({ target }) => target))",
      ""
    ]
  ]),
  ...inFile("src/internal/lease/leaseScheduler.ts", [
    ["what was lost is given back", "R48", "Machine.isLost(state) ? terms.delayMillis : 0", "0"]
  ]),
  ...inFile("src/internal/engine/retryQueue.ts", [
    ["closing drops a release that has begun", "G26", "if (this.awaited === 0) this.onIdle()", "this.onIdle()"]
  ]),
  ...inFile("src/internal/engine/clock.ts", [
    ["the wall clock judges", "R23", "Edition.monotonicMillis(clock)", "clock.currentTimeMillisUnsafe()"]
  ]),
  ...inFile("src/internal/api/guard.ts", [
    ["a caller stays interrupted after a loss", "G2", "withdraw = interrupter.withdraw", ""]
  ]),
  ...inFile("src/internal/flight/admission.ts", [
    [
      "who came too late gets the outcome of before",
      "R32",
      "if (caller.arrivedAt > knownRunningAt && !cameBefore(finishedAt)) return false",
      ""
    ],
    [
      "the leader's callers ignore a forget",
      "R55",
      "forgottenAt === undefined || isAdmitted(caller, admittedCalls)",
      "forgottenAt === undefined || Boolean(caller)"
    ],
    [
      "a cached failure reaches a caller with a duration",
      "R56",
      "(acceptsFailure || !isFailure(payload))",
      "true"
    ],
    [
      "an outcome from the server's future is judged by its time",
      "R32",
      " && serverMillis <= serverMillisAtMost(now)",
      ""
    ],
    [
      "a leader without Redis serves all its callers",
      "R55",
      "keepMillis > 0 && !runsAlone",
      "keepMillis < 0 && !runsAlone"
    ]
  ]),
  ...inFile("src/internal/flight/flightMachine.ts", [
    ["a forgotten run counts as running", "R55", "answer.isForgotten ? before.knownRunningAt : ", ""]
  ]),
  ...inFile("src/internal/flight/job.ts", [
    ["a job that yields at once stays unknown", "R31", "adopt(this.caller.startJob(", "void (this.caller.startJob("]
  ]),
  ...inFile("src/internal/flight/cacheReads.ts", [
    [
      "a read shares a command that was sent before it",
      "R55",
      "reads?.next ??",
      "reads?.sent ??"
    ]
  ]),
  ...inFile("src/internal/redis/lua/finish.lua", [
    [
      "a forgotten outcome overtakes the answer to a join",
      "R55",
      "if flight.forgottenAt then return addFlightEvent",
      "if false then return addFlightEvent"
    ],
    ["followers take a forgotten run to end with its job", "R55", "(flight.forgottenAt or nowDigits)", "nowDigits"],
    ["a forgotten run is cached", "R55", "if flight.forgottenAt then return false end", ""],
    ["a failure replaces a stale result", "R56", "return not cache or cache.isFailure", "return true"]
  ]),
  ...inFile("src/internal/redis/lua/readCached.lua", [
    ["every call repeats a failed refresh", "R56", "or 0) > now then", "or 0) < 0 then"]
  ]),
  ...inFile("src/internal/flight/flightEngine.ts", [
    [
      "a job runs alone beside a flight of all processes",
      "R31",
      "const found = this.open.get(caller.id)",
      "const found = [this.open.get(caller.id)].find((one) => (one?.state._tag === \"Alone\") === alone)"
    ],
    ["a chain of flights stays on one stack", "R31", "depth > depthMax", "false"],
    [
      "a renewal that was under way when a flight ended is forgotten",
      "R41",
      "this.recent.add({ id, token, until: this.entryExpiresAt(flight) })\n      if",
      "this.recent.add({ id, token, until })\n      if"
    ],
    [
      "a process follows itself",
      "R37",
      "action.replaces ?? this.finishing.get(id)",
      "undefined"
    ],
    [
      "a new server does not hear which flights have ended",
      "R41",
      "for (const part of this.recent.take()) this.leave(part)",
      ""
    ],
    [
      "a new server does not hear of what a join gave up",
      "R41",
      "if (replaces === undefined)",
      "if (replaces === undefined || id)"
    ],
    ["a refused finish is left at that", "R38", "Effect.map(store.refuse({ id, token }),", "Effect.map(Effect.void,"],
    [
      "callers wait until a store that is away can be told of the end",
      "R33",
      "const waitsForConnection = hasFailed || flight.state._tag !== \"Finishing\" || !flight.state.inTime",
      "const waitsForConnection = true"
    ],
    [
      "a message that overtakes the join's answer is dropped",
      "R30",
      "if (flight === undefined || flight.job !== undefined) {",
      "if (flight === undefined || flight.job !== undefined || flight.state._tag === \"Joining\") {"
    ]
  ]),
  ...inFile("src/internal/api/outcomes.ts", [
    ["a job begins before its flight knows it", "R31", "    onStart(fiber)\n", ""],
    ["what cannot be shared is kept", "R36", "? Payload.isSuccess(payload)", "? true"]
  ]),
  ...inFile("src/internal/api/push.ts", [
    ["what was completed before serves who came after", "R32", "{ ...result, completedAt }", "result"]
  ]),
  ...inFile("src/internal/api/holds.ts", [
    ["the end of a span hides a scoped lock", "R20", "keepAnnounced(fiber, record)", "void record"],
    ["the forks of a body are not inside its lock", "R20", "Edition.setInheritedThen(fiber, marked, run)", "run"],
    ["a fork is inside locks that were acquired later", "R20", "hold.number <= number && ", ""],
    ["a lock for another scope counts", "R20", "inScopes.includes(hold.scope)", "true"]
  ]),
  ...inFile("src/internal/api/holdIndex.ts", [
    ["a lock elsewhere counts", "R20", "env.realm === realm && ", ""]
  ]),
  ...inFile("src/internal/api/reentrancy.ts", [
    ["a job may wait for all of its callers", "R20", "first ??= found", ""],
    ["a job fails for a lock that a caller can release", "R20", " || found.fiberId !== Edition.idOf(caller)", ""],
    ["a shared job is inside what its first caller holds", "R20", "Holds.outside(effect)", "effect"]
  ])
]

const model = [
  ...inFile("src/internal/api/fanout.ts", [
    [
      "outcomes go sooner than those who missed them ask",
      "R39",
      "decoded.ttlMillis + defaults.commandTimeoutMillis",
      "1"
    ]
  ]),
  ...inFile("src/internal/memory/flightModel.ts", [
    [
      "a copy of a finish finds nothing",
      "R33",
      "if (done !== undefined) return done.answer",
      ""
    ],
    [
      "a copy of a join brings an ended flight back",
      "R36",
      "![flight.followers, flight.served, flight.tombstones, flight.done].some",
      "![flight.followers, flight.served].some"
    ],
    [
      "who follows is forgotten when another leads",
      "R34",
      "  flight.followers.delete(token)\n  flight.leader = {",
      "  flight.followers.clear()\n  flight.leader = {"
    ],
    [
      "a part that was given up is followed",
      "R37",
      "if (flight.leader?.token === replaces) flight.leader = undefined",
      ""
    ],
    [
      "nobody is told that the leader left",
      "R34",
      "call.messages.push({ what: \"moved\", inbox, token: follower, outcome: undefined })",
      ""
    ]
  ]),
  ...inFile("src/internal/redis/lua/flight.lua", [
    [
      "a copy of a join brings a part back that has left",
      "R36",
      "if notAfter > now then\n    local isNew",
      "if notAfter < 0 then\n    local isNew"
    ],
    [
      "the sets of a flight go before its state",
      "R21",
      "ipairs({ flight.followers, flight.expiries, flight.outcomes }) do call",
      "ipairs({ flight.outcomes }) do call"
    ]
  ]),
  ...inFile("src/internal/redis/lua/finish.lua", [
    [
      "a copy of finish is told that it came too late",
      "R33",
      "if kind == \"d\" then return acceptance",
      "if false then return acceptance"
    ]
  ]),
  ...inFile("src/internal/redis/lua/join.lua", [
    [
      "a process follows the part that it gave up, on Redis",
      "R37",
      "if replaces ~= \"\" then",
      "if replaces == \"none\" then"
    ],
    ["the first follower leaves a set without expiry", "R21", "if not hasSet then", "if hasSet then"],
    ["a join leads in the hash of another program", "R8", "    refuseForeign(flight)\n", ""]
  ]),
  ...inFile("src/internal/redis/flightRequests.ts", [
    [
      "a late join is sent again after its leave",
      "R15",
      "return this.request.isWanted()",
      "return this.wasLate || this.request.isWanted()"
    ],
    ["a copy of a join that found what was kept may lead", "R36", "&& epoch() !== this.firstEpoch", "&& !epoch"]
  ]),
  ...inFile("src/internal/redis/lua/acquire.lua", [
    [
      "the first who waits leaves an order without expiry",
      "R21",
      "lock.place, aliveUntil, rank > 0)",
      "lock.place, aliveUntil, true)"
    ],
    ["a server that has begun anew takes over an old fence", "R24", "graceUntil > fence / 1000 and", "false and"],
    ["notAfter is not looked at", "R3", "if now >= notAfter then", "if notAfter < 0 then"],
    [
      "the first acquire sets the limit for ever",
      "R12",
      "lock.limit, lock.isChanged = limit, lock.till",
      "lock.isChanged = lock.till"
    ],
    ["who fits overtakes those who wait", "order", "lock.free <= 0 or not isQueued(lock)", "true"],
    ["a copy of an acquire acquires again", "copies", "isKnown or lock.entry or lock.holder == token", "isKnown"],
    ["one key of several is enough", "several keys", "fits = fits and lock.free >=", "fits = lock.free >="]
  ]),
  ...inFile("src/internal/api/request.ts", [
    ["several keys are waited for as they were given", "R20", "Key.inOrder(keys)", "keys"]
  ]),
  ...inFile("src/internal/api/acquire.ts", [
    [
      "what tries again by a schedule may wait for itself",
      "R20",
      "unlessReentrant(fiber, env, request, () =>",
      "unlessReentrant(fiber, env, { ...request, failsReentrant: false }, () =>"
    ]
  ]),
  ...inFile("src/internal/api/reentrancy.ts", [
    [
      "a fiber may wait for itself",
      "R20",
      "if (!request.failsReentrant) return wait(request)",
      "if (Boolean(request)) return wait(request)"
    ]
  ]),
  ...inFile("src/internal/engine/retryQueue.ts", [
    [
      "what failed is not repeated",
      "R15",
      "Effect.sync(() => this.retry(request, cause, pauseMillis))",
      "Effect.void"
    ]
  ]),
  ...inFile("src/internal/lease/multi.ts", [
    [
      "who starts again keeps what it had",
      "R20",
      "for (const part of parts) engine.leave(part)\n  const next",
      "const next"
    ],
    [
      "answers to renewals that are on the way are missed",
      "R20",
      " && !parts.some(({ state }) => isRefreshing(state))) return",
      ") return"
    ]
  ]),
  ...inFile("src/internal/redis/leaseRequests.ts", [
    [
      "a late acquire is sent again after its leave",
      "R47",
      "return this.request.isWanted()",
      "return this.wasLate || this.request.isWanted()"
    ]
  ]),
  ...inFile("src/internal/redis/redisLeases.ts", [
    ["what is unsettled stays so", "R22", "if (targets.length > 0) fork(", "if (targets.length < 0) fork("]
  ]),
  ...inFile("src/internal/memory/leaseModel.ts", [
    [
      "the first acquire sets the limit for ever",
      "R12",
      "      lock.limit = claim.limit",
      "      if (lock.limit === 1) lock.limit = claim.limit"
    ],
    [
      "a downgrade may go up",
      "R20",
      "holder.permits <= permits || ",
      ""
    ],
    ["to ask is to take", "R17", "if (!onlyRequest || holder.isReserved) dropHolder", "if (holder) dropHolder"],
    [
      "only one of several holders is told",
      "R17",
      "for (const [token, holder] of revoked) {",
      "for (const [token, holder] of revoked.slice(0, 1)) {"
    ],
    [
      "a renewal shortens",
      "R6",
      "Math.max(holder.until, call.nowMillis + Math.ceil(times.ttlMillis) + ",
      "Math.max(0, call.nowMillis + Math.ceil(times.ttlMillis) + "
    ],
    [
      "a renewal revives a holder",
      "R2",
      "if (holder && !holder.isReserved && leaseEnd(holder) > call.nowMillis) {",
      "if (holder && !holder.isReserved) {"
    ],
    ["a heartbeat revives a waiter", "R2", "if (waiter && waiter.until > call.nowMillis) {", "if (waiter) {"],
    [
      "waiting is answered without the last fence",
      "R2",
      "lastFence: lock.lastFence,\n    rank,",
      "lastFence: 0,\n    rank,"
    ],
    ["expired holders stay", "R9", "if (holder.until <= nowMillis) dropHolder", "if (false) dropHolder"],
    ["who cannot be reached is removed", "R7", "waiter.queued = false", "lock.waiters.delete(token)"],
    [
      "who is not subscribed is passed over",
      "R7",
      "(waiter.subscribed || waiter.inbox === call.leaver) && ",
      ""
    ],
    ["who was passed over does not come back", "R7", "waiter.queued = true", ""],
    [
      "a waiter above the limit blocks",
      "R12",
      "} else if (waiter.permits > lock.limit) {",
      "} else if (waiter.permits > 1e9) {"
    ],
    [
      "a grant out of the queue lasts longer than the waiter lives",
      "R14",
      "until: waiter.until + waiter.delayMillis }",
      "until: waiter.until + waiter.delayMillis + 5000 }"
    ],
    ["a tombstone is not seen", "R15", " || lock.tombstones.has(token)", ""],
    ["a forced release takes later grants as well", "R17", " && holder.fence <= fence", ""],
    ["nothing is remembered of fences", "R21", "entry.until + call.rememberMillis", "0"]
  ]),
  ...inFile("src/internal/memory/memoryStore.ts", [
    [
      "leave does not settle",
      "R9",
      "server.settleAll(targets, call)\n",
      "\n"
    ],
    [
      "a downgrade wakes nobody",
      "R9",
      "server.settleAll([target], call)\n      return LeaseModel.statusOf",
      "return LeaseModel.statusOf"
    ],
    [
      "a forced release wakes nobody",
      "R9",
      "server.settleAll([target], call)\n      return answer",
      "return answer"
    ],
    ["a heartbeat does not settle", "R9", "server.settleAll(targets, call, answered)", "([] as Array<Target>)"]
  ])
]

const client = [
  ...inFile("src/internal/redis/unanswered.ts", [
    [
      "no tombstone is asked for",
      "R15",
      "isInOrder && acquire.epoch === epoch() ? 0 : acquire.notAfter",
      "isInOrder && acquire.epoch === epoch() ? 0 : 0"
    ],
    [
      "a client that sends again by itself is believed to send in order",
      "R15",
      "isInOrder && acquire.epoch",
      "acquire.epoch"
    ],
    [
      "an answer counts on any connection",
      "R15",
      "if (acquires.get(token)?.epoch === epoch()) acquires.delete(token)",
      "acquires.delete(token)"
    ]
  ]),
  ...inFile("src/internal/redis/serverClock.ts", [
    ["notAfter lies in the past", "R3", "Math.ceil(at + offsetAt(at)) + 1", "Math.ceil(offset ?? 0)"],
    ["clocks do not drift before the last reply", "R32", "Math.abs(at - learnedAt)", "Math.max(0, at - learnedAt)"]
  ]),
  ...inFile("src/internal/redis/connection/link.ts", [
    ["what was given up is sent again", "R47", "if (isWanted(pending.call))", "if (true)"],
    ["what was given up before it began is sent", "R47", "if (!isWanted(call))", "if (false)"]
  ]),
  ...inFile("src/internal/redis/connection/verification.ts", [
    ["a replica is used", "R40", "needsPrimary && server?.isReplica", "needsPrimary && server?.isClustered"]
  ]),
  ...inFile("src/internal/redis/leaseRequests.ts", [
    ["an acquire is sent after its leave", "R15", "return this.request.isWanted()", "return true"],
    [
      "a copy of an acquire that was refused may hold",
      "R15",
      "&& context.unanswered.tombstoneUntil(token) > 0",
      "&& !claims.length"
    ],
    [
      "a leave that was sent again needs no tombstone",
      "R15",
      "if (items.some(({ token }, i) => unanswered.tombstoneUntil(token) > this.tombstoneAt(i)))",
      "if (items.length === 0)"
    ],
    ["a leave is sent again for a shorter tombstone", "R45", "> this.tombstoneAt(i)", "!== this.tombstoneAt(i)"]
  ]),
  ...inFile("src/internal/redis/connection/subscriber.ts", [
    [
      "the first connection for messages is never left for another server",
      "R41",
      "mayBeOnOtherServer = true\n  /**",
      "mayBeOnOtherServer = false\n  /**"
    ],
    [
      "subscribed is said before it is acknowledged",
      "R25",
      "return Effect.tap(this.subscribe, () => verifyDelivery)",
      "this.setState(\"Subscribed\")\n      return Effect.tap(this.subscribe, () => verifyDelivery)"
    ],
    ["messages are waited for from the last primary", "R41", "this.mayBeOnOtherServer = true", ""]
  ]),
  ...inFile("src/internal/redis/connection/server.ts", [
    ["a connection to another server changes nothing", "R41", "if (hasChanged) onChange()", ""]
  ])
]

const lua = [
  ...inFile("src/internal/redis/lua/grace.lua", [
    ["another process counts as the same server", "R42", "~= run then return false end", "~= run then end"],
    ["a promoted replica counts as the server that it was", "R42", "present == former or ", "true or "],
    ["a server of a quorum that was emptied grants at once", "R42", "if isKnown and createdAt", "if false and createdAt"]
  ]),
  ...inFile("src/internal/redis/lua/age.lua", [
    ["the shortest time counts", "R42", "math.max(noted, watchedMillis)", "math.min(noted, watchedMillis)"]
  ]),
  ...inFile("src/internal/redis/lua/lock.lua", [
    ["a server that has begun anew grants at once", "R42", "graceUntil > now and 0 or ", ""],
    ["fences only count", "fencing", "math.max(last + 1, fence or nowMicros)", "lock.last + 1"],
    [
      "fences only tell the time, on Redis",
      "fencing",
      "math.max(last + 1, fence or nowMicros)",
      "fence or nowMicros"
    ],
    [
      "a lock of an earlier version is taken from its holder",
      "R21",
      "(limit or holder) and \"1000000000000\"",
      "false and \"1000000000000\""
    ],
    [
      "a hash of another program is taken for a lock",
      "R8",
      "not isReadOnly and call(\"EXISTS\", keys.record) == 1",
      "false"
    ],
    ["a record of another version is read", "R12", "if not sweepAt then error", "if sweepAt == 0 then error"],
    [
      "an order has no expiry",
      "R21",
      "redis.pcall(\"PEXPIREAT\", lock.order, lock.till)",
      "1"
    ],
    [
      "an order that may not expire stays",
      "R21",
      "call(\"ZREM\", lock.order, token)\n      error(done, 0)",
      "error(done, 0)"
    ],
    ["an order without a record holds nothing", "R46", "call(\"ZCARD\", keys.order) > 0 and LOST or NEW", "NEW"],
    [
      "who is not in an order that was evicted holds",
      "R46",
      "not call(\"ZSCORE\", lock.order, token)",
      "lock.sweepAt == \"0\""
    ],
    ["who leaves frees no permit of others", "permits", "lock.others = lock.others - permits\n", "\n"],
    ["a full Redis refuses a release", "R8", "    call(\"HDEL\", lock.record, \"\")\n", ""]
  ]),
  ...inFile("src/internal/redis/lua/settle.lua", [
    ["a grant out of the queue has no delay", "R48", "ends + delay, permits, about", "ends, permits, about"],
    ["a refused PUBLISH undoes the answer", "R8", "redis.pcall(\"PUBLISH\"", "redis.call(\"PUBLISH\""],
    [
      "who cannot be reached is removed",
      "R7",
      "    placeToken(lock, token, ASIDE + ends, ends)\n    writeLock(lock)\n",
      "    forgetToken(lock, token, kind)\n"
    ],
    [
      "who is not subscribed is passed over",
      "R7",
      "(subscribed == \"1\" or inbox == callerInbox) and not answered[token]",
      "subscribed ~= \"\" and not answered[token]"
    ],
    ["a waiter above the limit blocks", "R12", "if tonumber(permits) > tonumber(lock.limit) then", "if false then"],
    [
      "a grant out of the queue lasts longer than the waiter lives",
      "R14",
      "grantLock(lock, token, ends + delay, permits, about)",
      "grantLock(lock, token, ends + delay + 5000, permits, about)"
    ],
    [
      "the dead are granted",
      "R9",
      "elseif ends <= now then\n    forgetToken(lock, token, kind)",
      "elseif ends <= 0 then\n    forgetToken(lock, token, kind)"
    ],
    ["one call settles all there is", "R22", "MAX_STEPS = 64", "MAX_STEPS = 7000"]
  ]),
  ...inFile("src/internal/redis/lua/answer.lua", [
    ["a renewal trusts the expiry of a key that has moved", "R21", "  restoreLockExpiry(lock)\n", ""],
    ["a renewal shortens", "R6", "if inbox ~= \"-\" and now + ttlMillis + delay > ends then", "if inbox ~= \"-\" then"],
    [
      "what is kept is renewed, on Redis",
      "hold",
      "if inbox ~= \"-\" and now + ttlMillis + delay > ends then",
      "if now + ttlMillis + delay > ends then"
    ],
    [
      "what is over is renewed",
      "R2",
      "  if not kind or ends <= now or kind == \"x\" then return { \"Gone\" } end\n  restoreLockExpiry",
      "  if not kind or kind == \"x\" then return { \"Gone\" } end\n  restoreLockExpiry"
    ],
    ["a lease is renewed in its delay", "R48", "  if ends - delay <= now then return { \"Gone\" } end\n", ""],
    [
      "waiting is answered without the last fence",
      "R2",
      "{ \"Waiting\", ends - now, lock.last,",
      "{ \"Waiting\", ends - now, \"0\","
    ],
    ["who was passed over does not come back, on Redis", "R7", "    placeToken(lock, token, number, ends)\n", ""]
  ]),
  ...inFile("src/internal/redis/lua/batch.lua", [
    ["what a step did not finish is told", "R44", "for at = #events, before + 1, -1 do events[at] = nil end", ""]
  ]),
  ...inFile("src/internal/redis/lua/server.lua", [
    ["a script hides that its server is a replica", "R40", "string.find(message, \"READONLY \")", "message == \"\""],
    ["fences lose digits", "R1", "string.format(\"%.0f\", number)", "tostring(number)"],
    ["one bad key spoils the batch", "R8", "local ok, result = pcall(step, ...)", "local ok, result = true, step(...)"]
  ]),
  ...inFile("src/internal/redis/lua/queue.lua", [
    ["the shortcut queues a copy of an acquire again", "copies", "not ends or found[3] or", "not ends or"],
    ["the shortcut hands a lock to a dead waiter", "R14", " or aliveUntil - now <= 0", ""],
    ["the shortcut hands a lock to an unreachable waiter", "R7", "not isReachable(itsInbox)", "false"],
    ["the shortcut hands a lock back to its holder", "R44", " and next ~= token", ""]
  ]),
  ...inFile("src/internal/redis/lua/leave.lua", [
    ["leave does not settle", "R9", "if not isSettled then", "if isSettled == 0 then"],
    ["no tombstone is written", "R15", "if tombstoneUntil > now then", "if tombstoneUntil > now * 2 then"],
    [
      "a copy tells of grants by a reply that nobody reads",
      "R7",
      "if replies[i][1] == \"Holder\" or replies[i][1] == \"Waiter\" then",
      "if inbox then"
    ],
    ["every token that is left was held", "R45", "isInForce and (kind == \"h\" and \"Holder\" or", "(\"Holder\" or"],
    [
      "what is kept is kept for longer than it was held",
      "hold",
      "math.min(ends - delay, now + item.reserveMillis)",
      "now + item.reserveMillis"
    ],
    ["a late release ends a delay", "R48", "    if ends - delay <= now then return { \"Absent\" } end\n", ""]
  ]),
  ...inFile("src/internal/redis/lua/expiry.lua", [
    [
      "a deadline is written before what bears it",
      "R44",
      "(isGrant and prepareGrant or lastsFor)(lock.till, ends, lock.last)",
      "lock.till ~= \"0\""
    ],
    ["a grant does not raise the mark", "R65", " and raiseHighWater(fence)", ""],
    ["a record expires before its last fence", "R65", "math.max(ends, math.ceil(last / 1000))", "ends"],
    ["a record claims the expiry that it had", "R21", "  lock.till = till\n", ""]
  ]),
  ...inFile("src/internal/redis/lua/free.lua", [
    ["a lock counts as free that somebody holds", "order", "found[1] and not found[2]", "found[1]"],
    ["a free lock is forgotten while it is held", "R44", "not prepareGrant(till, ends, fence)", "till == \"0\""],
    ["a lock whose record was evicted is new", "R46", "call(\"EXISTS\", keys.record, keys.order) == 0 and ", ""],
    ["several locks reuse a fence", "R51", " and last - fence < 0", ""],
    ["a new lock stays for ever", "R21", " else call(\"PEXPIREAT\", keys.record, till)", ""],
    ["a new lock ignores the mark", "R65", " and readHighWater() - fence < 0", ""],
    ["a late release ends a delay where nobody waits", "R48", "parsedEnds - parsedDelay > now", "parsedEnds > now"]
  ]),
  ...inFile("src/internal/redis/lua/refresh.lua", [
    ["a reservation is renewed together with leases", "R50", "[^-].*", ".*"],
    ["leases that are renewed together get shorter", "R6", "if wanted > ends and", "if ends and"],
    ["leases that are renewed together outlive their records", "R44", "not lastsFor(till, wanted)", "false"],
    ["a full Redis refuses a renewal", "R8", "  call(\"HDEL\", lock.record, \"\")\n", ""],
    [
      "a heartbeat does not say who learns by its answer",
      "R22",
      "answered[item.token] = true",
      "answered[item] = true"
    ],
    [
      "a waiter has no answer when its lock fails for the next of a batch",
      "R8",
      "for i, item in ipairs(items) do replies[i] = replies[i] or",
      "for i, item in ipairs(items) do replies[i] = replies[i] or areUnsettled(opened) and"
    ]
  ]),
  ...inFile("src/internal/redis/lua/takeOver.lua", [
    ["a lock that is worked under can be adopted", "R50", " and itsInbox == \"-\"", ""],
    ["a ticket is good in the grace", "R50", " or graceUntil > now", ""],
    ["permits are counted twice when they are handed over", "R50", "lock.others = lock.others - permits", ""]
  ]),
  ...inFile("src/internal/lease/reservations.ts", [
    [
      "a lock without a ticket is kept for one",
      "R50",
      "engine.leaves.endReservation(lease.token)",
      ""
    ]
  ]),
  ...inFile("src/internal/redis/lua/revoke.lua", [
    ["a forced release takes later grants as well", "R17", " and tonumber(number) <= fence then", " then"]
  ]),
  ...inFile("src/internal/redis/lua/lower.lua", [
    [
      "a downgrade frees nothing, on Redis",
      "permits",
      "lock.others = lock.others - had + permits",
      "lock.others = lock.others + 0"
    ]
  ]),
  ...inFile("src/internal/redis/replicas.ts", [
    ["replicas are asked twice for one call", "R49", "Effect.map(Effect.yieldNow,", "Effect.map(Effect.void,"],
    ["replicas are asked about nothing", "R49", "client.eval(dummyWrite, 1, key, tag)", "tag"],
    ["no replica is as good as one", "R49", "answer.success >= count", "answer.success >= 0"],
    ["a full Redis ends leases", "R49", "redis.call(\"DEL\", KEYS[1]) redis.call(\"HSET\"", "redis.call(\"HSET\""],
    ["a grant is not confirmed", "R49", "answer._tag === \"Granted\"", "false"],
    ["a renewal is not confirmed", "R49", "answers.some(({ _tag }) => _tag === \"Held\")", "answers.length < 0"]
  ]),
  ...inFile("src/internal/redis/connection/messages.ts", [
    ["a message of another version is believed", "R19", "v: Schema.Literal(1)", "v: Schema.Number"],
    ["a message may be of any size", "R19", "if (payload.length > maxLength) return Option.none()", ""]
  ])
]

/** What is shared, and with whom. */
const batches = [
  ...inFile("src/internal/redis/batch.ts", [
    ["requests with other terms share a group", "R51", "term === group.terms[i]", "i >= 0"],
    ["tokens of different lengths share a group", "R51", " && group.tokens[0]?.length === token.length", ""],
    ["any number is a grant", "R1", "micros >= 1e6", "micros > 0"]
  ]),
  ...inFile("src/internal/redis/sender.ts", [
    ["another command overtakes the collected requests for locks", "R51", "outboxes.locks.flush()", ""],
    ["another command overtakes the collected requests for flights", "R51", "  outboxes.flights.flush()", ""]
  ]),
  ...inFile("src/internal/redis/outbox.ts", [
    ["a request waits for a connection because its neighbor does", "R51", "=== waitsForConnection", "!== null"],
    [
      "a call is as large as its requests make it",
      "R22",
      "this.policy.allows(this.size + keys.length)",
      "this.size >= 0"
    ],
    ["a call on a cluster has keys of several slots", "R51", "this.options.server.separatesHashTags ?", "false ?"],
    ["callers continue before the client has written a call", "R51", "this.hasUnwrittenBatch = true", ""]
  ]),
  ...inFile("src/internal/redis/scriptServer.ts", [
    ["a server that needs one slot is asked for several each time", "R51", "this.hasRefusedSlots ||= ", ""]
  ]),
  ...inFile("src/internal/redis/scriptCalls.ts", [
    ["a repeated call has requests that were given up", "R47", "if (!member.isWanted())", "if (false)"],
    [
      "a request that is left out of a repeated call gets no answer",
      "R47",
      "this.owner.defer(() => member.fail(Failures.givenUp))",
      ""
    ],
    ["a call is given up with one of its requests", "R47", "members.some(", "members.every("],
    [
      "a shared call does not tell the server's time",
      "R3",
      "this.server.onReply(reply.serverMillis, sentAt)",
      "sentAt"
    ],
    [
      "a forbidden key fails the whole call",
      "R8",
      "Failures.mayBeForOneKey(failure)",
      "Failures.needsOneSlot(failure)"
    ],
    ["the answer 1 as text is an error", "R51", "code = toWhole(answer)", "code = answer"]
  ]),
  ...inFile("src/internal/redis/flushPolicy.ts", [
    ["a call has 32 ends of flights", "R22", " || isSlow && size >= smallBatch", ""],
    ["a call has 32 requests under contention", "R22", "isContended ? smallBatch : largeBatch", "largeBatch"],
    ["each answer causes a call with one request", "R51", " && this.inFlight < smallBatch", ""]
  ]),
  ...inFile("src/internal/redis/lua/run.lua", [
    ["a full Redis grants a lock after a release", "R8", "isFull = isRedisFull(KEYS[2])", "isFull = false"],
    ["a full Redis grants a free lock after a release", "R8", "not isFull and ", ""],
    ["a free lock is granted to a late request", "R3", "terms.notAfter <= now or ", ""],
    ["a free lock is granted during the grace", "R42", " or graceUntil > now", ""],
    ["a free lock is granted without its delay", "R48", " + terms.delayMillis", ""],
    [
      "a free lock is granted without the fence that was asked for",
      "R24",
      "terms.fence == \"0\" and microDigits or terms.fence",
      "microDigits"
    ],
    ["a free lock takes over a fence from before the grace", "R24", "graceUntil > fence / 1000", "fence + 0 < 0"],
    ["a free semaphore grants more permits than it has", "R12", " or terms.permits - limit > 0", ""],
    ["a release forgets its reservation or tombstone", "R15", "isPlainRelease(terms) and ", ""],
    [
      "an error of a shortcut fails the whole call",
      "R8",
      "pcall(shortcut, locks, token)",
      "true, shortcut(locks, token)"
    ],
    ["a request sends the messages of the one before", "R25", "events, callerInbox = {}, \"\"", "callerInbox = \"\""],
    ["a request counts as the leaver of the one before", "R7", "events, callerInbox = {}, \"\"", "events = {}"]
  ]),
  ...inFile("src/internal/redis/lua/runFlights.lua", [
    ["a full Redis accepts a join after a finish", "R8", "if isFull then return 0 end", ""],
    ["a leader does not learn of its followers", "R34", " and second == 0", ""],
    ["a finish sends the messages of the one before", "R25", "      messages = {}\n", ""]
  ])
]

const sharing = [
  ...inFile("src/internal/api/fanout.ts", [
    ["a job is in the scope of its caller", "R31", "Effect.scoped(restore(job))", "restore(job) as Effect.Effect<A, E>"]
  ]),
  ...inFile("src/internal/runtime/tokens.ts", [
    ["a late message is malformed", "R19", "token.startsWith(prefix)", "token === prefix"],
    ["a forged message is late", "R19", "token.startsWith(prefix)", "token.length >= prefix.length"]
  ]),
  ...inFile("src/internal/http/request.ts", [
    [
      "what a response depends on and its id does not tell is written as it is",
      "R19",
      "Effect.succeed(value ?? null) : sha256(value)",
      "Effect.succeed(value ?? null) : Effect.succeed(value)"
    ]
  ])
]

const quorum = [
  ...inFile("src/internal/quorum/election.ts", [
    [
      "a vote counts before it is sure",
      "R24",
      "const votes = [own]",
      "const votes = [own, ...members.indices.filter((one) => one !== own.member).slice(1).map((one) => ({ ...own, member: one }))]"
    ],
    [
      "a fence is not written back",
      "R24",
      "send: (store, member) => raiseFences(store, ballot, ballot.nameFor(member), fences),",
      "send: () => Effect.succeed(true),"
    ],
    [
      "only votes that were given are given back",
      "R24",
      "    else context.leaveMember(ballot, member)",
      "    else if (answer === undefined) ballot.forgetName(member)\n    else context.leaveMember(ballot, member)"
    ],
    [
      "a lost majority is taken for a lock that is held",
      "R24",
      "if (1 + answers.received.size < members.majority)",
      "if (false)"
    ]
  ]),
  ...inFile("src/internal/quorum/members.ts", [
    ["half of the servers are enough", "R24", "Math.floor(all.length / 2) + 1", "Math.floor(all.length / 2)"],
    [
      "a silent server is waited for each time",
      "R24",
      "this.isOpen(member) && !this.failing.has(member)",
      "this.isOpen(member)"
    ],
    ["a slow majority counts as silent", "R24", "let hasMeasured = waitsForConnection", "let hasMeasured = true"],
    ["a token queues at a server that refuses it", "R24", " && eligible.includes(member)", ""]
  ]),
  ...inFile("src/internal/quorum/ballot.ts", [
    ["a token comes back by its old name", "R11", "    this.generation++\n", ""]
  ]),
  ...inFile("src/internal/quorum/repairs.ts", [
    ["what was left is given to a server that was away", "R47", "!isWanted(ballot) || ballot.", "ballot."],
    ["a server that was away is not given the lock again", "R24", "if (remainingMillis <= 0) return", "return"],
    ["a missing vote waits for the next renewal", "R24", "    this.missing.set(ballot, missing)\n", ""]
  ]),
  ...inFile("src/internal/quorum/memberLeaves.ts", [
    [
      "who is not connected does not hear of a leave",
      "R24",
      "if (!members.isOpen(member)) this.retryQueue.later(request)",
      "{}"
    ]
  ]),
  ...inFile("test/simulation/quorum/node.ts", [
    ["a server that was emptied votes at once", "R42", "this.shutUntil = this.now() + this.graceMillis", ""]
  ])
]

export const mutations: ReadonlyArray<Mutation> = [
  ...keeper,
  ...engine,
  ...model,
  ...client,
  ...lua,
  ...batches,
  ...sharing,
  ...quorum
]
