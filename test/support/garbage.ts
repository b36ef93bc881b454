import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"

// Equivalent to --expose-gc, without requiring the parent process to pass the flag.
setFlagsFromString("--expose-gc")

export const collectGarbage: () => void = runInNewContext("gc")
