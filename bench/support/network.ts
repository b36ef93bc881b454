/** Puts a network between a process and its server: see delay.c. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import { fileURLToPath } from "node:url"
import { compileC } from "../../test/support/compiler.js"

/** With the time of the proxy and the kernel, a round trip takes about a millisecond, as between availability zones. */
const zoneDelayMicros = 400

const source = fileURLToPath(new URL("delay.c", import.meta.url))
const program = fileURLToPath(new URL("../.build/delay", import.meta.url))

export const buildProxy = (): void => compileC("-o", program, source)

export interface Proxy {
  readonly url: string
  readonly stop: () => void
}

export const startProxy = async (serverPort: number, delayMicros = zoneDelayMicros): Promise<Proxy> => {
  const child = spawn(program, [String(serverPort), String(delayMicros)], { stdio: ["pipe", "pipe", "inherit"] })
  const [port] = await once(child.stdout, "data")
  return { url: `redis://127.0.0.1:${Number(String(port))}`, stop: () => void child.stdin.end() }
}
