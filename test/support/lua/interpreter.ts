/**
 * Lua 5.1 in WebAssembly, set up as Redis embeds it. Numbers are doubles. A script can use KEYS, ARGV and `redis.call`,
 * but has no files or clocks and cannot create globals. One interpreter serves the whole process.
 */
import { LuaApi } from "wasmoon-lua5.1"

/** The reply of a command or script. Strings hold one byte per character. `null` is the nil reply. */
export type Reply = string | number | null | { readonly ok: string } | { readonly err: string } | ReadonlyArray<Reply>

/** `isReplicated` is false while the script has limited replication with `redis.set_repl`. */
export type Call = (args: ReadonlyArray<string>, isReplicated: boolean) => Reply

/** The functions of the C API that are used here. */
interface Api {
  readonly HEAPU8: Uint8Array
  readonly addFunction: (run: (state: number) => number, signature: string) => number
  readonly _malloc: (size: number) => number
  readonly _free: (at: number) => void
  readonly _luaL_loadbuffer: (state: number, at: number, size: number, name: number) => number
  readonly _luaL_newstate: () => number
  readonly _luaL_ref: (state: number, table: number) => number
  readonly _luaopen_base: (state: number) => number
  readonly _luaopen_math: (state: number) => number
  readonly _luaopen_string: (state: number) => number
  readonly _luaopen_table: (state: number) => number
  readonly _lua_call: (state: number, args: number, results: number) => void
  readonly _lua_createtable: (state: number, items: number, fields: number) => void
  readonly _lua_error: (state: number) => number
  readonly _lua_getfield: (state: number, at: number, name: number) => void
  readonly _lua_gettop: (state: number) => number
  readonly _lua_objlen: (state: number, at: number) => number
  readonly _lua_pcall: (state: number, args: number, results: number, handler: number) => number
  readonly _lua_pushboolean: (state: number, value: number) => void
  readonly _lua_pushcclosure: (state: number, run: number, values: number) => void
  readonly _lua_pushlstring: (state: number, at: number, size: number) => void
  readonly _lua_pushnumber: (state: number, value: number) => void
  readonly _lua_rawgeti: (state: number, at: number, index: number) => void
  readonly _lua_rawseti: (state: number, at: number, index: number) => void
  readonly _lua_setfield: (state: number, at: number, name: number) => void
  readonly _lua_settop: (state: number, top: number) => void
  readonly _lua_toboolean: (state: number, at: number) => number
  readonly _lua_tolstring: (state: number, at: number, size: number) => number
  readonly _lua_tonumber: (state: number, at: number) => number
  readonly _lua_type: (state: number, at: number) => number
}

const type = { boolean: 1, number: 3, string: 4, table: 5 }
const globals = -10_002
const registry = -10_000
const replicateAll = "3"

/** The size of the reusable string buffer. Longer scripts and payloads get their own allocation. */
const smallBytes = 65_536

/** Reproduces the parts of the Redis sandbox that a script can observe. */
const sandbox = `
local forbidden = { "dofile", "loadfile", "load", "loadstring", "print", "newproxy", "getfenv", "setfenv", "module", "require" }
for _, name in ipairs(forbidden) do _G[name] = nil end
redis = { call = call, pcall = pcallRedis, set_repl = setRepl, REPL_NONE = 0, REPL_ALL = ${replicateAll} }
call, pcallRedis, setRepl = nil, nil, nil
KEYS, ARGV = {}, {}

-- As Redis has it, where an empty list is an object. There a number loses what it has beyond 14 digits (R1).
local escapes = { ['"'] = '\\\\"', ["\\\\"] = "\\\\\\\\" }
local function encode(value)
  if type(value) == "number" then
    if math.abs(value) >= 1e14 then error("cjson loses digits of a number in a reply") end
    return string.format("%.14g", value)
  end
  if type(value) == "string" then
    return '"' .. string.gsub(value, '[%c"\\\\]', function(one)
      return escapes[one] or string.format("\\\\u%04x", string.byte(one))
    end) .. '"'
  end
  if type(value) ~= "table" then error("no such value is in a reply: " .. tostring(value)) end
  if next(value) == nil then return "{}" end
  local items = {}
  for i, item in ipairs(value) do items[i] = encode(item) end
  return "[" .. table.concat(items, ",") .. "]"
end
cjson = { encode = encode, decode = decode }
decode = nil

-- The error of a command is a table; whoever catches it has its words.
local try = pcall
local function caught(ok, result, ...)
  if not ok and type(result) == "table" and type(result.err) == "string" then return false, result.err end
  return ok, result, ...
end
function pcall(...) return caught(try(...)) end

setmetatable(_G, {
  __newindex = function(_, name) error("Script attempted to create global variable '" .. tostring(name) .. "'", 2) end,
  __index = function(_, name) error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2) end
})`

/** Formats a number like C's "%.17g", as Redis does when a script passes a number as an argument. */
export const toArgument = (value: number): string => {
  if (Number.isInteger(value) && Math.abs(value) < 1e17) return Object.is(value, -0) ? "-0" : String(value)
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "nan" : value > 0 ? "inf" : "-inf"
  const [digits = "", exponent = "0"] = value.toExponential(16).split("e")
  const power = Number(exponent)
  const short = (text: string) => text.includes(".") ? text.replace(/\.?0+$/, "") : text
  if (power >= -4 && power < 17) return short(value.toFixed(Math.max(0, 16 - power)))
  return `${short(digits)}e${power < 0 ? "-" : "+"}${String(Math.abs(power)).padStart(2, "0")}`
}

class Interpreter {
  private readonly state: number
  private readonly names = new Map<string, number>()
  private readonly scripts = new Map<string, number>()
  private readonly small: number
  private readonly size: number
  private bytes: Buffer = Buffer.alloc(0)
  private onCall: Call = () => null
  private isReplicated = true

  constructor(readonly api: Api) {
    this.small = api._malloc(smallBytes)
    this.size = api._malloc(4)
    const state = api._luaL_newstate()
    this.state = state
    for (const open of [api._luaopen_base, api._luaopen_table, api._luaopen_string, api._luaopen_math]) {
      api._lua_pushcclosure(state, api.addFunction(open, "ii"), 0)
      api._lua_call(state, 0, 0)
    }
    const call = (args: ReadonlyArray<string>) => this.onCall(args, this.isReplicated)
    this.define("call", call, (reply) => isError(reply) ? api._lua_error(state) : 1)
    this.define("pcallRedis", call, () => 1)
    this.define("setRepl", ([targets]) => {
      this.isReplicated = targets === replicateAll
      return null
    }, () => 0)
    this.define("decode", ([text = ""]) => JSON.parse(text), () => 1)
    this.load(sandbox)
    api._lua_call(state, 0, 0)
  }

  /** Defines a Lua function that passes its arguments to `answer` and pushes the reply onto the stack. */
  private define(name: string, answer: (args: ReadonlyArray<string>) => Reply, end: (reply: Reply) => number): void {
    const run = (state: number): number => {
      const args: Array<string> = []
      const count = this.api._lua_gettop(state)
      for (let at = 1; at <= count; at++) {
        const kind = this.api._lua_type(state, at)
        if (kind === type.string) args.push(this.text(at))
        else if (kind === type.number) args.push(toArgument(this.api._lua_tonumber(state, at)))
        else return this.reply({ err: "ERR Lua redis lib command arguments must be strings or integers" }, end)
      }
      return this.reply(answer(args), end)
    }
    this.api._lua_pushcclosure(this.state, this.api.addFunction(run, "ii"), 0)
    this.api._lua_setfield(this.state, globals, this.name(name))
  }

  private reply(reply: Reply, end: (reply: Reply) => number): number {
    this.push(reply)
    return end(reply)
  }

  /** Runs a script. A raised error becomes an error reply that ends with `raisedIn`. */
  run(
    lua: string,
    keys: ReadonlyArray<string>,
    args: ReadonlyArray<string>,
    call: Call,
    raisedIn: string
  ): Reply {
    const { api, state } = this
    const before = this.onCall
    this.onCall = call
    this.isReplicated = true
    try {
      this.pushScript(lua)
      for (const [name, values] of [["KEYS", keys], ["ARGV", args]] as const) {
        this.push(values)
        api._lua_setfield(state, globals, this.name(name))
      }
      const failed = api._lua_pcall(state, 0, 1, 0) !== 0
      const reply = this.read(-1)
      return failed ? { err: `${isError(reply) ? reply.err : `ERR ${String(reply)}`} ${raisedIn}` } : reply
    } finally {
      this.onCall = before
      api._lua_settop(state, 0)
    }
  }

  private pushScript(lua: string): void {
    const known = this.scripts.get(lua)
    if (known !== undefined) return this.api._lua_rawgeti(this.state, registry, known)
    this.load(lua)
    const reference = this.api._luaL_ref(this.state, registry)
    this.scripts.set(lua, reference)
    this.api._lua_rawgeti(this.state, registry, reference)
  }

  private load(lua: string): void {
    const at = this.write(lua)
    const failed = this.api._luaL_loadbuffer(this.state, at, lua.length, this.name("@user_script"))
    this.release(at)
    if (failed !== 0) throw new Error(`Error compiling script: ${this.text(-1)}`)
  }

  /** Interns a C string. It is never freed. */
  private name(text: string): number {
    const known = this.names.get(text)
    if (known !== undefined) return known
    const at = this.api._malloc(text.length + 1)
    this.heap().latin1Write(text, at)
    this.api.HEAPU8[at + text.length] = 0
    this.names.set(text, at)
    return at
  }

  /** The memory of the interpreter moves when it grows. */
  private heap(): Buffer & {
    latin1Write(text: string, at: number): void
    latin1Slice(from: number, to: number): string
  } {
    const { buffer } = this.api.HEAPU8
    if (this.bytes.buffer !== buffer) this.bytes = Buffer.from(buffer)
    // SAFETY: every Node Buffer has both methods, although the types omit them. They are twice as fast as `write`.
    return this.bytes as any
  }

  private write(text: string): number {
    const at = text.length <= smallBytes ? this.small : this.api._malloc(text.length)
    this.heap().latin1Write(text, at)
    return at
  }

  private release(at: number): void {
    if (at !== this.small) this.api._free(at)
  }

  private text(index: number): string {
    const at = this.api._lua_tolstring(this.state, index, this.size)
    const heap = this.heap()
    return heap.latin1Slice(at, at + heap.readUInt32LE(this.size))
  }

  /** Booleans occur only in decoded JSON. */
  private push(reply: Reply | boolean): void {
    const { api, state } = this
    if (typeof reply === "string") {
      const at = this.write(reply)
      api._lua_pushlstring(state, at, reply.length)
      this.release(at)
    } else if (typeof reply === "number") {
      api._lua_pushnumber(state, reply)
    } else if (reply === null || typeof reply === "boolean") {
      api._lua_pushboolean(state, reply === true ? 1 : 0)
    } else if ("ok" in reply || "err" in reply) {
      const [name, value] = "ok" in reply ? ["ok", reply.ok] : ["err", reply.err]
      api._lua_createtable(state, 0, 1)
      this.push(value)
      api._lua_setfield(state, -2, this.name(name))
    } else {
      api._lua_createtable(state, reply.length, 0)
      for (const [i, item] of reply.entries()) {
        this.push(item)
        api._lua_rawseti(state, -2, i + 1)
      }
    }
  }

  /** Converts a Lua value to a reply as Redis does: numbers are truncated, and an array ends at the first nil. */
  private read(index: number): Reply {
    const { api, state } = this
    switch (api._lua_type(state, index)) {
      case type.string:
        return this.text(index)
      case type.number:
        return Math.trunc(api._lua_tonumber(state, index))
      case type.boolean:
        return api._lua_toboolean(state, index) ? 1 : null
      case type.table:
        return this.readField(index, "err") ?? this.readField(index, "ok") ?? this.readItems(index)
      default:
        return null
    }
  }

  private readField(index: number, name: "err" | "ok"): Reply | undefined {
    this.api._lua_getfield(this.state, index, this.name(name))
    const found = this.api._lua_type(this.state, -1) === type.string ? this.text(-1) : undefined
    this.api._lua_settop(this.state, -2)
    return found === undefined ? undefined : name === "err" ? { err: found } : { ok: found }
  }

  private readItems(index: number): Reply {
    const { api, state } = this
    const items: Array<Reply> = []
    for (let i = 1;; i++) {
      api._lua_rawgeti(state, index, i)
      const isEnd = api._lua_type(state, -1) <= 0
      if (!isEnd) items.push(this.read(-1))
      api._lua_settop(state, -2)
      if (isEnd) return items
    }
  }
}

export const isError = (reply: Reply): reply is { readonly err: string } =>
  typeof reply === "object" && reply !== null && "err" in reply

// SAFETY: the module has these functions. The package refers to a declaration file that it does not ship.
export const interpreter = new Interpreter((await LuaApi.initialize()).module as unknown as Api)
