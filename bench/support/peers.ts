/**
 * Loads the other libraries. They are in separate folders with their own lock files, and only the contenders that need
 * them load them.
 */

/** The path works from this folder, and from that of the bundle. */
const folders = { peers: new URL("../peers/", import.meta.url), dlock12: new URL("../peers/dlock12/", import.meta.url) }

/** Loads a module. The caller declares its type, because the peers may not be installed when types are checked. */
export const loadPeer = async <M>(name: string, folder: keyof typeof folders = "peers"): Promise<M> => {
  const { load } = await import(new URL("load.mjs", folders[folder]).href) as {
    readonly load: (name: string) => Promise<M>
  }
  return load(name)
}

/** The parts of ioredis 4 and 5 that the benchmark uses. */
export interface PeerRedis {
  readonly duplicate: () => PeerRedis
  readonly ping: () => PromiseLike<string>
}

export interface PeerRedisClass {
  new(url: string): PeerRedis
  readonly prototype: object
}
