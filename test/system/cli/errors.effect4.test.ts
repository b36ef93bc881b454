/** G113: `dlock` adds advice to an error only if it fits the cause. */
import { assert, it } from "@effect/vitest"
import { formatError } from "../../../cli/shared/errors.js"
import { BackendError } from "../../../src/DlockError.js"

const at = "Redis at db:6379"
const [start, network, server] = ["Start Redis", "Check the network", "Check the server"]
const [password, later] = ["Check the user and the password", "Try again later"]

it.for(
  [
    [`cannot connect to ${at}: connect ECONNREFUSED 10.0.0.1:6379`, start],
    ["cannot connect to Redis at /run/redis.sock: connect ENOENT /run/redis.sock", start],
    [`cannot connect to ${at}: getaddrinfo ENOTFOUND db`, network],
    [`cannot connect to ${at}: connect ETIMEDOUT`, network],
    [`cannot connect to ${at} within 5s`, network],
    [`${at} did not answer within \`commandTimeout\` (5s)`, server],
    ["on connecting to db:6379, WRONGPASS: the user or the password is wrong", password],
    ["NOPERM this user has no permissions to run the 'evalsha' command", password],
    ["NOREPLICAS Not enough good replicas to write", later],
    ["ERR max number of clients reached", later],
    [`the connection to ${at} was closed before it was ready: Protocol error, got "H"`, "Check the address"],
    ["0 of 1 confirmed within `replicas.timeout` (1s)", later],
    ["LOADING Redis is loading the dataset in memory", later],
    [`${at} did not answer within \`commandTimeout\` (5s). This process was paused`, undefined],
    [`${at} accepts connections but was not ready within 5s. It is loading its data, or frozen`, undefined],
    [`cannot connect to ${at}: certificate has expired`, undefined],
    ["the sentinels do not know a primary of that name. Check the option `name`", undefined],
    ["the sentinels require a different password: WRONGPASS invalid password", undefined],
    ["WRONGTYPE Operation against a key holding the wrong kind of value", undefined],
    ["READONLY You can't write against a read only replica", "Try again after a failover"],
    ["MISCONF Redis is configured to save RDB snapshots", undefined]
  ] as const
)("%s: %s", ([message, advice]) => {
  const error = new BackendError({
    operation: "inspect",
    reason: "Refused",
    outcome: "Unknown",
    cause: new Error(message)
  })
  const line = formatError(error)
  if (advice === undefined) assert.strictEqual(line, `${message}.`)
  else assert.include(line, `${message}. ${advice}`)
})
