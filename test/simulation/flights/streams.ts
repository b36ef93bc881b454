/** In a world with viewers, the result of each job is a list of parts. A caller views it, or gets it from `fanout`. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import * as Stream from "effect/Stream"
import type { View } from "../../../src/internal/api/fanout/view.js"
import type { World } from "../world.js"
import type { Asker, Run } from "./judge.js"

export type Said = { readonly run: string; readonly pad?: string }

/** 4.22 has none, because it passes its viewer among the options of `fanout`. */
export type Viewer = Parameters<View>[3]

type Part = string | Said

/** Produces the result of a run. That ends with `said`, for which it has to `wait`. */
export type Produce = (run: Run, wait: Effect.Effect<void>, said: Said) => Effect.Effect<unknown, unknown>

/** What names the run in a result, which may be a list. */
export const saidOf = (result: unknown): Said => (Array.isArray(result) ? result.at(-1) : result) as Said

const textOf = (part: Part): string => typeof part === "string" ? part : part.run

/** Its first parts are those of every run, and the others are its own. */
const sourceOf = (world: World, ...[run, wait, said]: Parameters<Produce>): Stream.Stream<Part> => {
  const { random } = world
  const [length, repeated] = [random.index(6), random.pick([0, 2, Infinity])]
  const pauseMillisMax = random.pick([0, 20, 100]) * world.scale
  const pause = Effect.suspend(() => pauseMillisMax > 0 ? Effect.sleep(random.between(0, pauseMillisMax)) : Effect.void)
  const texts = Array.from({ length }, (_, i) => i < repeated ? `part ${i}` : `part ${run.name}.${i}`)
  const waitsAt = random.index(length + 1)
  const parts: ReadonlyArray<Part> = [...texts, said]
  return Stream.flatMap(
    Stream.fromIterable(parts.entries()),
    ([i, part]) =>
      Stream.fromEffect(Effect.map(i === waitsAt ? wait : pause, () => {
        world.flights.views.onProduced(run, textOf(part))
        return part
      }))
  )
}

export const listOf = (world: World): Produce => (...given) =>
  Effect.map(Stream.runCollect(sourceOf(world, ...given)), (parts) => [...parts])

/** Views a stream to its end. `call` is the entry under it, which puts what the judges need around the job. */
export const view = (
  world: World,
  asker: Asker,
  options: object,
  call: (produce: Produce, options: object, viewer?: Viewer) => Effect.Effect<unknown, unknown>
): Effect.Effect<unknown, unknown> => {
  const { views } = world.flights
  let source: Stream.Stream<Part> = Stream.empty
  const enter = (_id: string, drain: Effect.Effect<unknown, unknown>, options: object, viewer?: Viewer) =>
    call(
      (...given) =>
        Effect.suspend(() => {
          source = sourceOf(world, ...given)
          return drain
        }),
      options,
      viewer
    )
  // SAFETY: the source needs no services.
  const fanoutStream = asker.process.library.makeFanoutStream(enter as unknown as View)
  const stream = fanoutStream(asker.id, Stream.suspend(() => source), options)
  const parts: Array<Part> = []
  const viewing = Stream.runForEach(stream, (part) =>
    Effect.sync(() => {
      parts.push(part)
      views.onPart(asker, textOf(part))
    }))
  return Effect.onExit(Effect.as(viewing, parts), (exit) =>
    Effect.sync(() => {
      if (Exit.isSuccess(exit)) return views.onEnd(asker)
      const error = Cause.squash(exit.cause)
      if (Predicate.hasProperty(error, "reason")) views.onFailed(asker, error.reason)
    }))
}
