import { assert, it } from "@effect/vitest"
import { examples } from "../../../scripts/build/documents.mjs"
import { documents } from "./document.js"

it("The pages link to each file of `examples`, and show it only as npm run generate writes it", () => {
  const pages = documents.map(({ read }) => read())
  assert.deepStrictEqual(pages.map(({ present }) => present), pages.map(({ right }) => right))
  const named = pages.flatMap(({ present }) => [...present.matchAll(/\]\(\.\.\/(examples\/[\w.]+\.ts)\)/g)])
  assert.sameMembers([...new Set(named.map(([, file]) => file))], examples)
})
