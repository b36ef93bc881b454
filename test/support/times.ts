/** With `TIMES=file`, appends each test file's wall and CPU seconds to that file. Linux only. */
import * as fs from "node:fs"
import { afterAll, expect } from "vitest"

/** Includes the children that have ended. */
const cpuSeconds = (): number =>
  fs.readFileSync("/proc/self/stat", "utf8").split(") ").at(-1)!.split(" ").slice(11, 15)
    .reduce((sum, ticks) => sum + Number(ticks) / 100, 0)

const [startedAt, cpuBefore] = [process.uptime(), cpuSeconds()]

afterAll(() => {
  const times = [process.uptime() - startedAt, cpuSeconds() - cpuBefore].map((seconds) => seconds.toFixed(1))
  const row = [...times, `Effect ${process.env["EFFECT"] ?? 4}`, expect.getState().testPath]
  fs.appendFileSync(process.env["TIMES"]!, `${row.join("\t")}\n`)
})
