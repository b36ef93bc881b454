/** Which loggers `make` accepts. Nothing here runs: `npm run check` compiles it. */
import { Dlock, DlockPromise } from "effect-dlock"

declare const dev: boolean
declare const pino: DlockPromise.Logger & { bindings(): object }
declare const nest: Record<"log" | "warn" | "error", (message: string, context?: string) => void>

// A choice between options whose loggers have unrelated types.
DlockPromise.make(Dlock.layerMemory, dev ? { logger: console } : { logger: pino })
DlockPromise.make(Dlock.layerMemory, dev ? { logger: nest } : { logger: pino })
DlockPromise.make(Dlock.layerMemory, dev ? {} : { logger: pino })
DlockPromise.make(dev ? { logger: console } : { logger: pino })
DlockPromise.make(dev ? { logger: nest } : { logger: pino })

DlockPromise.make(Dlock.layerMemory, { logger: dev ? nest : pino })

DlockPromise.make({ logger: { info: (first, message) => [first, message], warn() {}, error() {} } })

// @ts-expect-error: one of the two is no logger
DlockPromise.make(Dlock.layerMemory, dev ? { logger: console } : { logger: { warn: console.warn } })
// @ts-expect-error: one of the two is no logger
DlockPromise.make(dev ? { logger: console } : { logger: "pino" })
