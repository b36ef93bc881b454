/** A user with `?database=3` follows the upgrade advice for the version that the running build reports. */
import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as present from "../../../src/index.js"
import { redis, test } from "../../support/faults.js"
import type { Release } from "../releases.js"
import { indexOf, releases } from "../releases.js"

/** What the package.json of these releases said. */
const misreported: Partial<Record<Release, string>> = { "4.1.0": "4.0.0", "4.2.0": "4.1.0" }

/** Builds that report 4.0.0 ignore the option. */
const advisedPath = (version: string): string => version === "4.0.0" ? "/0" : "/3"

const pathInWarning = async (url: string, version: string): Promise<string> => {
  let logged = ""
  const log = (...parts: ReadonlyArray<unknown>) => void (logged += JSON.stringify(parts))
  const locks = present.DlockPromise.make({ url, logger: { info: log, warn: log, error: log } })
  await locks.health().finally(locks.close)
  const advice = logged.includes(`report version ${version}`) ? /(\/\d) for theirs/ : /Later builds use (\/\d)/
  return advice.exec(logged)?.[1] ?? assert.fail(logged)
}

const connect = ({ Dlock }: typeof present, url: string) =>
  Effect.map(Layer.build(Dlock.layerRedis({ url })), (context) => Context.get(context, Dlock.Dlock))

describe.each(releases)("Upgrading from %s", (release) => {
  test("The warning leads to the database of the running build", () =>
    Effect.gen(function*() {
      const { url } = yield* redis
      const before = `${url}?database=3`
      const version = misreported[release] ?? release
      const running = yield* connect(yield* Effect.promise(() => import(indexOf(release).href)), before)
      yield* running.once("k")
      const upgraded = yield* connect(present, url + advisedPath(version))
      assert.instanceOf(yield* Effect.flip(upgraded.once("k")), present.DlockError.LockAcquisitionError)
      assert.strictEqual(yield* Effect.promise(() => pathInWarning(before, version)), advisedPath(version))
    }))
})
