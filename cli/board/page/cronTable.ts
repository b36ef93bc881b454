/** The table of cron jobs. */
import type { CronJob } from "../messages.js"
import { byId, element, setText } from "./dom.js"

const section = byId("cron", HTMLElement)
const body = byId("cron-rows", HTMLTableSectionElement)
const footer = byId("cron-footer", HTMLElement)

/** In the order of the elements of `addRow`. */
const linesOf = (job: CronJob): ReadonlyArray<string> => [
  job.keyText,
  `${job.schedule} ${job.timeZone}`,
  job.result,
  job.latestTick,
  job.nextTick,
  job.ranOn
]

const addRow = (): HTMLTableRowElement => {
  const row = body.insertRow()
  row.insertCell().append(element("div", "key"), element("small"))
  row.insertCell().append(element("div", "result"), element("small"))
  row.insertCell().append(element("div", "next"))
  row.insertCell().append(element("div"))
  return row
}

const matches = (job: CronJob, query: string): boolean =>
  ["cron job", job.key, ...linesOf(job)].some((line) => line.toLowerCase().includes(query))

/** Changes only the texts that differ, so that a selection stays. */
export const showCronJobs = (jobs: ReadonlyArray<CronJob>, query: string, maxRows: number): void => {
  const chosen = jobs.filter((job) => matches(job, query))
  const shown = chosen.slice(0, maxRows)
  section.hidden = shown.length === 0
  while (body.rows.length > shown.length) body.deleteRow(-1)
  for (const [at, job] of shown.entries()) {
    const row = body.rows[at] ?? addRow()
    const lines = linesOf(job)
    row.classList.toggle("failed", job.hasFailed)
    row.classList.toggle("halted", job.isPaused || job.footnote !== "")
    row.querySelectorAll("td > *").forEach((line, index) => setText(line, lines[index] ?? ""))
  }
  const more = chosen.length > maxRows ? `And ${chosen.length - maxRows} more. Filter to see them. ` : ""
  setText(footer, more + (shown.find(({ footnote }) => footnote !== "")?.footnote ?? ""))
}

export const summarizeCronJobs = (jobs: ReadonlyArray<CronJob>): string => {
  if (jobs.length === 0) return ""
  const failed = jobs.filter(({ hasFailed }) => hasFailed).length
  const paused = jobs.filter(({ isPaused }) => isPaused).length
  return ` · ${jobs.length} cron ${jobs.length === 1 ? "job" : "jobs"}, ${failed} failed, ${paused} paused`
}
