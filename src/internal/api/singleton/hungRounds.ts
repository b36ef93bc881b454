/**
 * The rounds of one leader that this process has left behind since its last success, and that still hang (G119, rounds).
 * Each can hold a connection of a pool that the process's requests need too, so they must not pile up. But they may
 * never end, so the wait for them is limited. Cron has no such wait, because it would lose ticks.
 */
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { logWarning, quoted } from "../../diagnostics/log.js"
import { monotonic, sleep } from "../../timing/clock.js"

/** It does not refer to the fiber, so a round that nothing can resume is garbage collected. */
interface HungRound {
  readonly leftAt: number
  readonly ended: Deferred.Deferred<void>
}

/** Ten rounds then take an hour to pile up. It is also how late a process can resume after an outage. */
const pauseMillisMax = 600_000

/** One hung round can be bad luck, such as a dead connection, so it costs no pause. */
const pauseMillisAfter = (count: number): number => count < 2 ? 0 : Math.min(20_000 * 4 ** (count - 2), pauseMillisMax)

const now = Effect.clockWith((clock) => Effect.succeed(monotonic(clock)))

export class HungRounds {
  /** Oldest first. */
  private readonly rounds = new Set<HungRound>()

  constructor(private readonly key: string) {}

  add(fiber: Fiber.Fiber<unknown, unknown>): Effect.Effect<void> {
    return Effect.map(now, (leftAt) => {
      const round = { leftAt, ended: Deferred.makeUnsafe<void>() }
      this.rounds.add(round)
      fiber.addObserver(() => {
        this.rounds.delete(round)
        Deferred.doneUnsafe(round.ended, Exit.void)
      })
    })
  }

  clear(): void {
    this.rounds.clear()
  }

  /** Waits until the latest has ended, but at most for a time that grows with their number. */
  readonly pause: Effect.Effect<void> = Effect.flatMap(now, (time) => {
    const latest = [...this.rounds].at(-1)
    if (latest === undefined) return Effect.void
    const count = this.rounds.size
    const millis = latest.leftAt + pauseMillisAfter(count) - time
    if (millis <= 0) return Effect.void
    const limit = Duration.format(Duration.seconds(Math.ceil(millis / 1_000)))
    const keys = quoted([this.key])
    return Effect.andThen(
      logWarning(`A singleton pauses for up to ${limit}, because ${count} cancelled rounds still hang: ${keys}`),
      Effect.raceFirst(Deferred.await(latest.ended), sleep(millis))
    )
  })
}
