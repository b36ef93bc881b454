/** The guarantees of every public module on a cluster. Keys are on three primaries, and messages come from one. */
import { afterAll, beforeAll, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { RedisLayer } from "../../../src/index.js"
import { fanout } from "../../api/fanout/suites.js"
import { locks } from "../../api/lock/suites.js"
import { onRedis } from "../../support/processes.js"
import type { Clustered } from "./topologies.js"
import { clustered, forget } from "./topologies.js"

const scope = Effect.runSync(Scope.make())
let cluster: Clustered

beforeAll(async () => {
  cluster = await Effect.runPromise(Scope.provide(clustered(), scope))
})

afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

const nodes = () => cluster.primaries.map(({ port }) => ({ host: "127.0.0.1", port }))
const world = onRedis(
  { name: "a cluster", servers: 3 },
  () => RedisLayer.layerCluster({ nodes: nodes() }),
  (keys) => Effect.runPromise(forget(cluster, keys))
)

locks(world)
describe.concurrent("side by side", () => fanout(world))
