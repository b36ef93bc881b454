/** Where there is no server, lets `needsRedis` skip the test that calls it, also among concurrent tests. */
import { aroundEach, inject } from "vitest"
import { runningTest } from "../needs.js"

if (inject("whyNoRedis") !== undefined) aroundEach((run, context) => runningTest.run(context, run))
