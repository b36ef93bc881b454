/** What the compiler says about the calls in `FanoutRejected.tst.ts`. */
import { assert, expect, it } from "@effect/vitest"
import * as Stream from "effect/Stream"
import { spawnSync } from "node:child_process"
import * as fs from "node:fs"
import { tmpdir } from "node:os"
import * as path from "node:path"

const root = path.join(import.meta.dirname, "../../..")
const directive = "// @ts-expect-error: "
const isEffect3 = "StreamTypeId" in Stream

/** Compiles a program with the settings of this edition, and returns the messages by the number of their line. */
const messagesOf = (program: string): ReadonlyMap<number, string> => {
  using folder = fs.mkdtempDisposableSync(path.join(tmpdir(), "dlock-types-"))
  const settings = path.join(root, isEffect3 ? "effect3/tsconfig.json" : "tsconfig.json")
  const config = { extends: settings, include: [], files: ["program.mts"] }
  fs.writeFileSync(path.join(folder.path, "tsconfig.json"), JSON.stringify(config))
  fs.writeFileSync(path.join(folder.path, "program.mts"), program)
  fs.symlinkSync(path.join(root, "node_modules"), path.join(folder.path, "node_modules"))
  const compiler = path.join(root, "node_modules/typescript7/bin/tsc")
  const { stdout } = spawnSync(process.execPath, [compiler, "--pretty", "false"], {
    cwd: folder.path,
    encoding: "utf8"
  })
  const messages = new Map<number, string>()
  for (const [message, line] of stdout.matchAll(/^program\.mts\((\d+),.*(?:\n .*)*/gm)) {
    messages.set(Number(line), (messages.get(Number(line)) ?? "") + message)
  }
  return messages
}

it("The compiler's message names what a rejected call lacks", { timeout: 120_000 }, () => {
  const program = fs.readFileSync(path.join(import.meta.dirname, "FanoutRejected.tst.ts"), "utf8")
  const messages = messagesOf(program.replaceAll(directive, "// "))
  const lines = program.split("\n")
  const calls = [...lines.keys()].filter((index) => lines[index - 1]?.startsWith(directive))
  assert.isNotEmpty(calls)
  assert.sameMembers([...messages.keys()], calls.map((index) => index + 1))
  for (const index of calls) {
    expect.soft(messages.get(index + 1), lines[index]).toContain(lines[index - 1]!.slice(directive.length))
  }
})
