/** What the tests use of the libraries in docs/migrating.md, so that they compile without them. */
import type { Redis } from "ioredis"

interface RedlockHandle {
  extend(ttl: number): Promise<RedlockHandle>
  release(): Promise<unknown>
}

export declare const ExecutionError: ErrorConstructor
export declare const Redlock: new(clients: Array<Redis>, options?: object) => {
  acquire(keys: Array<string>, ttl: number): Promise<RedlockHandle>
  using<A>(keys: Array<string>, ttl: number, job: (signal: AbortSignal & { error?: Error }) => Promise<A>): Promise<A>
}

interface Permit {
  acquire(): Promise<void>
  tryAcquire(): Promise<boolean>
  release(): Promise<void>
}

export declare const TimeoutError: ErrorConstructor
export declare const Mutex: new(client: Redis, key: string, options?: object) => Permit
export declare const Semaphore: new(client: Redis, key: string, limit: number, options?: object) => Permit
export declare const MultiSemaphore: new(client: Redis, key: string, limit: number, permits: number) => Permit

interface VerrouLock {
  run<A>(job: () => Promise<A>): Promise<[boolean, A | null]>
  runImmediately<A>(job: () => Promise<A>): Promise<[boolean, A | null]>
  acquire(options?: object): Promise<boolean>
  acquireImmediately(): Promise<boolean>
  extend(ttl: number): Promise<void>
  release(): Promise<void>
  forceRelease(): Promise<void>
  isLocked(): Promise<boolean>
  serialize(): object
}

export declare const RedisStore: new(options: { connection: Redis }) => object
export declare const LockFactory: new(store: object) => {
  createLock(key: string, ttl?: number): VerrouLock
  restoreLock(serialized: object): VerrouLock
}
