import { waitUntil } from "@vercel/functions" // in Next.js, `after` from "next/server"
import { DlockPromise } from "effect-dlock"

const shared: typeof globalThis & { locks?: DlockPromise.Instance } = globalThis
const locks = shared.locks ??= DlockPromise.make({
  url: process.env["REDIS_URL"],
  lockLimits: { wait: "5 seconds" },
  fanout: { maxRun: "5 seconds" },
  waitUntil
})

export const GET = async () =>
  Response.json(
    await locks.fanout("price", async ({ signal }) => {
      const response = await fetch("https://shop.example/price", { signal })
      if (!response.ok) throw new Error(`HTTP ${response.status}`)
      return response.json()
    }, { signal: AbortSignal.timeout(2_000) })
  )
