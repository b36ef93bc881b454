/** Builds the service of one application process. Does not import vitest, because workers use it too. */
import * as TestEdition from "#test-edition"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { Cluster, Redis as Client } from "ioredis"
import { Dlock, PubSubLayer, RedisLayer } from "../../src/index.js"
import * as Separate from "./process.js"
import { waitFor } from "./until.js"

/** How long a crashed holder blocks others in these tests, unless a test overrides it. */
export const ttl = 1_500
export const commandTimeout = 800

export interface ServiceOptions extends Dlock.Options {
  /** The url for the subscriber, if it differs from the url for commands. */
  readonly messagesUrl?: string | undefined
  /** Finds the server through sentinels or a cluster, instead of the url. */
  readonly sentinel?: RedisLayer.SentinelOptions | undefined
  readonly cluster?: RedisLayer.ClusterOptions | undefined
  /** The urls of all members of a quorum. */
  readonly quorum?: ReadonlyArray<string> | undefined
  /** Connects to the cluster or the sentinels with the caller's own client, instead of the library's connections. */
  readonly isLent?: boolean | undefined
}

/** One process of an application, as far as this library is concerned. */
export interface Service {
  readonly dlock: Dlock.Service
  readonly commands: Client
  readonly messages: Client
  /** Closes the layer before the test's scope does. */
  readonly close: Effect.Effect<void>
}

/** `CLIENT` names another client than ioredis: see test/system/clients. */
const { CLIENT } = process.env
const connect = CLIENT === undefined
  ? RedisLayer.layer
  : (await import("../system/clients/clients.js")).clients[CLIENT]!

/** Uses a client that the application owns. */
const layerLent = (create: () => Client | Cluster) =>
  Layer.unwrap(Effect.map(
    Effect.acquireRelease(
      Effect.sync(create),
      (client) => Effect.sync(() => client.disconnect())
    ),
    RedisLayer.layerClient
  ))

/**
 * Has none of the options that help ioredis to notice a failover, because the library must not depend on them. Without
 * `sentinelCommandTimeout` it would wait forever for a silent sentinel, and keep the process alive after `disconnect`.
 */
const sentinelClient = (
  { name, natMap = {}, password = "", sentinels, username = "" }: RedisLayer.SentinelOptions
): Client =>
  new Client({
    name,
    natMap,
    username,
    password: String(password),
    sentinels: [...sentinels],
    sentinelCommandTimeout: 1_000
  }).on("error", () => {})

/** A layer of the two connections, which may go to different places. */
export const layerAt = (
  url: string,
  { cluster, isLent = false, messagesUrl = url, quorum, sentinel, ...options }: ServiceOptions = {}
) =>
  (quorum
    ? Dlock.layerQuorum(quorum.map((url) => RedisLayer.layer({ url })), { ttl, commandTimeout, ...options })
    : Separate.layer({ ttl, commandTimeout, ...options })).pipe(
      Layer.provideMerge(
        messagesUrl === url
          ? PubSubLayer.layer
          : Layer.provide(PubSubLayer.layer, connect({ url: messagesUrl, lazyConnect: true }))
      ),
      Layer.provideMerge(
        cluster
          ? isLent ? layerLent(() => new Cluster([...cluster.nodes])) : RedisLayer.layerCluster(cluster)
          : sentinel
          ? isLent ? layerLent(() => sentinelClient(sentinel)) : RedisLayer.layerSentinel(sentinel)
          : connect({ url })
      )
    )

const build = (
  layer: Layer.Layer<Dlock.Dlock | RedisLayer.Redis | PubSubLayer.PubSub, unknown>
): Effect.Effect<Service, never, Scope.Scope> =>
  Effect.gen(function*() {
    const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
    const context = yield* Effect.orDie(Layer.buildWithScope(layer, scope))
    return {
      dlock: Context.get(context, Dlock.Dlock),
      commands: Context.get(context, RedisLayer.Redis).client,
      messages: Context.get(context, PubSubLayer.PubSub).client,
      close: Scope.close(scope, Exit.void)
    }
  })

/** A service that logs nothing, and may still be connecting. */
export const serveCold = (url: string, options?: ServiceOptions): Effect.Effect<Service, never, Scope.Scope> =>
  TestEdition.silent(build(layerAt(url, options)))

/** A service that logs nothing, and is connected. */
export const serve = (url: string, options?: ServiceOptions): Effect.Effect<Service, never, Scope.Scope> =>
  Effect.tap(
    serveCold(url, options),
    ({ commands, dlock, messages }) => Effect.andThen(untilConnected(commands, messages), untilAnswered(dlock))
  )

/** The library has a handshake of its own, which must not count towards the short time limit of a test's first call. */
const untilAnswered = (dlock: Dlock.Service): Effect.Effect<unknown> =>
  Effect.exit(Effect.retry(dlock.health, { while: ({ reason }) => reason === "Timeout", times: 10 }))

export const untilConnected = (...clients: ReadonlyArray<Client>): Effect.Effect<unknown> =>
  Effect.promise(() => waitFor(() => clients.every(({ status }) => status === "ready")))

/** A service on clients of the test's own. */
export const serveClients = (commands: Client, messages: Client, options?: Dlock.Options) =>
  TestEdition.silent(build(
    Separate.layer({ ttl, commandTimeout, ...options }).pipe(
      Layer.provideMerge(PubSubLayer.layerClient(messages)),
      Layer.provideMerge(RedisLayer.layerClient(commands))
    )
  ))

/** One log line, with its cause and annotations. */
export interface Logged {
  readonly level: string
  readonly text: string
}

/** A service whose log is kept. */
export const serveLogged = (url: string, options?: ServiceOptions) =>
  Effect.gen(function*() {
    const lines: Array<Logged> = []
    const keep = ({ annotations, cause, level, message }: TestEdition.Logged) => {
      const said = [message, cause, annotations].flat().map((part) =>
        typeof part === "string" ? part : JSON.stringify(part)
      )
      lines.push({ level, text: said.join(" ") })
    }
    const service = yield* build(layerAt(url, options)).pipe(TestEdition.loggedTo(keep))
    return { ...service, lines }
  })

/** Returns "success", the tag of the exit's error, or the printed cause if there is no typed error. */
export const tagOf = (exit: Exit.Exit<unknown, { readonly _tag: string }>): string =>
  Exit.match(exit, {
    onSuccess: () => "success",
    onFailure: (cause) =>
      Option.match(Cause.findErrorOption(cause), { onNone: () => Cause.pretty(cause), onSome: ({ _tag }) => _tag })
  })
