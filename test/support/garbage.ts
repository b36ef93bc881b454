import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"

// The parent process need not pass these flags.
setFlagsFromString("--expose-gc")
setFlagsFromString("--allow-natives-syntax")

/**
 * Collects everything that the program can no longer reach. It first waits for V8's background compiler, which keeps a
 * function alive while it optimises it, together with all that the function has captured, such as an ended fiber.
 */
export const collectGarbage: () => void = runInNewContext("() => { %FinalizeOptimization(); gc() }")
