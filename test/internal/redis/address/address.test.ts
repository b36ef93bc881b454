/** Addresses as people type them, and clients that are given to the wrong layer. */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as FastCheck from "fast-check"
import { Cluster, Redis } from "ioredis"
import { Redis as Redis5 } from "ioredis5"
import { Dlock, PubSubLayer, RedisLayer } from "../../../../src/index.js"
import { destinationOf } from "../../../../src/internal/redis/address/address.js"

const secret = "s3cret"

/** The text of the `TypeError` with which the layer dies. */
const mistakeOf = <A, E>(layer: Layer.Layer<A, E>) =>
  Effect.map(Effect.exit(Layer.build(layer)), (exit) => {
    assert(Exit.isFailure(exit) && Cause.hasDies(exit.cause))
    assert.instanceOf(Cause.squash(exit.cause), TypeError)
    assert.notInclude(Cause.pretty(exit.cause), secret)
    return String(Cause.squash(exit.cause))
  })

describe("a url", () => {
  it.each<[string, object, RedisLayer.Options?]>([
    ["valkey://h:1/2", { host: "h", port: 1, db: 2, tls: undefined }],
    ["valkeys://h", { tls: { servername: "h" } }],
    ["rediss://h", { tls: { ca: "ca", servername: "h" } }, { tls: { ca: "ca" } }],
    ["rediss://h", { tls: { servername: "other" } }, { tls: { servername: "other" } }],
    ["rediss://10.0.0.1", { tls: {} }],
    ["rediss://10.0.0.1?servername=h", { tls: { ca: "ca", servername: "h" } }, {
      tls: { ca: "ca", servername: "own" }
    }],
    ["redis://h?tls=RedisCloudFixed&servername=other", { tls: { profile: "RedisCloudFixed", servername: "other" } }],
    ["rediss://h?tls=false", { tls: { servername: "h" } }],
    ["redis://h?tls=false", { tls: undefined }],
    ["redis://h?ssl=True", { tls: { servername: "h" } }],
    ["redis://h?tls=RedisCloudFixed", { tls: { profile: "RedisCloudFixed", servername: "h" } }],
    ["redis://h?database=5", { db: 5 }, { db: 1 }],
    ["redis://h/2?db=5", { db: 2 }],
    ["redis://h?connectTimeout=3000&family=6", { connectTimeout: 3000, family: 6 }],
    ["redis://h?lazyConnect=false&maxRetriesPerRequest=null", { lazyConnect: false, maxRetriesPerRequest: null }],
    ["redis://h?keyPrefix=a:&password=p@ss", { keyPrefix: "a:", password: "p@ss" }],
    ["redis://u:p@s:s@my_host:1\n", { username: "u", password: "p@s:s", host: "my_host", port: 1 }],
    ["redis://u@h", { username: "u", password: "p" }, { password: "p" }],
    ["redis://u@h", { username: "u", password: "" }],
    ["redis://:p@h", { username: "u", password: "p" }, { username: "u" }],
    ["unix:///run/redis@1/r.sock?db=2", { path: "/run/redis@1/r.sock", db: 2 }],
    ["unix://u:p@/r.sock", { path: "/r.sock", username: "u", password: "p" }],
    ["rediss+sentinel://a,[::1]:1/main/3?sentinelPassword=a+b", {
      sentinels: [{ host: "a", port: 26_379 }, { host: "::1", port: 1 }],
      ...{ name: "main", db: 3, sentinelPassword: "a+b", tls: {}, sentinelTLS: {} }
    }]
  ])("%j gives the options %j", (url, wanted, own = {}) => assert.deepInclude(destinationOf(url, own).options, wanted))

  it("of a cluster gives its nodes, and the options of each", () => {
    const { nodes, options } = destinationOf("valkey+cluster://:p@a,b:1?keepAlive=5", {})
    assert.deepStrictEqual(nodes, [{ host: "a", port: 6379 }, { host: "b", port: 1 }])
    assert.deepInclude(options, { password: "p", keepAlive: 5 })
  })

  it.each([
    ["redis://h?db=one", "database that is not a number"],
    ["redis://h?port=one", "port that is not a number"],
    ["redis://u:1?a=b@h", "Percent-encode"],
    ["unix://run/r.sock", "absolute path"]
  ])("%s is refused with the words %s", (url, words) => assert.throws(() => destinationOf(url, {}), TypeError, words))

  it("with any password that is not encoded either keeps the password whole, or is refused without quoting it", async () => {
    const piece = FastCheck.constantFrom(secret, "1", ..."@#/?:&=,%[] \\")
    const password = FastCheck.array(piece, { minLength: 1, maxLength: 6 }).map((pieces) => pieces.join(""))
    const form = FastCheck.constantFrom(
      "redis://*@h:1",
      "redis+cluster://*@h,i",
      "redis+sentinel://*@h/n",
      "unix://*@/s"
    )
    const isKept = (form: string, password: string): void => {
      let found
      try {
        found = destinationOf(form.replace("*", `u:${password}`), {})
      } catch (error) {
        assert.instanceOf(error, TypeError)
        return assert.notInclude(String(error), secret)
      }
      assert.strictEqual(found.options.password, decodeURIComponent(password))
    }
    await FastCheck.assert(FastCheck.property(form, password, isKept), { seed: 1, numRuns: 5_000 })
  })
})

it.effect("A password in the wrong place is a TypeError that names the option and quotes nothing", () =>
  Effect.gen(function*() {
    const url = `redis://u:${secret}@127.0.0.1`
    const sentinels = [{ host: "127.0.0.1" }]
    const cases: ReadonlyArray<readonly [string, Layer.Layer<RedisLayer.Redis, unknown>]> = [
      ["url", RedisLayer.layer({ url: `redis://u:Pa@${secret}#1@127.0.0.1` })],
      ["url", RedisLayer.layer({ url: `redis://127.0.0.1?password=a&${secret}` })],
      ["url", RedisLayer.layer({ url: `redis://127.0.0.1,password=${secret}` })],
      ["host", RedisLayer.layer({ host: url })],
      ["host", RedisLayer.layer({ host: `${secret}@127.0.0.1` })],
      ["path", RedisLayer.layer({ path: url })],
      ["port", RedisLayer.layer({ port: url as never })],
      ["db", RedisLayer.layer({ db: url as never })],
      ["nodes", RedisLayer.layerCluster({ nodes: [{ host: url }] })],
      ["nodes", RedisLayer.layerCluster({ nodes: [url as never] })],
      ["sentinels", RedisLayer.layerSentinel({ name: "n", sentinels: [{ host: url }] })],
      ["sentinels", RedisLayer.layerSentinel({ name: "n", sentinels: [url as never] })],
      ["name", RedisLayer.layerSentinel({ name: url, sentinels })],
      ["host", RedisLayer.layerClient(new Redis({ host: url, lazyConnect: true }))]
    ]
    for (const [option, layer] of cases) {
      assert.include(yield* mistakeOf(layer), `\`${option}\``)
      assert.include(yield* mistakeOf(Dlock.layerQuorum([layer, layer, layer])), `\`${option}\``)
    }
  }))

it.effect("`layerCluster` refuses a database other than 0", () =>
  Effect.gen(function*() {
    const options = { nodes: [{ host: "127.0.0.1", port: 1 }], db: 3 }
    assert.include(yield* mistakeOf(RedisLayer.layerCluster(options)), "`db` must be 0 or left out for a cluster")
  }))

describe("`layerClient`", () => {
  const nothing = () => {}

  it.effect("names the right layer for what is not a client of ioredis", () =>
    Effect.gen(function*() {
      const cases: ReadonlyArray<readonly [unknown, string]> = [
        [{ evalSha: nothing, on: nothing, options: {} }, "RedisLayer.layerNodeRedis"],
        [{ evalSha: nothing, masters: [] }, "RedisLayer.layerCluster"],
        [{ send: nothing, eval: nothing, subscribe: nothing }, "RedisLayer.layerEffectRedis"],
        [Effect.void, "RedisLayer.layerEffectRedis"],
        [`redis://:${secret}@127.0.0.1`, "RedisLayer.layer({ url })"],
        [undefined, "RedisLayer.layer({ url })"],
        [Promise.resolve(), "Await it"]
      ]
      for (const [given, words] of cases) {
        assert.include(yield* mistakeOf(RedisLayer.layerClient(given as never)), words)
        assert.include(yield* mistakeOf(PubSubLayer.layerClient(given as never)), words)
      }
    }))

  it.effect("accepts both majors of ioredis, and a cluster for commands only", () =>
    Effect.gen(function*() {
      const lazy = { lazyConnect: true }
      for (const client of [new Redis(lazy), new Redis5(lazy) as unknown as Redis]) {
        yield* Layer.build(Layer.merge(RedisLayer.layerClient(client), PubSubLayer.layerClient(client)))
      }
      const cluster = new Cluster([], lazy)
      yield* Layer.build(RedisLayer.layerClient(cluster))
      assert.include(yield* mistakeOf(PubSubLayer.layerClient(cluster as never)), "`PubSubLayer.layer`")
    }))
})
