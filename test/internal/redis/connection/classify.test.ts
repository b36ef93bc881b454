/**
 * What an error reply of Redis means to the caller. The messages are those of Redis 7.0, and of 6.2 where they differ.
 */
import { assert, describe, it } from "@effect/vitest"
import * as fs from "node:fs"
import { inspect } from "node:util"
import { classify, isRetryableInCluster, needsOneSlot } from "../../../../src/internal/redis/connection/classify.js"
import { explain } from "../../../../src/internal/redis/connection/errorText.js"
import * as Generated from "../../../../src/internal/redis/lua/generated.js"
import { inboxOf } from "../../../../src/internal/redis/redisStore.js"
import { makeSecret } from "../../../../src/internal/util/tokens.js"
import { luaFileNamed } from "../../../support/luaFiles.js"
import { scriptsOf } from "../../../support/scripts.js"

const refusal = (words: string) => {
  const { outcome, reason } = classify(Object.assign(new Error(words), { name: "ReplyError" }))
  return { reason, outcome }
}

/** The error of a script in the formats of Redis 7 and of 6.2. */
const inScript = (words: string) => [
  `${words} script: f79e1836a657c40f51b57e85d7f2c096d8904fba, on @user_script:1.`,
  `ERR Error running script (call to f_f79e1836a657c40f51b57e85d7f2c096d8904fba): @user_script:7: ` +
  `@user_script: 7: -${words}`,
  `@user_script: 7: -${words}`
]

const refusesWrites = [
  "OOM command not allowed when used memory > 'maxmemory'.",
  "READONLY You can't write against a read only replica.",
  "NOREPLICAS Not enough good replicas to write.",
  "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk."
]

describe("a refusal by Redis", () => {
  it("A temporary refusal is RefusedForNow, and has changed nothing", () => {
    for (
      const words of [
        ...refusesWrites,
        ...refusesWrites.flatMap(inScript),
        "LOADING Redis is loading the dataset in memory",
        "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
        "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
        "TRYAGAIN Multiple keys request during rehashing of slot",
        "CLUSTERDOWN The cluster is down",
        "UNBLOCKED client unblocked via CLIENT UNBLOCK",
        "ERR max number of clients reached",
        // Redis only kills a script that has not written yet.
        "ERR Script killed by user with SCRIPT KILL... script: 0642303b64897d34, on @user_script:1.",
        "ERR Error running script (call to f_0642303b64897d34): @user_script:1: Script killed by user with SCRIPT KILL..."
      ]
    ) assert.deepStrictEqual(refusal(words), { reason: "RefusedForNow", outcome: "NotApplied" }, words)
  })

  it("A refusal because of a permission, a password or a type is Refused, and has changed nothing", () => {
    for (
      const words of [
        "NOPERM this user has no permissions to run the 'evalsha' command",
        "NOPERM this user has no permissions to access one of the keys used as arguments",
        "NOAUTH Authentication required.",
        "WRONGPASS invalid username-password pair or user is disabled.",
        "WRONGTYPE Operation against a key holding the wrong kind of value",
        ...inScript("WRONGTYPE Operation against a key holding the wrong kind of value"),
        "ERR WRONGTYPE the key of the fencing token holds something else script: 0f4920, on @user_script:1.",
        "ERR unknown command 'evalsha', with args beginning with: 'OOM', 'LOADING'",
        "SOMETHING new"
      ]
    ) assert.deepStrictEqual(refusal(words), { reason: "Refused", outcome: "NotApplied" }, words)
  })

  it("A script that a moving slot has stopped is repeated, and a key cannot imitate that", () => {
    const isRepeated = (words: string) =>
      isRetryableInCluster(classify(Object.assign(new Error(words), { name: "ReplyError" }), Generated.run.locate))
    const attempt = "attempted to access a non local key in a cluster node"
    const wordings = [
      `ERR Script ${attempt}`,
      `Lua script ${attempt}`,
      "ERR Attempted to access a non local key in a cluster node",
      "ERR Unable to execute command 'exists' in script because undeclared keys were accessed during rehashing of the slot"
    ]
    for (const words of wordings.flatMap(inScript)) {
      assert.isTrue(isRepeated(words), words)
    }
    assert.isFalse(isRepeated(`NOPERM No permissions to access the 'Script ${attempt}' key`))
  })

  it("A refusal in the middle of a script leaves the outcome unknown", () => {
    for (
      const words of [
        "ERR The user executing the script can't run this command or subcommand script: 0f4920, on @user_script:1.",
        "ERR Error running script (call to f_0f4920): @user_script:1: @user_script: 1: The user executing the script " +
        "can't run this command or subcommand",
        "ERR user_script:3: attempt to compare nil with number script: 0f4920, on @user_script:3."
      ]
    ) assert.deepStrictEqual(refusal(words), { reason: "Refused", outcome: "Unknown" }, words)
  })

  it("A refusal is recognized by its code, not by the content of a key", () => {
    assert.strictEqual(refusal("ERR no such key OOM").reason, "Refused")
    assert.strictEqual(refusal("NOPERM no access to key BUSY LOADING").reason, "Refused")
  })

  it("No key, user name or host name changes what a refusal means", () => {
    const meaningOf = (words: string) => {
      const failure = classify(Object.assign(new Error(words), { name: "ReplyError" }))
      return [failure.reason, failure.outcome, needsOneSlot(failure)]
    }
    const naming = (key: string) => [
      `CROSSSLOT Keys in request don't hash to the same slot (command='EVALSHA', first-key='${key}')`,
      `ERR CROSSSLOT Keys in request don't hash to the same slot: ${key}`,
      `NOPERM No permissions to access the '${key}' key`,
      `ERR ACL failure in script: No permissions to access the '${key}' key`,
      ...inScript(`NOPERM No permissions to access the '${key}' key`)
    ]
    const meaningsFor = (key: string) => naming(`${key.split(" ")[0]}:lock:{${key}}:fence`).map(meaningOf)
    for (
      const key of [
        "subscription:1",
        "it's a script",
        "Script killed by user",
        "cluster support disabled",
        "a with args beginning with:",
        "a script: 0f4920, on @user_script:1 with args beginning with:"
      ]
    ) assert.deepStrictEqual(meaningsFor(key), meaningsFor("a"), key)
    for (const words of ["NOPERM User scripts has no permissions to run the 'eval' command", "ASK 1 scripts:6379"]) {
      assert.strictEqual(refusal(words).outcome, "NotApplied", words)
    }
  })
})

it("An error that is not a reply of the server is a connection error, and leaves the outcome unknown", () => {
  assert.deepInclude(classify(new Error("Connection is closed.")), { reason: "Unreachable", outcome: "Unknown" })
  assert.deepInclude(classify(new Error("Command timed out")), { reason: "Timeout", outcome: "Unknown" })
  assert.deepInclude(classify("a string"), { reason: "Unreachable", outcome: "Unknown" })
})

it("A cause has only the message of the driver, because the driver's error includes the arguments", () => {
  const error = Object.assign(new Error("NOPERM no"), { name: "ReplyError", command: { args: ["secret"] } })
  const { cause } = classify(error)
  assert.deepStrictEqual(Object.keys(Object(cause)), [])
  assert.notInclude(JSON.stringify(cause) + String(cause), "secret")
})

describe("an error in a script", () => {
  const sourceAt = (place: string): string | undefined => {
    const [, file = "", line] = /^(\w+\.lua):(\d+)$/.exec(place) ?? []
    return fs.readFileSync(luaFileNamed(file), "utf8").split("\n")[Number(line) - 1]
  }

  for (const { locate, lua, name } of scriptsOf(Generated)) {
    it(`An error in a script names the .lua file and the line of each command of ${name}`, () => {
      for (const [i, line] of lua.split("\n").entries()) {
        for (const [command] of line.matchAll(/\("[A-Z]+"/g)) {
          const place = locate(`@user_script: ${i + 1}`)
          assert.include(sourceAt(place), command, place)
        }
      }
    })
  }

  it("An error in a script replaces the positions of Redis 7, Valkey 9 and Redis 6", () => {
    const hash = "f79e1836a657c40f51b57e85d7f2c096d8904fba"
    const { locate, lua } = Generated.fetch
    const last = lua.split("\n").length
    const place = locate(`@user_script:${last}`)
    const wordsOf = (words: string) => {
      const { cause } = classify(Object.assign(new Error(words), { name: "ReplyError" }), locate)
      return cause instanceof Error ? cause.message : cause
    }
    assert.strictEqual(wordsOf(`WRONGTYPE No script: ${hash}, on @user_script:${last}.`), `WRONGTYPE No, at ${place}`)
    assert.strictEqual(wordsOf(`WRONGTYPE No script: on @user_script:${last}.`), `WRONGTYPE No, at ${place}`)
    assert.strictEqual(
      wordsOf(`ERR Error running script (call to f_${hash}): @user_script:${last}: -WRONGTYPE No`),
      `ERR Error running script (call to f_${hash}): ${place}: -WRONGTYPE No`
    )
  })
})

it("A command of a lost connection does not point to an option that the library has set itself", () => {
  const { cause, outcome } = classify(
    new Error(
      `Reached the max retries per request limit (which is 0). Refer to "maxRetriesPerRequest" option for details.`
    )
  )
  assert.deepStrictEqual([outcome, String(cause)], ["Unknown", "Error: the connection was lost before Redis answered"])
})

it("R19: The text of a driver's error has neither the name of the inbox nor a message", () => {
  const [id, token] = [makeSecret(), makeSecret()]
  const inbox = inboxOf("app", id)
  const unexpected = "Command queue state error. If you can reproduce this, please report it"
  const texts = {
    [`${unexpected}. Last reply: message,${inbox},{"v":1,"events":[["granted","${token}","7"]]}`]: unexpected,
    [`NOPERM No permissions to access the '${inbox}~' channel`]:
      "NOPERM No permissions to access the 'app:inbox:…~' channel",
    "NOPERM No permissions to access the 'app:lock:{user:inbox:5}:fence' key":
      "NOPERM No permissions to access the 'app:lock:{user:inbox:5}:fence' key"
  }
  for (const [text, expected] of Object.entries(texts)) {
    assert.strictEqual(explain(new Error(text)), expected)
    assert.notInclude(inspect(classify(new Error(text))), id)
  }
})
