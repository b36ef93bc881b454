/** What a command should inherit but Node would drop: extra file descriptors, and bytes that are not UTF-8. */
import { isUtf8 } from "node:buffer"
import * as fs from "node:fs"

const descriptors = (): ReadonlyArray<number> => {
  try {
    return fs.readdirSync("/dev/fd").map(Number).filter((descriptor) => descriptor > 2)
  } catch {
    return []
  }
}

/** The pipe by which `make -j` limits its jobs. */
const jobServer = /--jobserver-(?:auth|fds)=(\d+),(\d+)/.exec(process.env["MAKEFLAGS"] ?? "")?.slice(1).map(Number)

const findInherited = (): ReadonlyArray<number> => {
  const open = descriptors().flatMap((descriptor) => {
    try {
      return [{ descriptor, stats: fs.fstatSync(descriptor) }]
    } catch {
      return []
    }
  })
  return open.filter(({ descriptor, stats }) =>
    stats.isFIFO()
      // Node opens pipes of its own, and has both ends of each.
      ? jobServer?.includes(descriptor) || open.filter((other) => other.stats.ino === stats.ino).length === 1
      : stats.isFile() || stats.isDirectory() || stats.isCharacterDevice() || stats.isBlockDevice() || stats.isSocket()
  ).map(({ descriptor }) => descriptor)
}

/** The open descriptors above 2. This program finds them when it loads, before it opens connections. */
export const inheritedDescriptors = findInherited()

/** The strings that the system passed to this process, with one character for each byte. Linux only. */
const bytesOf = (what: "cmdline" | "environ"): ReadonlyArray<string> => {
  try {
    return fs.readFileSync(`/proc/self/${what}`, "latin1").split("\0").slice(0, -1)
  } catch {
    return []
  }
}

const isText = (bytes: string): boolean => isUtf8(Buffer.from(bytes, "latin1"))

/** The last arguments as bytes, if Node cannot decode them. `undefined` for all others. */
export const bytesOfArguments = (count: number): ReadonlyArray<string | undefined> => {
  const given = bytesOf("cmdline").slice(-count)
  return Array.from({ length: count }, (_, i) => {
    const bytes = given[i]
    return bytes === undefined || isText(bytes) ? undefined : bytes
  })
}

/** The variables that Node cannot decode, each as the bytes of `NAME=value`. */
export const bytesOfVariables = (): ReadonlyArray<string> => bytesOf("environ").filter((bytes) => !isText(bytes))
