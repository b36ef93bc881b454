/** What the tests use of BullMQ, so that they compile without it. */
export interface Job<Data> {
  readonly data: Data
  moveToDelayed(timestamp: number, token?: string): Promise<void>
}

interface Options {
  readonly connection: { readonly url: string }
}

export declare const DelayedError: ErrorConstructor

export declare class Queue<Data> {
  constructor(name: string, options: Options)
  add(name: string, data: Data, options?: { readonly attempts: number }): Promise<unknown>
  getCompletedCount(): Promise<number>
  getDelayedCount(): Promise<number>
  close(): Promise<void>
}

export declare class Worker<Data> {
  constructor(
    name: string,
    processor: (job: Job<Data>, token?: string) => Promise<void>,
    options: Options & { readonly autorun?: boolean; readonly concurrency?: number }
  )
  on(event: "failed", listener: (job: unknown, error: Error) => void): this
  run(): Promise<void>
  close(): Promise<void>
}
