import { assert, it } from "@effect/vitest"
import { fileURLToPath } from "node:url"
import { mentions } from "./onDemand.js"

const inSystem = (...names: ReadonlyArray<string>) =>
  names.map((name) => fileURLToPath(new URL(`../system/${name}.test.ts`, import.meta.url)))

it("A setup is needed only if a selected file names it, itself or through its helpers", () => {
  const cli = /inject\("cli"\)/
  assert.isTrue(mentions(inSystem("cli/start"), cli))
  assert.isTrue(mentions(inSystem("clients/promises", "servers/board"), cli))
  assert.isFalse(mentions(inSystem("clients/promises", "servers/haproxy"), cli))
})

it("A setup can also ask for the path of a selected file", () => {
  assert.isTrue(mentions(inSystem("cli/start"), /cli\/start\.test\.ts$/))
})
