/**
 * Vitest reporter: closes the run with one plain line, `N passed, N failed`, for tools that read the last line.
 * An error outside of any test (a file that cannot be loaded, a hook, an unhandled rejection) counts as a failure.
 */
import type { Reporter, SerializedError, TestModule } from "vitest/node"

/** Says how many tests `needsRedis` has left out, and how to get a server. */
const leftOut = (modules: ReadonlyArray<TestModule>): string => {
  const reasons = modules.flatMap(({ children, project }) => {
    const { whyNoRedis } = project.getProvidedContext()
    return [...children.allTests()].map((test) => test.result()).flatMap((result) =>
      whyNoRedis !== undefined && result.state === "skipped" && result.note === whyNoRedis ? [whyNoRedis] : []
    )
  })
  return reasons.length === 0 ? "" : `${reasons.length} tests were left out, because they need Redis.\n${reasons[0]}\n`
    + "You can also set REDIS_SERVER to the path of a redis-server or valkey-server.\n"
}

export default class Summary implements Reporter {
  private line: string | undefined

  onInit(): void {
    // At exit, because vitest and the global teardown may still print after the run has ended.
    process.once("exit", () => {
      if (this.line !== undefined) console.log(this.line)
    })
  }

  onTestRunEnd(modules: ReadonlyArray<TestModule>, unhandled: ReadonlyArray<SerializedError>): void {
    const count = { passed: 0, failed: unhandled.length, skipped: 0, pending: 0 }
    for (const module of modules) {
      count.failed += module.errors().length
      for (const suite of module.children.allSuites()) count.failed += suite.errors().length
      for (const test of module.children.allTests()) count[test.result().state]++
    }
    // A test is still pending when the run was cancelled: it has not passed.
    const skipped = count.skipped + count.pending
    this.line = leftOut(modules) +
      `${count.passed} passed, ${count.failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`
  }
}
