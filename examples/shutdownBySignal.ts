import { Cause, Config, Context, Effect, Exit, Tracer } from "effect"
import { Dlock } from "effect-dlock"

const work = Effect.log("working").pipe(Effect.andThen(Effect.never))

const program = work.pipe(
  // Keeps the spans and log lines of work that never ends out of its lock's span, which is never exported.
  Effect.withSpan("endless", { root: true, annotations: Context.make(Tracer.DisablePropagation, true) }),
  Dlock.withLock("worker", { wait: Infinity, maxHold: Infinity }),
  Effect.provide(Dlock.layerRedisConfig({ url: Config.Redacted("REDIS_URL") }))
)

// Without this, a signal ends the process immediately, and the lock stays held until its ttl has passed.
const stop = new AbortController()
// PM2 sends SIGINT. Use `on` rather than `once`, because npm and `timeout` can repeat a signal.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => stop.abort())

const exit = await Effect.runPromiseExit(program, { signal: stop.signal })
if (Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause)) throw Cause.squash(exit.cause)
process.exit() // PM2 would keep the process alive
