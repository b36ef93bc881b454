/**
 * An in-memory Redis that runs the shipped scripts in a real Lua 5.1, on an injected clock. Each call runs atomically
 * at a single instant. As in Redis, a script that is refused halfway keeps its earlier writes.
 *
 * It supports the commands in commands.ts. redis.test.ts compares it with a real server.
 */
import { createHash } from "node:crypto"
import type { Command, Context } from "./commands.js"
import { commands } from "./commands.js"
import { Database, Refusal } from "./database.js"
import type { Call, Reply } from "./interpreter.js"
import { interpreter } from "./interpreter.js"

export interface RedisOptions {
  /** The server's clock. */
  readonly micros: () => number
  /** If false, keys never expire. */
  readonly keysExpire?: boolean
  /** The reply to INFO, whichever section is asked for. */
  readonly info?: () => string
  /** The reply to CLUSTER MYID. Without one, the server is not in a cluster. */
  readonly node?: () => string | undefined
  readonly receivers?: (channel: string) => number
  readonly publish?: (channel: string, message: string) => number
  readonly onChange?: (key: string) => void
  /** Called for each command that is refused by the guard or for lack of memory. */
  readonly onRefused?: (name: string) => void
}

/** Returns the Redis error message if the command should be refused. */
export type Guard = (name: string, command: Command, args: ReadonlyArray<string>) => string | undefined

const shaOf = (lua: string): string => createHash("sha1").update(lua).digest("hex")

export class Redis {
  readonly database: Database
  private readonly scripts = new Map<string, string>()
  private readonly shas = new Map<string, string>()
  /** Called before each command, including those inside a script. */
  guard: Guard = () => undefined
  /** Memory is full: commands that add data are refused, except in a script that has already written. */
  isFull = false

  constructor(readonly options: RedisOptions) {
    const millis = () => Math.floor(options.micros() / 1000)
    this.database = new Database(millis, options.keysExpire ?? true, options.onChange)
  }

  private context(): Context {
    const { options } = this
    return {
      database: this.database,
      micros: options.micros(),
      info: options.info ?? (() => ""),
      node: options.node ?? (() => undefined),
      receivers: options.receivers ?? (() => 0),
      publish: options.publish ?? (() => 0)
    }
  }

  /** Executes one command from a client. */
  call(...[name = "", ...args]: ReadonlyArray<string>): Reply {
    switch (name.toUpperCase()) {
      case "EVAL":
        return this.eval(args)
      case "EVALSHA": {
        const lua = this.scripts.get(args[0]!)
        return lua === undefined
          ? { err: "NOSCRIPT No matching script. Please use EVAL." }
          : this.eval([lua, ...args.slice(1)])
      }
      case "SCRIPT":
        return this.script(args)
      case "FLUSHALL":
        this.database.clear()
        return { ok: "OK" }
      default:
        return this.run(this.context(), [name, ...args], { hasWritten: false }, "")
    }
  }

  private script([what = "", lua = ""]: ReadonlyArray<string>): Reply {
    if (what.toUpperCase() === "FLUSH") {
      this.scripts.clear()
      return { ok: "OK" }
    }
    return this.load(lua)
  }

  private load(lua: string): string {
    const sha = this.shas.get(lua) ?? shaOf(lua)
    this.shas.set(lua, sha)
    this.scripts.set(sha, lua)
    return sha
  }

  private eval([lua = "", count = "0", ...rest]: ReadonlyArray<string>): Reply {
    const sha = this.load(lua)
    const keys = Number(count)
    const context = this.context()
    const state = { hasWritten: false }
    // Redis would accept such a write, and its replicas would silently differ from then on.
    const call: Call = (args, isReplicated) =>
      !isReplicated && commands[args[0]!.toUpperCase()]?.writes
        ? { err: "ERR Script attempted to write without replication" }
        : this.run(context, args, state, " from script")
    return interpreter.run(lua, rest.slice(0, keys), rest.slice(keys), call, `script: ${sha}, on @user_script:1.`)
  }

  private run(
    context: Context,
    args: ReadonlyArray<string>,
    state: { hasWritten: boolean },
    caller: "" | " from script"
  ): Reply {
    const name = args[0]!.toUpperCase()
    const command = commands[name]
    if (command === undefined) return { err: `ERR Unknown Redis command called${caller}` }
    const isWrong = command.arity < 0 ? args.length < -command.arity : args.length !== command.arity
    if (isWrong) return { err: `ERR Wrong number of args calling Redis command${caller}` }
    const refused = this.guard(name, command, args) ??
      (this.isFull && command.grows && !state.hasWritten ? outOfMemory : undefined)
    if (refused !== undefined) {
      this.options.onRefused?.(name)
      return { err: refused }
    }
    state.hasWritten ||= command.writes
    try {
      return command.run(context, args)
    } catch (error) {
      if (error instanceof Refusal) return { err: error.message }
      throw error
    }
  }
}

/** Whether the text is ASCII and needs no conversion. Nearly all data is. */
const isPlain = (text: string): boolean => !/[^\x00-\x7f]/.test(text)

/** Encodes a text as UTF-8, with one character per byte. */
export const toBytes = (text: string): string => isPlain(text) ? text : Buffer.from(text).toString("latin1")

/** Decodes UTF-8 bytes, as a client does. */
export const toText = (bytes: string): string => isPlain(bytes) ? bytes : Buffer.from(bytes, "latin1").toString()

const outOfMemory = "OOM command not allowed when used memory > 'maxmemory'."
