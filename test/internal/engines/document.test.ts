import { assert, it } from "@effect/vitest"
import { read } from "./document.js"

it("docs/internals/protocol/process.md and its pictures show what the machines do; if not, npm run generate writes it", async () => {
  const files = await read()
  for (const { present, right } of files) assert.strictEqual(present, right)
  const [document, leaseMachine] = files.map(({ right }) => right)
  assert.match(document!, /\| `Granted` \| Held, Ended \|/)
  assert.include(leaseMachine, "Waiting -> Held: \"Answered\\nGrantNotified\"")
})
