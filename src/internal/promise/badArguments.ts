/** The checks of the service do not know which function of `DlockPromise` was called, so its name is added here. */
import { InvalidKeyError, LockAcquisitionError } from "../../DlockError.js"

const isBadArgument = (error: unknown): error is Error =>
  error instanceof InvalidKeyError || (error instanceof LockAcquisitionError && error.reason === "OverLimit") ||
  (error instanceof TypeError && error.message.startsWith("effect-dlock: "))

/** Only for calls without a job, because the exceptions of a job must stay unchanged. */
export const namingBadArguments = <A>(operation: string, call: Promise<A>): Promise<A> =>
  call.catch((error: unknown) => {
    if (isBadArgument(error)) error.message = `${error.message.replace(/\.$/, "")}. Check the call of \`${operation}\`.`
    throw error
  })
