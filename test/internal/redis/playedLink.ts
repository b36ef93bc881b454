/** A sender and a store on a link whose server the test plays. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { Call } from "../../../src/internal/redis/connection/call.js"
import { isWanted } from "../../../src/internal/redis/connection/call.js"
import * as Failures from "../../../src/internal/redis/connection/failures.js"
import type { Link } from "../../../src/internal/redis/connection/link.js"
import * as Servers from "../../../src/internal/redis/driver/server.js"
import { makeUnanswered } from "../../../src/internal/redis/leases/unanswered.js"
import * as Lua from "../../../src/internal/redis/lua/generated.js"
import * as RedisStore from "../../../src/internal/redis/redisStore.js"
import { makeServerClock } from "../../../src/internal/redis/sending/serverClock.js"
import { scriptsOf } from "../../support/scripts.js"

export interface Sent {
  /** That of the script, or `plain`. */
  readonly name: string
  readonly args: ReadonlyArray<string | number>
  readonly call: Call
  readonly reply: (raw: unknown) => void
}

export const playLink = () => {
  const sent: Array<Sent> = []
  const state = { epoch: 0, millis: 0 }
  const used: Pick<Link, "epoch" | "send" | "server"> = {
    server: () => Servers.read("run_id:played"),
    epoch: () => state.epoch,
    send: (call: Call) => {
      if (!isWanted(call)) return call.onFailure(Failures.givenUp)
      const { args = [], locate } = call.encode(0)
      const name = scriptsOf(Lua).find((script) => script.locate === locate)?.name ?? "plain"
      sent.push({ name, args, call, reply: (raw) => call.onReply(raw, 0) })
    }
  }
  // SAFETY: senders and stores use no other members.
  return { link: used as Link, sent, state, names: () => sent.map(({ name }) => name) }
}

/** The store sends each request at once. The server's clock is known, and shows 5,000 at the local time 0. */
export const playStore = (transport: Pick<RedisStore.Transport, "clusterClient"> = {}) => {
  const played = playLink()
  const { link, state } = played
  const serverClock = makeServerClock()
  serverClock.learn(5_000, 0, 0)
  const unanswered = makeUnanswered(link.epoch, () => state.millis, 0)
  const atOnce = (run: () => void) => run()
  const used = { commandTimeout: Duration.seconds(1), subscriber: {}, soon: { next: atOnce, afterTurn: atOnce } }
  const { store } = RedisStore.makeWith(
    // SAFETY: these requests use no other members.
    used as RedisStore.Common,
    { link, serverClock, now: () => 0, epoch: link.epoch, unanswered, ...transport }
  )
  /** Waits for the command with this index. */
  const command = (index: number): Effect.Effect<Sent> =>
    Effect.suspend(() => {
      const found = played.sent[index]
      return found === undefined ? Effect.andThen(Effect.yieldNow, command(index)) : Effect.succeed(found)
    })
  const reply = (index: number, ...answer: ReadonlyArray<unknown>) =>
    Effect.map(command(index), (sent) => sent.reply([5_000, ...answer]))
  return { ...played, command, reply, serverClock, store, unanswered }
}
