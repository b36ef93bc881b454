/** The two ways to send a request: through an outbox, or by itself. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { BackendError } from "../../DlockError.js"
import * as Failures from "./connection/failure.js"
import type { Outbox } from "./outbox.js"
import type { Request } from "./request.js"
import type { Runner } from "./runner.js"
import type { Script, ScriptReply } from "./script.js"

export interface Sender {
  readonly runner: Pick<Runner, "run">
  /** Absent for a caller's cluster client, which routes each command by itself. */
  readonly outbox?: Outbox | undefined
}

const givenUp = ({ name }: Script<never, unknown>): Effect.Effect<never, BackendError> =>
  Effect.fail(new BackendError({ operation: name, ...Failures.givenUp }))

export const send = <In, Reply extends ScriptReply, A>(
  { outbox, runner }: Sender,
  request: Request<In, Reply, A>
): Effect.Effect<A, BackendError> => {
  const { input, isWanted, read, script } = request
  return outbox === undefined
    ? Effect.suspend(() => isWanted() ? runner.run(script, input, read, request) : givenUp(script))
    : Edition.callback((resume) => isWanted() ? outbox.add(request, resume) : resume(givenUp(script)))
}
