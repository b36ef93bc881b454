/** A real HAProxy in front of servers that sentinels watch. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import * as path from "node:path"
import { isAlive, killOnExit } from "../../support/children.js"
import type { RedisServer } from "../../support/redisServer.js"
import { freePort } from "../../support/redisServer.js"
import { ensureTool } from "../../support/tools.js"
import { waitFor } from "../../support/until.js"
import type { Watched } from "./topologies.js"
import { ask, folder } from "./topologies.js"

export interface Haproxy {
  readonly url: string
  /** Waits until new connections lead to this server. */
  readonly untilLeadsTo: (server: RedisServer) => Effect.Effect<unknown>
}

/** Without `min-recv`, a wrong answer would fail the check only after its timeout. */
const check = (question: string, answer: string | number): ReadonlyArray<string> => [
  "option tcp-check",
  `tcp-check send "${question}\\r\\n"`,
  `tcp-check expect min-recv 1 string ${answer}`
]

const checked = ({ port }: RedisServer): string => `server at${port} 127.0.0.1:${port} check inter 200ms fall 1 rise 1`

/**
 * Routes as the redis-ha chart does. A server is up while it says that it is a primary, and new connections prefer the
 * one that two sentinels name.
 */
const configuration = ({ name, primary, replicas, sentinels }: Watched, port: number): ReadonlyArray<string> => {
  const servers = [primary, ...replicas]
  return [
    ...["global", "maxconn 200", "nbthread 1"],
    ...["defaults", "mode tcp", "timeout connect 10s", "timeout check 10s", "timeout client 5m", "timeout server 5m"],
    ...servers.flatMap(({ port }) => [
      `backend votes${port}`,
      ...check(`SENTINEL GET-MASTER-ADDR-BY-NAME ${name}`, port),
      ...sentinels.map(checked)
    ]),
    "listen locks",
    `bind 127.0.0.1:${port}`,
    // While no server has two votes, round robin would alternate between both primaries.
    "balance first",
    ...check("INFO replication", "role:master"),
    ...servers.map(({ port }) => `use-server at${port} if { srv_is_up(at${port}) } { nbsrv(votes${port}) ge 2 }`),
    ...servers.map(checked)
  ]
}

/** Starts HAProxy on a free port, and waits until it leads to the primary. It is killed with the scope. */
export const haproxyFor = (world: Watched): Effect.Effect<Haproxy, never, Scope.Scope> =>
  Effect.gen(function*() {
    const program = ensureTool("haproxy")
    const port = yield* Effect.promise(freePort)
    const file = path.join(yield* folder, "haproxy.cfg")
    fs.writeFileSync(file, `${configuration(world, port).join("\n")}\n`)
    let output = ""
    const { child } = yield* Effect.acquireRelease(
      Effect.sync(() => {
        const child = spawn(program, ["-db", "-f", file], { stdio: ["ignore", "ignore", "pipe"] })
        killOnExit(child)
        child.stderr.on("data", (chunk) => output += String(chunk))
        return { child, closed: once(child, "close") }
      }),
      ({ child, closed }) =>
        Effect.promise(() => {
          child.kill("SIGKILL")
          return closed
        })
    )
    const url = `redis://127.0.0.1:${port}`
    const leadsTo = ({ port }: RedisServer): Promise<boolean> =>
      Effect.runPromise(ask({ url }, (client) => client.info("server")))
        .then((info) => info.includes(`tcp_port:${port}\r\n`), () => false)
    const untilLeadsTo = (server: RedisServer) =>
      Effect.promise(async () => {
        await waitFor(async () => !isAlive(child) || await leadsTo(server), 30_000)
        if (!isAlive(child)) throw new Error(`HAProxy has exited:\n${output}`)
      })
    yield* untilLeadsTo(world.primary)
    return { url, untilLeadsTo }
  })
