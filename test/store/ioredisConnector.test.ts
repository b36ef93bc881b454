/**
 * The sockets that the library opens for ioredis must behave like those that ioredis opens. `servers/access.test.ts`
 * uses them with TLS.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Ioredis from "ioredis"
import { once } from "node:events"
import * as fs from "node:fs"
import net from "node:net"
import * as os from "node:os"
import * as path from "node:path"
import { onTestFinished, vi } from "vitest"
import type { ClientOptions } from "../../src/internal/redis/driver/clients.js"
import { openAt } from "../../src/internal/redis/driver/ioredis.js"
import { connectorFor } from "../../src/internal/redis/driver/ioredisConnector.js"

/** A server that sends each client what it gets, and counts its clients. */
const echo = async (where: net.ListenOptions = { host: "127.0.0.1", port: 0 }) => {
  const sockets: Array<net.Socket> = []
  const server = net.createServer((socket) => sockets.push(socket.on("error", () => {}).pipe(socket))).listen(where)
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  await once(server, "listening")
  const address = server.address()
  const options: ClientOptions = typeof address === "string"
    ? { path: address }
    : { host: "127.0.0.1", port: address?.port ?? 0 }
  return { sockets, options }
}

const connectorTo = (options: ClientOptions) => {
  const { Connector = assert.fail("The options are usual ones") } = connectorFor(Ioredis, {})
  const connector = new Connector(options)
  return { connector, connect: () => connector.connect(() => {}) }
}

/** Sends the bytes, and keeps all parts of the answer until the last one has arrived. */
const echoed = async (socket: net.Socket, bytes: Buffer): Promise<Buffer> => {
  const parts: Array<Buffer> = []
  socket.on("data", (part: Buffer) => parts.push(part)).end(bytes)
  await once(socket, "close")
  return Buffer.concat(parts)
}

it("The parts of a long reply do not overwrite each other", async () => {
  const socket = await connectorTo((await echo()).options).connect()
  const bytes = Buffer.from(Uint32Array.from({ length: 200_000 }, (_, i) => i).buffer)
  assert.isTrue((await echoed(socket, bytes)).equals(bytes))
})

it("A reply comes from the buffer that the runtime has filled, which on Bun is not the given one", async () => {
  const connect = vi.spyOn(net, "connect")
  onTestFinished(() => connect.mockRestore())
  const socket = await connectorTo((await echo()).options).connect()
  const parts: Array<string> = []
  socket.on("data", (part) => parts.push(String(part)))
  // SAFETY: the connector passes options.
  const [{ onread }] = connect.mock.calls[0] as unknown as [net.NetConnectOpts]
  onread?.callback(2, Buffer.from("abc"))
  socket.destroy()
  assert.deepStrictEqual(parts, ["ab"])
})

it("A path leads to a Unix socket, although ioredis adds its default port", async () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "dlock-"))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  const { options } = await echo({ path: path.join(folder, "socket") })
  const socket = await connectorTo({ host: "127.0.0.1", port: 0, ...options }).connect()
  assert.strictEqual(String(await echoed(socket, Buffer.from("hello"))), "hello")
})

it("Each attempt goes to the address that the client has then", async () => {
  const [first, second] = [await echo(), await echo()]
  const options = { ...first.options }
  const { connect } = connectorTo(options)
  await echoed(await connect(), Buffer.from("1"))
  Object.assign(options, second.options)
  await echoed(await connect(), Buffer.from("2"))
  assert.deepStrictEqual([first.sockets.length, second.sockets.length], [1, 1])
})

it("A client that is closed at once opens no socket", async () => {
  const { connect, connector } = connectorTo((await echo()).options)
  const opened = vi.spyOn(net, "connect")
  onTestFinished(() => opened.mockRestore())
  const connected = connect()
  connector.disconnect()
  assert.strictEqual(await connected.catch(({ message }: Error) => message), "Connection is closed.")
  assert.isEmpty(opened.mock.calls)
})

it("ioredis learns of an error that came before it listened", async () => {
  const { connect, connector } = connectorTo({ path: path.join(os.tmpdir(), "dlock-no-such-socket") })
  const socket = await connect()
  await new Promise((resolve) => socket.once("close", resolve))
  assert.include(connector.firstError?.message, "ENOENT")
})

it.each([
  { sentinels: [{ host: "127.0.0.1" }] },
  { maintNotifications: "enabled" },
  { Connector: undefined }
])(
  "ioredis uses its own connector with %j",
  (options) => assert.isEmpty(connectorFor(Ioredis, options as ClientOptions))
)

it.live("The library's second connection has the connector, and a program's duplicate does not", () =>
  Effect.scoped(Effect.gen(function*() {
    const { client, openAnother } = yield* openAt(undefined, (yield* Effect.promise(() => echo())).options)
    const second = yield* openAnother?.("messages") ?? assert.fail("The connection is one of ioredis")
    assert.isDefined(client.options.Connector)
    assert.strictEqual((second.client as Ioredis.Redis).options.Connector, client.options.Connector)
    assert.isUndefined(client.duplicate({ lazyConnect: true }).options.Connector)
  })))
