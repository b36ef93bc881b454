/** Vercel's resumable-stream. It publishes each part once for each viewer, and has no lease and no cache. */
import type { Contender } from "../contender.js"
import { counted } from "../support/counting.js"
import type { PeerRedis, PeerRedisClass } from "../support/peers.js"
import { loadPeer } from "../support/peers.js"

interface ResumableStreamModule {
  readonly createResumableStreamContext: (
    options: { waitUntil: null; publisher: PeerRedis; subscriber: PeerRedis }
  ) => {
    /** Resolves with `null` if the stream has ended. */
    readonly resumableStream: (id: string, make: () => ReadableStream<string>) => Promise<AsyncIterable<string> | null>
  }
}

export const resumableStream: Contender = {
  name: "resumable-stream",
  options:
    "resumable-stream 2.2.13, ioredis 5; `resumableStream` for each viewer, with one publisher and one subscriber in each process",
  open: async (url) => {
    const { Redis } = await loadPeer<{ readonly Redis: PeerRedisClass }>("ioredis")
    const { createResumableStreamContext } = await loadPeer<ResumableStreamModule>("resumable-stream/ioredis")
    const publisher = new (counted(Redis))(url)
    const subscriber = publisher.duplicate()
    await Promise.all([publisher.ping(), subscriber.ping()])
    const context = createResumableStreamContext({ waitUntil: null, publisher, subscriber })
    return {
      view: async ({ id, onText, source }) => {
        for await (const text of await context.resumableStream(id, () => ReadableStream.from(source())) ?? []) {
          onText(text)
        }
      }
    }
  }
}
