/**
 * The standard streams, which `dlock` shares with its command and with any number of other programs.
 *
 * Reading `process.stdout`, `stderr` or `stdin` makes a pipe non-blocking for all programs that use it, and `cat` then
 * fails as soon as it is full or empty. Node and the bundled packages read them even if nothing is printed, so they are
 * replaced with streams that leave the descriptors as they are.
 */
import { Console } from "node:console"
import * as fs from "node:fs"
import { Readable, Writable } from "node:stream"
import { setTimeout } from "node:timers/promises"
import { isatty } from "node:tty"
import { promisify } from "node:util"

/** Another program can have made the pipe non-blocking, and then no event says when it has room again. */
const retryMillis = 10

/** It waits for a full pipe in another thread, so that renewals continue. */
const write = promisify(fs.write)

const writeAll = async (fd: number, bytes: Buffer): Promise<void> => {
  for (let offset = 0; offset < bytes.length;) {
    try {
      offset += (await write(fd, bytes, offset, bytes.length - offset)).bytesWritten
    } catch (error) {
      if (!(error instanceof Error && "code" in error && error.code === "EAGAIN")) throw error
      await setTimeout(retryMillis)
    }
  }
}

/** Settles when the latest write has ended. Both streams share it, so that their lines stay in order under `2>&1`. */
let written: Promise<void> = Promise.resolve()

const enqueue = (fd: number, bytes: Buffer): Promise<void> => {
  const result = written.then(() => writeAll(fd, bytes))
  written = result.catch(() => {})
  return result
}

const stdout = () => new Writable({ write: (bytes, _, done) => void enqueue(1, bytes).then(() => done(), done) })

/** Messages are few, so they need no backpressure. One that nobody reads is dropped. */
const stderr = () =>
  new Writable({
    write: (bytes, _, done) => {
      void enqueue(2, bytes)
      done()
    }
  })

/** Piped input belongs to the command. */
const stdin = () => Readable.from([])

/** Call it before any other module loads. A terminal keeps Node's stream, which opens a descriptor of its own. */
export const replaceStreams = (): void => {
  for (const [name, fd, make] of [["stdin", 0, stdin], ["stdout", 1, stdout], ["stderr", 2, stderr]] as const) {
    if (isatty(fd)) continue
    const value = Object.assign(make(), { fd })
    // Node has no setter, and Bun opens its own stream before it redefines the property.
    if (!Reflect.set(process, name, value)) Object.defineProperty(process, name, { value })
  }
  // The consoles of Bun and Deno bypass these streams, and block on a full pipe.
  globalThis.console = new Console(process.stdout, process.stderr)
}

/** Calls back when everything that was printed has been written, or has failed. */
export const afterOutput = (callback: () => void): void =>
  void process.stdout.write("", () => void written.then(callback))
