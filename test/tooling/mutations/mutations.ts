/**
 * Deliberate mistakes in the Lua scripts, which Stryker cannot mutate, and in parts of the TypeScript that few tests
 * reach. The simulation or a suite must find each one. `find` occurs exactly once in its file, and the result compiles:
 * see check.ts.
 */
export interface Mutation {
  readonly name: string
  /** The rule of docs/internals/protocol.md that it breaks, or a word for what it is about. `--only` finds it by this. */
  readonly rule: string
  /** From the root of the project. */
  readonly file: string
  readonly find: string
  readonly replace: string
}

type Row = readonly [name: string, rule: string, find: string, replace: string]

const inRedis = (file: string, rows: ReadonlyArray<Row>): ReadonlyArray<Mutation> =>
  rows.map(([name, rule, find, replace]) => ({ name, rule, file: `src/internal/redis/${file}`, find, replace }))

const inFile = (file: string, rows: ReadonlyArray<Row>): ReadonlyArray<Mutation> => inRedis(`lua/${file}`, rows)

export const mutations: ReadonlyArray<Mutation> = [
  ...inFile("flights/forget.lua", [
    ["a repeated forget deletes a newer result", "R92", "if not sparesCache then", "if true then"],
    ["a late copy of a forget deletes a newer result", "R92", "notAfter > 0 and now >= notAfter", "false"],
    ["a repeated forget trusts a slow reply", "R92", "math.min(calledAt, now - ageMillis)", "calledAt"],
    ["a repeated forget marks a newer run", "R92", " and not sparesLeader", ""],
    ["a repeated forget spares an old run that ended late", "R92", "if run == flight.cached then", "if false then"]
  ]),
  ...inFile("flights/finish.lua", [
    [
      "a forgotten outcome overtakes the answer to a join",
      "R55",
      "if flight.forgottenAt then return addFlightEvent",
      "if false then return addFlightEvent"
    ],
    ["followers take a forgotten run to end with its job", "R55", "(flight.forgottenAt or nowDigits)", "nowDigits"],
    ["a forgotten run is cached", "R55", "if flight.forgottenAt then return false end", ""],
    ["a failure replaces a stale result", "R56", "return not cache or cache.isFailure", "return true"],
    [
      "a copy of finish is told that it came too late",
      "R33",
      "if kind == \"d\" then return acceptance",
      "if false then return acceptance"
    ]
  ]),
  ...inFile("flights/join.lua", [
    [
      "a process that has missed a cancel runs the job again",
      "R90",
      "if cancelledAt then return",
      "if false then return"
    ]
  ]),
  {
    name: "the callers of a leader get the result of a job that was cancelled first",
    rule: "R90",
    file: "src/internal/flight/flightMachine.ts",
    find: "return deliver(followed(answer))",
    replace: "return deliver(outcome)"
  },
  ...inFile("flights/readCached.lua", [
    ["every call repeats a failed refresh", "R56", "or 0) > now then", "or 0) < 0 then"]
  ]),
  ...inRedis("flights/rechecks.ts", [
    ["a recheck accepts any run", "R89", "if (run !== known.run || ageMillis", "if (ageMillis"],
    ["a rechecked outcome does not age", "R89", "= serverMillis - finishedAt", "= 0 * serverMillis"]
  ]),
  ...inFile("flights/lib/flight.lua", [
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
  ...inFile("flights/join.lua", [
    [
      "a process follows the part that it gave up, on Redis",
      "R37",
      "if replaces ~= \"\" then",
      "if replaces == \"none\" then"
    ],
    ["the first follower leaves a set without expiry", "R21", "if not hasSet then", "if hasSet then"],
    ["a join leads in the hash of another program", "R8", "    refuseForeign(flight)\n", ""]
  ]),
  ...inFile("locks/acquire.lua", [
    [
      "the first who waits leaves an order without expiry",
      "R21",
      "lock.place, aliveUntil, rank > 0)",
      "lock.place, aliveUntil, true)"
    ],
    ["a server that has begun anew takes over an old fence", "R24", "graceUntil() > fence / 1000 and", "false and"],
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
  ...inFile("grace/lib/grace.lua", [
    ["another process counts as the same server", "R42", "~= run then return false end", "~= run then end"],
    ["a promoted replica counts as the server that it was", "R42", "present == former or ", "true or "],
    [
      "a server of a quorum that was emptied grants at once",
      "R42",
      "if isKnown and createdAt",
      "if false and createdAt"
    ]
  ]),
  ...inFile("grace/age.lua", [
    ["the shortest time counts", "R42", "math.max(watchedMillis, isKnown", "math.min(watchedMillis, isKnown"],
    [
      "a process forgets the server that it has watched",
      "R42",
      "if not isKnown and known.unseenMillis >= 0 then",
      "if false then"
    ],
    ["a process counts from the uptime of a standby", "R42", "isAfter and usedAt or now", "now - uptime"],
    ["a former primary vouches for its successor", "R42", "\"role:slave\"", "\"role:none\""],
    ["a process stays with a replica that it does not recognize", "R42", "if needsPrimary then", "if false then"],
    [
      "a new note lacks the evidence",
      "R42",
      "node, text(replacedAt) }",
      "node, text(notedRun and replacedAt or 0) }"
    ],
    ["an address that comes back keeps its watched time", "R42", "if knewOther then", "if false then"],
    ["the longest grace is lost with the data", "R42", "isKnown and isNoted and 0 or known.graceMillis", "0"]
  ]),
  ...inRedis("grace/graceMachine.ts", [
    [
      "a lease does not show that the server was still there",
      "R42",
      "Math.max(state.seenAt, input.sentAt)",
      "state.seenAt"
    ],
    [
      "any refused poll ends the default grace",
      "R42",
      "state.doubt === \"Polled\"\n      return endPoll",
      "true\n      return endPoll"
    ],
    ["evidence does not end a waiver", "R42", " && state.server.since > -Infinity ?", " ?"]
  ]),
  ...inRedis("grace/graceStore.ts", [
    ["a grant does not show that the server was still there", "R42", "answer._tag === \"Granted\"", "false"],
    ["a renewal does not show that the server was still there", "R42", "_tag === \"Held\"", "false"]
  ]),
  ...inRedis("grace/graces.ts", [
    ["a successor starts without memory", "R42", "if (former && !were.has(name))", "if (former && false)"]
  ]),
  ...inRedis("sending/scriptServer.ts", [
    ["a poll follows a redirection", "R42", "script.name === \"age\" ?", "script.name === \"\" ?"]
  ]),
  ...inFile("locks/lib/lock.lua", [
    ["a server that has begun anew grants at once", "R42", "graceUntil() > now and 0 or ", ""],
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
  ...inFile("locks/lib/settle.lua", [
    ["a grant out of the queue has no delay", "R48", "ends + delay, permits, about", "ends, permits, about"],
    ["a refused PUBLISH undoes the answer", "R8", "redis.pcall(\"PUBLISH\", box", "redis.call(\"PUBLISH\", box"],
    [
      "who cannot be reached is removed",
      "R7",
      "    placeToken(lock, token, ASIDE + ends, ends)\n    writeLock(lock)\n",
      "    forgetToken(lock, token, kind)\n"
    ],
    [
      "who is not subscribed is passed over",
      "R7",
      "(subscribed == \"1\" or inbox == callerInbox) and not",
      "subscribed ~= \"\" and not"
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
  ...inFile("locks/lib/answer.lua", [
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
  ...inFile("locks/lib/batch.lua", [
    ["the grants of a batch are not announced", "R9", "  publishEvents(notes)\n", ""]
  ]),
  ...inFile("lib/server.lua", [
    ["a script hides that its server is a replica", "R40", "string.find(message, \"READONLY \")", "message == \"\""],
    ["fences lose digits", "R1", "texts[number] or digitsOf(number)", "texts[number] or tostring(number)"],
    ["a number loses the zeros in its middle", "R1", "%d%09d", "%d%d"],
    ["one bad key spoils the batch", "R8", "local ok, result = pcall(step, ...)", "local ok, result = true, step(...)"]
  ]),
  ...inFile("locks/lib/queue.lua", [
    ["the shortcut queues a copy of an acquire again", "copies", "not ends or found[3] or", "not ends or"],
    ["the shortcut hands a lock to a dead waiter", "R14", " or aliveUntil - now <= 0", ""],
    ["the shortcut hands a lock to an unreachable waiter", "R7", "not isReachable(itsInbox)", "false"],
    ["the shortcut hands a lock back to its holder", "R44", " and next ~= token", ""]
  ]),
  ...inFile("locks/leave.lua", [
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
  ...inFile("locks/lib/expiry.lua", [
    [
      "a deadline is written before what bears it",
      "R44",
      "function extendLockExpiry(lock, ends, isGrant)",
      "function extendLockExpiry(lock, ends, isGrant) if lock.till ~= \"0\" then return end"
    ],
    ["a grant does not raise the mark", "R65", " and raiseHighWater(fence)", ""],
    ["a record expires before its last fence", "R65", "numberOf(last) > ends * 1000", "false"],
    ["a record claims the expiry that it had", "R21", "  lock.till = till\n", ""]
  ]),
  ...inFile("locks/lib/pins.lua", [
    [
      "one shortcut spares a whole batch the review of its pins",
      "R86",
      "2 * (pinnedLocks + unpinnedLocks) < #KEYS",
      "pinnedLocks + unpinnedLocks == 0"
    ],
    ["one release spares a whole batch the sweep", "R86", "2 * unpinnedLocks >= #KEYS", "unpinnedLocks > 0"],
    ["a sweep without pins keeps the pin of a held lock", "R86", "if isPinning() and till and", "if till and"]
  ]),
  ...inRedis("leases/pins.ts", [
    ["a new server inherits the refusal of pins", "R86", "    this.#isRefused = false\n", ""]
  ]),
  ...inFile("locks/lib/free.lua", [
    ["a busy key is unpinned without its expiry", "R86", "record, not idleState and till)", "record, false)"],
    ["a lock counts as free that somebody holds", "order", "not found[2] and found[1]", "found[1]"],
    ["a free lock is forgotten while it is held", "R44", "state and prepareGrant(expiry, ends, fence)", "expiry"],
    ["a lock whose record was evicted is new", "R46", "\"EXISTS\", record, order)", "\"EXISTS\", record)"],
    ["several locks reuse a fence", "R51", " or last - fenceNumber >= 0", ""],
    ["a new lock stays for ever", "R21", "      call(\"PEXPIREAT\", record, till)\n", ""],
    ["a new lock ignores the mark", "R65", "readHighWater() >= fenceNumber", "false"],
    ["a release frees the lock of another token", "R2", " or state .. token ~= found[1]", ""],
    ["a late release ends a delay where nobody waits", "R48", "(delay == \"\" and ends or ends - delay)", "ends"]
  ]),
  ...inFile("locks/refresh.lua", [
    ["a reservation is renewed together with leases", "R50", "[^-].*", ".*"],
    ["an expired lease is renewed together with others", "R2", " or ends <= now", ""],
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
  ...inFile("locks/takeOver.lua", [
    ["a lock that is worked under can be adopted", "R50", " and itsInbox == \"-\"", ""],
    ["a ticket is good in the grace", "R50", "if graceUntil() > now", "if false"],
    ["permits are counted twice when they are handed over", "R50", "lock.others = lock.others - permits", ""]
  ]),
  ...inFile("locks/revoke.lua", [
    ["a forced release takes later grants as well", "R17", " and tonumber(number) <= fence then", " then"]
  ]),
  ...inFile("locks/lower.lua", [
    [
      "a downgrade frees nothing, on Redis",
      "permits",
      "lock.others = lock.others - had + permits",
      "lock.others = lock.others + 0"
    ]
  ]),
  ...inFile("locks/run.lua", [
    ["a full Redis grants a lock after a release", "R8", "isFull = isRedisFull(KEYS[2])", "isFull = false"],
    ["a full Redis grants a free lock after a release", "R8", "not isFull and ", ""],
    ["a full Redis grants a lock on the general path", "R8", "isFull and acquireTerms and SEND_ALONE", "false"],
    ["a free lock is granted to a late request", "R3", "acquireTerms.notAfter > now and ", ""],
    ["a free lock is granted during the grace", "R42", " and graceUntil() <= now", ""],
    ["a free lock is granted without its delay", "R48", " + delayMillis", ""],
    [
      "a free lock is granted without the fence that was asked for",
      "R24",
      "acquireTerms.fence == \"0\" and microDigits or acquireTerms.fence",
      "microDigits"
    ],
    [
      "a free lock takes over a fence from before the grace",
      "R24",
      "graceUntil() <= acquireTerms.fence / 1000",
      "true"
    ],
    [
      "a free semaphore grants more permits than it has",
      "R12",
      "acquireTerms.permits - acquireTerms.limit < 0",
      "true"
    ],
    ["a release forgets its reservation or tombstone", "R15", "isPlain and ", ""],
    ["an error of a shortcut fails the whole call", "R8", "pcall(shortcut, ", "true, shortcut("],
    ["a request sends the messages of the one before", "R25", "events, callerInbox = nil, \"\"", "callerInbox = \"\""],
    ["a request counts as the leaver of the one before", "R7", "events, callerInbox = nil, \"\"", "events = nil"]
  ]),
  ...inFile("flights/runFlights.lua", [
    ["a full Redis accepts a join after a finish", "R8", "if isFull then return 0 end", ""],
    ["a leader does not learn of its followers", "R34", " and second == 0", ""],
    ["a finish sends the messages of the one before", "R25", "          messages = {}\n", ""]
  ]),
  {
    name: "a closing fails an inner call before it stops the outer job",
    rule: "R78",
    file: "src/internal/flight/flightEngine.ts",
    find: "holdCallers(flights)",
    replace: "holdCallers([])"
  },
  {
    name: "a closing releases a key while its work is stopping",
    rule: "R80",
    file: "src/internal/lease/leaseEngine.ts",
    find: "lease.workCount > 0 && mayAwait(lease)",
    replace: "lease.workCount < 0 && mayAwait(lease)"
  },
  {
    name: "a lost scoped lock stops nothing",
    rule: "R83",
    file: "src/internal/api/guarding/scopedHold.ts",
    find: "engine.watch(lease, () => this.#onToldToStop())",
    replace: "engine.watch(lease, () => this.#warn())"
  },
  {
    name: "an overdue holder has no time to stop",
    rule: "R85",
    file: "src/internal/lease/leaseMachine.ts",
    find: "overdueAt(attempt, state) + livenessMillis(attempt.terms.ttlMillis)",
    replace: "overdueAt(attempt, state)"
  },
  {
    name: "a long ttl is cut short after a wait",
    rule: "G107",
    file: "src/internal/lease/leaseMachine.ts",
    find: "!renew || ttlMillis > Limits.livenessMillisMax",
    replace: "!renew"
  },
  {
    name: "a blocked process asks for the same lease again",
    rule: "R77",
    file: "src/internal/flight/longerLeases.ts",
    find: "2 * terms.ttlMillis",
    replace: "terms.ttlMillis"
  },
  ...inRedis("connection/link.ts", [
    ["the pacing never ends", "R79", "if (calls.size === 0 && slowStart.isActive) slowStart.stop()", ""],
    ["a loss in the driver is not counted", "R79", "counts one.\n      pending.losses++", "counts one."],
    ["a paced call that times out names the wrong cause", "R79", "if (isQueued || outage", "if (outage"]
  ]),
  ...inRedis("sending/scriptServer.ts", [
    ["the renewal of a shared job is paced", "R79", " && name !== \"refreshFlights\"", ""]
  ]),
  ...inRedis("userClients/lentIoredis.ts", [
    [
      "the duplicate of a caller's client resends without end",
      "R79",
      "if (client !== this.original) this.ofDuplicate = resendOnce(client)",
      ""
    ]
  ]),
  ...inRedis("userClients/nodeRedis.ts", [
    ["the endpoint of node-redis lacks its key prefix", "node-redis", ", keyPrefix: keyPrefixOf(client) }", " }"],
    [
      "node-redis takes a message for its channel",
      "node-redis",
      "onMessage = (message: string, channel: string)",
      "onMessage = (channel: string, message: string)"
    ]
  ]),
  ...inRedis("connection/gate.ts", [
    ["a rejected login is verified all the same", "ready check", "current.hasEnded || isRejected()", "current.hasEnded"]
  ]),
  ...inRedis("ownClients/ioredis.ts", [
    [
      "an unchecked connection sends CLIENT SETINFO",
      "ready check",
      "false && { disableClientInfo: true }",
      "false && {}"
    ]
  ]),
  ...inRedis("cluster/ownNodes.ts", [
    ["a stranger at the address of a node gets commands", "R69", "onlyMembers(this.cluster, connection)", "connection"]
  ]),
  {
    name: "a viewer splices two runs",
    rule: "G121",
    file: "src/internal/api/fanout/viewer.ts",
    find: "commonLength(given, latest) <",
    replace: "Infinity <"
  },
  {
    name: "a follower shows its parts before Redis has named the leader",
    rule: "R91",
    file: "src/internal/flight/preview.ts",
    find: "const admitted = this.admissible(flight.callers.keys())",
    replace: "const admitted = this.admissible(flight.callers.keys())\n    this.add(admitted)"
  },
  ...inFile("cron/advance.lua", [
    ["a late request undoes a later pause", "R93", "pauseOrder - order > 0 or", "pauseOrder + 0 > 0 or"],
    ["a record expires during its pause", "R93", "if ends - expiresAt > 0 then", "if false then"]
  ]),
  {
    name: "a start ignores the pause in its answer",
    rule: "R93",
    file: "src/internal/cron/scheduler.ts",
    find: "answer.pausedUntil !== undefined",
    replace: "false"
  },
  {
    name: "the error of a disposer hides an outage",
    rule: "R72",
    file: "src/internal/cron/rules/outages.ts",
    find: "[field(\"error\"), field(\"suppressed\")]",
    replace: "[field(\"error\")]"
  },
  {
    name: "a job misses an abort from before its start",
    rule: "G99",
    file: "src/internal/promise/run.ts",
    find: "if (signal.aborted) this.stop(signal.reason)",
    replace: "if (false) this.stop(signal.reason)"
  }
]
