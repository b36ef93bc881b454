/**
 * Sets up a process that several test files share. Only its first 100 singleton keys get a metric, and the next one logs
 * a warning. Both are used up here, so that no test depends on the files that ran before it.
 */
import * as TestEdition from "#test-edition"
import * as Effect from "effect/Effect"
import { recordSingletonSuccess } from "../../src/internal/diagnostics/telemetry.js"

const keys = Array.from({ length: 101 }, (_, i) => `earlier:${i}`)

Effect.runSync(TestEdition.loggedTo(() => {})(Effect.forEach(keys, recordSingletonSuccess)))
