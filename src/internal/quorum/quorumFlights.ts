/**
 * Flights on several independent servers. Only one member keeps a flight: the first one that is ready, in the order of
 * the id. Processes that see different servers can each run the job. That wastes work, but does no harm.
 */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../DlockError.js"
import { forgetAgainMillis } from "../engine/limits.js"
import type { RetryQueue } from "../engine/retryQueue.js"
import type {
  FlightAnswer,
  FlightEvent,
  FlightItem,
  FlightStore,
  JoinAnswer,
  JoinRequest
} from "../port/flightStore.js"
import type { Notice } from "../port/inbox.js"
import type { Members } from "./members.js"
import { askMajority, mergeFlights, silent } from "./members.js"

/** The member that has the part of a token. */
interface FlightPlace {
  readonly member: number
  readonly ttlMillis: number
  leads: boolean
}

const gone: JoinAnswer = { _tag: "Gone" }

const isGone = ({ _tag }: JoinAnswer): boolean => _tag === "Gone"

export class QuorumFlights implements Omit<FlightStore, "inbox"> {
  private readonly parts = new Map<string, FlightPlace>()
  /** Tokens whose join waits for connections, and that have not left (R47). */
  private readonly waiting = new Set<string>()
  readonly probe: FlightStore["probe"]

  constructor(readonly members: Members, readonly departures: RetryQueue) {
    this.probe = Effect.forEach(members.all, ({ store }) => store.flights.probe, {
      concurrency: "unbounded",
      discard: true
    })
  }

  /** Converts to the clock of this process, because each member has its own. */
  readonly serverMillisAtMost: FlightStore["serverMillisAtMost"] = (_id, localMillis) =>
    localMillis + 0.01 * Math.abs(this.members.now() - localMillis)

  /** R32: converts the end of a flight from a member's clock. */
  private local<A extends FlightAnswer | JoinAnswer | FlightEvent>(member: number, id: string, answer: A): A {
    if (!("finishedAt" in answer)) return answer
    const now = this.members.now()
    const ahead = this.members.at(member).store.flights.serverMillisAtMost(id, now) - now
    return { ...answer, finishedAt: answer.finishedAt - ahead }
  }

  /** Translates a message of a member. Returns undefined if the token has left that member. */
  readonly translate = (member: number, event: Exclude<FlightEvent, Notice>): FlightEvent | undefined => {
    if (this.parts.get(event.token)?.member !== member) return undefined
    if (event._tag === "Outcome" || event._tag === "Refused") this.parts.delete(event.token)
    return this.local(member, "", event)
  }

  readonly join: FlightStore["join"] = (request) =>
    Effect.suspend(() => {
      const { members, waiting } = this
      const { id, waitsForConnection, token } = request
      const hasAnchor = members.anchorOf(id) !== undefined
      if (!hasAnchor && !waitsForConnection) return Effect.fail(silent())
      waiting.add(token)
      return Effect.flatMap(Effect.exit(hasAnchor ? members.begun.await : members.ready(id)), (ready) => {
        if (!waiting.delete(token)) return Effect.succeed(gone)
        const joined = () => members.attempt(this.joinAt(members.anchorOf(id) ?? members.firstOf(id), request), isGone)
        return Effect.flatMap(ready, joined)
      })
    })

  private joinAt(member: number, request: JoinRequest): Effect.Effect<JoinAnswer, BackendError> {
    const { members, parts } = this
    const { gaveUp, id, token, ttlMillis } = request
    parts.set(token, { member, ttlMillis, leads: false })
    const asked = members.ask({
      members: [member],
      send: ({ flights }) => flights.join(request),
      withinMillis: members.patienceMillis(ttlMillis)
    })
    return Effect.flatMap(asked, ({ failed, got }): Effect.Effect<JoinAnswer, BackendError> => {
      const answer = got.get(member)
      if (answer !== undefined) return Effect.succeed(this.learn(member, request, answer))
      const error = failed.get(member)
      if (error?.reason === "Refused" && !members.refuse(member, id)) return Effect.fail(error)
      // The member may still have carried out the join. The next token goes to another member.
      for (const left of gaveUp === undefined ? [token] : [token, gaveUp]) {
        this.abandon(member, { id, token: left, ttlMillis })
      }
      return Effect.succeed(gone)
    })
  }

  /** Takes the part out of a silent member, which may still run the earlier request. */
  private abandon(member: number, { id, token, ttlMillis }: FlightItem): void {
    const { members, parts } = this
    if (parts.get(token)?.member === member) parts.delete(token)
    const until = members.now() + members.commandTimeoutMillis + ttlMillis
    this.departures.later({ attempt: members.at(member).store.flights.leave({ id, token }), until })
  }

  /** Records where the token has its part, and whether it leads. */
  private learn<A extends FlightAnswer | JoinAnswer>(
    member: number,
    { id, token }: Pick<FlightItem, "id" | "token">,
    answer: A
  ): A {
    const part = this.parts.get(token)
    if (part !== undefined) part.leads = answer._tag === "Leads"
    if (answer._tag === "Gone" || answer._tag === "Cached" || answer._tag === "Outcome") this.parts.delete(token)
    return this.local(member, id, answer)
  }

  private at(id: string, token: string): number {
    return this.parts.get(token)?.member ?? this.members.firstOf(id)
  }

  private flightsAt({ id, token }: { readonly id: string; readonly token: string }): FlightStore {
    return this.members.at(this.at(id, token)).store.flights
  }

  readonly refresh: FlightStore["refresh"] = (items, waitsForConnection) =>
    Effect.suspend(() => {
      const { members } = this
      const places = items.map((item) => ({ item, member: this.at(item.id, item.token) }))
      const itemsAt = (member: number) => places.flatMap((place) => place.member === member ? [place.item] : [])
      const asked = members.ask({
        members: members.numbers.filter((member) => places.some((place) => place.member === member)),
        send: ({ flights }, member) => flights.refresh(itemsAt(member), waitsForConnection),
        withinMillis: members.patienceMillis(Math.min(...items.map(({ ttlMillis }) => ttlMillis)))
      })
      return Effect.map(asked, ({ failed, got }) => {
        const answers = new Map([...got].map(([member, all]) => [member, all.values()]))
        return places.map(({ item, member }): FlightAnswer => {
          const answer = answers.get(member)?.next().value
          if (answer !== undefined) return this.learn(member, item, answer)
          // A leader continues as long as its lease lasts. A follower looks for another leader.
          if (this.parts.get(item.token)?.leads) return { _tag: "Failed", error: failed.get(member) ?? silent() }
          this.abandon(member, item)
          return { _tag: "Gone" }
        })
      })
    })

  readonly finish: FlightStore["finish"] = (request) =>
    Effect.suspend(() => {
      const part = this.parts.get(request.token)
      const finished = this.flightsAt(request).finish(request)
      // R33: callers that have the outcome do not wait for a silent member. The engine then repeats this, patiently.
      const answered = request.waitsForConnection || part === undefined ? finished : this.unlessSilent(part, finished)
      return Effect.tap(answered, () => this.end(request.token))
    })

  private unlessSilent(
    { member, ttlMillis }: FlightPlace,
    finished: ReturnType<FlightStore["finish"]>
  ): ReturnType<FlightStore["finish"]> {
    const withinMillis = this.members.patienceMillis(ttlMillis)
    return Effect.flatMap(
      this.members.ask({ members: [member], send: () => finished, withinMillis }),
      ({ failed, got }) => {
        const isAccepted = got.get(member)
        return isAccepted === undefined ? Effect.fail(failed.get(member) ?? silent()) : Effect.succeed(isAccepted)
      }
    )
  }

  readonly refuse: FlightStore["refuse"] = (part) =>
    Effect.suspend(() => Effect.tap(this.flightsAt(part).refuse(part), () => this.end(part.token)))

  readonly leave: FlightStore["leave"] = (part) =>
    Effect.suspend(() => {
      this.waiting.delete(part.token)
      return Effect.tap(this.flightsAt(part).leave(part), () => this.end(part.token))
    })

  readonly fetch: FlightStore["fetch"] = (part) =>
    Effect.suspend(() => {
      const member = this.at(part.id, part.token)
      return Effect.map(this.flightsAt(part).fetch(part), (answer) => this.learn(member, part, answer))
    })

  /** Any member may have cached an outcome while others were away. Unreachable members are asked again for a while. */
  readonly forget: FlightStore["forget"] = (id) =>
    Effect.map(askMajority(this.members, { key: id }, ({ flights }) => flights.forget(id)), (got) => {
      const until = this.members.now() + forgetAgainMillis
      this.members.all.forEach(({ store }, member) => {
        if (!got.has(member)) this.departures.later({ attempt: store.flights.forget(id), until })
      })
    })

  readonly inspect: FlightStore["inspect"] = (id) =>
    Effect.map(
      askMajority(this.members, { key: id }, ({ flights }) => flights.inspect(id)),
      (got) => mergeFlights(this.members, id, got)
    )

  private end(token: string): Effect.Effect<void> {
    return Effect.sync(() => void this.parts.delete(token))
  }
}
