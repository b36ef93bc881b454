import { DlockPromise } from "effect-dlock"

export const locks = DlockPromise.make({ url: process.env.REDIS_URL })
