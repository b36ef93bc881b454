/** What docs/shared-results-in-depth.md says about the rows and models of real database libraries. */
import { Dlock, DlockPromise } from "effect-dlock"
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import * as fs from "node:fs"
import { runInNewContext } from "node:vm"
import { it } from "vitest"
import { memberSince } from "../../../examples/promiseRow.js"
import { sharedRedis } from "../../support/needs.js"
import { Decimal, mongooseDocument, openDrizzle, sequelizeModel } from "../../system/clients/packages/orms.js"

const at = new Date("2020-06-01T12:00:00.123Z")

it("Rows of Drizzle on Postgres reach another instance unchanged", async ({ onTestFinished }) => {
  const photo = Uint8Array.of(0, 255)
  const rows = [
    { id: 1, name: "Ada", createdAt: at, visits: 2n ** 62n, photo, score: Infinity, settings: ["Date", 0] },
    { id: 2, name: null, createdAt: null, visits: null, photo: null, score: null, settings: null }
  ]
  const users = await openDrizzle(rows)
  onTestFinished(users.close)
  const options = { ...sharedRedis(), prefix: randomUUID() }
  await using first = DlockPromise.make(options)
  await using second = DlockPromise.make(options)
  const mustNotRun = () => assert.fail("The result was not cached")
  assert.deepEqual(await first.fanout("users", users.all, { keep: "1 hour" }), rows)
  assert.deepEqual(await second.fanout("users", mustNotRun, { keep: "1 hour" }), rows)
  assert.equal(await memberSince(first, users.find, 1), 2020)
  assert.equal(await memberSince(second, mustNotRun, 1), 2020)
  assert.equal(await memberSince(second, users.find, 3), undefined)
})

const manual = fs.readFileSync(new URL("../../../docs/shared-results-in-depth.md", import.meta.url), "utf8")
const _id = "0123456789abcdef01234567"

it.each([
  ["a Decimal", { row: { at, price: new Decimal("0.1") } }, { at, price: "0.1" }],
  ["a Mongoose document", { document: mongooseDocument({ _id, at }) }, { _id, at }],
  ["a Sequelize model", { model: sequelizeModel({ id: 1, at }) }, { id: 1, at }]
])("A result with %s is rejected, and the manual's conversion is shared", async (name, variables, expected) => {
  await using locks = DlockPromise.make(Dlock.layerMemory)
  await assert.rejects(locks.fanout("id", () => variables), { reason: "Encode", message: /is an instance of/ })
  const [, conversion] = new RegExp(`^\\| ${name} \\| \`(.+)\``, "m").exec(manual)!
  assert.deepEqual(await locks.fanout("id", () => runInNewContext(`(${conversion})`, variables)), expected)
})
