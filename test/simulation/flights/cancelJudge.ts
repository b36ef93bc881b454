/**
 * Checks R90 (cancellations): after `cancel` has returned true, no earlier caller gets a success, and none starts the job
 * again. A later caller is never cancelled by it. Each exception is counted by name.
 */
import type { Caller } from "../../../src/internal/flight/caller.js"
import type { Flight } from "../../../src/internal/flight/flight.js"
import type { Flights } from "../../../src/internal/flight/flightEngine.js"
import { tokenOf } from "../../../src/internal/flight/flightMachine.js"
import type { CancelRequest } from "../../../src/internal/port/flightStore.js"
import type { Reply } from "../../support/lua/interpreter.js"
import type { Asked, Part } from "../asked.js"
import type { FlightView } from "../backend.js"
import type { Process } from "../process.js"
import type { Server } from "../server.js"
import type { World } from "../world.js"
import type { Asker, Run } from "./judge.js"

/** A call of `cancel`. */
interface Call {
  readonly id: string
  readonly process: Process
  readonly calledAt: number
  /** When it returned true. */
  returnedAt: number
}

/** Where a caller stood when a server executed a cancellation. */
interface Standing {
  readonly place: "outside" | "alone" | "finished" | "expired" | "leads" | "follows"
  /** Its process can tell that it came before the cancellation. */
  readonly isKnownEarlier: boolean
}

/** One execution of a call that had an effect. */
interface Cancellation {
  readonly call: Call
  readonly at: number
  readonly earlier: ReadonlyMap<Asker, Standing>
  /** A server may lack it: it was lost, or written only in part, or a process used another server. */
  isLost: boolean
  /** A process has joined the id since. */
  isOvertaken: boolean
}

export const exceptions = {
  outside: "it had not joined yet",
  recent: "it came within about a round trip of the cancellation",
  finished: "its run had finished first",
  granted: "its lease was granted before the cancellation",
  alone: "a private run, or one without Redis",
  unconfirmed: "the finish of its process did not reach Redis",
  overtaken: "it had lost its place, and a new call came first",
  lost: "Redis lost the write",
  retention: "it was away for longer than the retention"
} as const

/** Stands for the five minutes, which no fault of a world lasts. */
export const retentionMillisOf = ({ scale }: World): number => 2_000 * scale

const isCallerOf = ({ askedAt, job }: Asker, caller: Caller): boolean =>
  job === undefined ? Math.abs(caller.arrivedAt - askedAt) < 0.01 : "job" in caller && caller.job === job

export class CancelJudge {
  /** By token. */
  private readonly calls = new Map<string, Call>()
  private readonly cancellations: Array<Cancellation> = []
  /** By token, when a server first made it the leader. */
  private readonly grantedAt = new Map<string, number>()
  /** When the last command was sent that has found a flight running, by the clock of its process. */
  private readonly runningAt = new WeakMap<Flight, number>()

  constructor(private readonly world: World) {}

  onSent(process: Process, { id, token }: CancelRequest): void {
    this.world.log(process.name, () => `cancels ${id}`)
    this.calls.set(token, { id, process, calledAt: this.world.now, returnedAt: Infinity })
  }

  onReturned(token: string, wasRunning: boolean): void {
    const call = this.calls.get(token)!
    this.world.log(call.process.name, () => `has cancelled ${wasRunning ? call.id : "nothing"}`)
    this.world.count(`cancels that return ${wasRunning}`)
    if (!wasRunning) return
    call.returnedAt = this.world.now
    if (!this.cancellations.some((one) => one.call === call)) this.world.violate("R90: true means a run", token)
  }

  onRunning(process: Process, token: string, sentAt: number): void {
    const flight = this.flightsOf(process)?.byToken.get(token)
    if (flight !== undefined) this.runningAt.set(flight, sentAt)
  }

  private flightsOf(process: Process): Flights | undefined {
    return this.world.members.find((member) => member.process === process)?.flights
  }

  /** The data of one flight are lost, or those of all. */
  onLost(id?: string): void {
    for (const one of this.cancellations) if (id === undefined || one.call.id === id) one.isLost = true
  }

  /** Observes a command as a server executes it. */
  onCommand(server: Server, asked: Asked, run: () => Reply): Reply {
    if (asked.verb === "cancel") return this.cancel(server, asked.part, run)
    const reply = run()
    const parts = asked.verb === "join" ? [asked.request] : asked.verb === "refreshFlights" ? asked.items : []
    for (const { id } of parts) {
      const leader = server.backend.flight(id)?.leader?.token
      if (leader !== undefined && !this.grantedAt.has(leader)) this.grantedAt.set(leader, this.world.now)
    }
    if (asked.verb === "join" && !(Array.isArray(reply) && ["Outcome", "Late"].includes(String(reply[1])))) {
      for (const one of this.cancellations) one.isOvertaken ||= one.call.id === asked.request.id
    }
    return reply
  }

  private cancel(server: Server, { id, token }: Part, run: () => Reply): Reply {
    const { world } = this
    const call = this.calls.get(token)!
    const before = server.backend.flight(id)
    const [leader, isCopy] = [before?.leader?.token, before?.hasEntry(token)]
    const askers = [...world.flights.askers].filter((asker) => asker.id === id && asker.arrivedAt < call.calledAt)
    const earlier = new Map(askers.map((asker) => [asker, this.standingOf(asker, call, server, before)]))
    const reply = run()
    if (leader !== undefined && server.backend.flight(id)?.leader === undefined) world.flights.onCancelled(leader)
    if (isCopy || !server.isHalfDone && !(Array.isArray(reply) && reply[1] === "Accepted")) return reply
    const isLost = server.isHalfDone || !server.isPrimary || world.members.some(({ redis }) => redis.isAstray)
    this.cancellations.push({ call, at: world.now, earlier, isLost, isOvertaken: false })
    return reply
  }

  private standingOf(asker: Asker, call: Call, server: Server, view: FlightView | undefined): Standing {
    const { flights: judge, now } = this.world
    const { id, process } = asker
    const arrivedAt = judge.cache.askedLastAt(asker)
    const flights = this.flightsOf(process)
    const has = ({ callers }: Flight) => callers.keys().some((caller) => isCallerOf(asker, caller))
    const flight = flights?.live.values().find((flight) => flight.id === id && has(flight))
    const isCounted = process === call.process && flight === flights?.open.get(id) ||
      asker.askedAt < (flight && this.runningAt.get(flight) || -Infinity)
    const isKnownEarlier = isCounted ||
      judge.hasSoundClocks(process) && now - arrivedAt > judge.cache.clockErrorAt(process, arrivedAt) + 4
    const placeOf = ({ state }: Flight): Standing["place"] => {
      const token = state._tag === "Finishing"
        ? flights?.finishing.get(id)
        : state._tag === "Stopping"
        ? state.token
        : tokenOf(state)
      if (token === undefined) return state._tag === "Finishing" ? "finished" : "alone"
      if (view?.leader?.token === token) return "leads"
      if ((view?.followers.get(token) ?? 0) > server.nowMillis()) return "follows"
      const known = judge.tokens.get(token)
      if (state._tag === "Fetching" || known?.outcomes.size || known?.run?.acceptedAt !== undefined) return "finished"
      if (state._tag === "Finishing" && known?.run?.isSuperseded) return "finished"
      return state._tag === "Joining" && state.replaces === undefined ? "outside" : "expired"
    }
    return { place: flight === undefined ? "outside" : placeOf(flight), isKnownEarlier }
  }

  /** The job of the caller has begun. */
  onBegin(asker: Asker, run: Run): void {
    this.check(asker, run, "starts the job")
  }

  onSuccess(asker: Asker, run: Run): void {
    this.check(asker, run, "gets a success")
  }

  private check(asker: Asker, run: Run, what: "starts the job" | "gets a success"): void {
    const { world } = this
    for (const one of this.cancellations) {
      const standing = one.earlier.get(asker)
      if (standing === undefined || one.call.returnedAt > world.now) continue
      const exception = this.exceptionOf(one, standing, asker, run, what === "starts the job")
      if (exception !== undefined) return world.count(`callers that escape a cancel: ${exception}`)
      world.violate(
        `R90: after a cancel, no earlier caller ${what}`,
        `${asker.process.name} asked at ${asker.arrivedAt}, ${standing.place} at ${one.at}: run ${run.name}`
      )
    }
  }

  private exceptionOf(
    { at, isLost, isOvertaken }: Cancellation,
    { isKnownEarlier, place }: Standing,
    { process }: Asker,
    run: Run,
    isStart: boolean
  ): string | undefined {
    const { flights, now } = this.world
    if (place === "outside" || place === "finished") return exceptions[place]
    if (place === "alone" || run.token === undefined) return exceptions.alone
    const grantedAt = this.grantedAt.get(run.token.name) ?? Infinity
    if (isStart && grantedAt <= at) return exceptions.granted
    if (!isStart && run.process === process && grantedAt <= at && !run.isAnswered) return exceptions.unconfirmed
    if (place === "expired" && isOvertaken) return exceptions.overtaken
    if (!isKnownEarlier) return exceptions.recent
    if (isLost || !flights.hasSoundClocks()) return exceptions.lost
    return now > at + retentionMillisOf(this.world) ? exceptions.retention : undefined
  }

  /** The caller has failed because of a cancellation. */
  onToldCancelled(asker: Asker): void {
    const { world } = this
    const { arrivedAt, id, isPush, process } = asker
    world.log(process.name, () => `is told of a cancel of ${id}`)
    world.count(`${isPush ? "pushes" : "callers"} cancelled`)
    const isByOther = this.cancellations.some(({ call }) => call.id === id && call.process.library !== process.library)
    if (isByOther) world.count("callers cancelled by another release")
    const ofId = this.cancellations.filter(({ call }) => call.id === id)
    if (ofId.some(({ at, call }) => arrivedAt <= Math.min(at, call.returnedAt) + 0.001)) return
    // Its process has called `cancel` since, which may find that another has already ended the run.
    const isMeant = this.calls.values().some((call) =>
      call.id === id && call.process === process && call.calledAt >= arrivedAt
    )
    if (ofId.length > 0 && isMeant) return world.count("callers cancelled by the first of two cancels")
    // A server that has lost the join of a later run takes its process for one that has missed the cancellation.
    if (ofId.length > 0 && !world.flights.hasSoundClocks(process)) {
      return world.count("later callers cancelled after lost data or a clock step")
    }
    world.violate("R90: a later caller is never cancelled", `${process.name} asked for ${id} at ${arrivedAt}`)
  }
}
