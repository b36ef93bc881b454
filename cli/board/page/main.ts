/** The page of `dlock board`. It shows what the board has read, and its times move on only with a new reading. */
import type { Answer, CronJob, KeyState } from "../messages.js"
import { unused } from "../messages.js"
import { ask } from "./board.js"
import { showCronJobs, summarizeCronJobs } from "./cronTable.js"
import { confirmRelease } from "./dialog.js"
import { byId, setText } from "./dom.js"
import { endedAs, isFree, isHeld, Row } from "./row.js"

const title = byId("title", HTMLTitleElement)
const filter = byId("filter", HTMLInputElement)
const sort = byId("sort", HTMLSelectElement)
const body = byId("rows", HTMLTableSectionElement)
const footer = byId("footer", HTMLElement)
const summary = byId("summary", HTMLElement)
const problem = byId("problem", HTMLElement)
const serverNotice = byId("notice", HTMLElement)
const wrongToken = byId("wrong-token", HTMLElement)

/** More rows would make the browser slow. */
const maxRows = 1000

const pauseMillis = 200

/** Data that is older is marked as that, whatever the cause. */
const staleMillis = 3000

const rows = new Map<string, Row>()
/** The `id` of each row whose key the board has forgotten. It stays while the operator aims at a row. */
const forgotten = new Set<string>()
let cronJobs: ReadonlyArray<CronJob> = []
let latest = { readAt: 0, ifEmpty: "", receivedAt: performance.now() }

const heldSince = ({ holdings }: KeyState): number => holdings.find(isHeld)?.from ?? Infinity

const lostAt = (state: KeyState): number => endedAs(state, "lost").at(-1)?.until ?? 0

/** Keys in use come first, and then those that a holder has lost. */
const byUse = (one: KeyState, other: KeyState): number =>
  Number(isFree(one)) - Number(isFree(other)) || (isFree(one) ? lostAt(other) - lostAt(one) : 0)

const orders: Readonly<Record<string, (one: KeyState, other: KeyState) => number>> = {
  waiting: (one, other) => other.waiting - one.waiting || byUse(one, other),
  held: (one, other) => heldSince(one) - heldSince(other) || byUse(one, other),
  lost: (one, other) => lostAt(other) - lostAt(one) || byUse(one, other)
}

const compare = (one: string, other: string): number => Number(one > other) - Number(one < other)

const chosenRows = (query: string): ReadonlyArray<Row> => {
  return [...rows.values()].filter((row) => query === "" || row.text.toLowerCase().includes(query))
    .sort(({ state: one }, { state: other }) =>
      orders[sort.value]?.(one, other) || compare(one.key, other.key) || compare(one.kind, other.kind)
    )
}

/** Moves few rows, so that a selection stays. A move would take the focus, so the others move around its row. */
const placeInOrder = (shown: ReadonlyArray<Row>): void => {
  let next = body.firstElementChild
  const removeUntil = (end: Element | null) => {
    while (next !== null && next !== end) {
      const rest = next
      next = next.nextElementSibling
      rest.remove()
    }
  }
  for (const { element } of shown) {
    if (element.contains(document.activeElement)) removeUntil(element)
    if (element === next) next = next.nextElementSibling
    else body.insertBefore(element, next)
  }
  removeUntil(null)
}

/** No row moves while the operator aims at one. */
const arrange = (isAiming = false): void => {
  for (const id of forgotten) if (!isAiming || !rows.get(id)?.element.isConnected) remove(id)
  const query = filter.value.trim().toLowerCase()
  showCronJobs(cronJobs, query, maxRows)
  const chosen = chosenRows(query)
  const shown = chosen.slice(0, maxRows)
  if (!isAiming) placeInOrder(shown)
  else for (const { element } of shown) if (!element.isConnected && body.rows.length < maxRows) body.append(element)
  const ifNone = rows.size === 0 ? latest.ifEmpty : "No key matches the filter."
  const more = chosen.length - shown.length
  setText(footer, chosen.length === 0 ? ifNone : more > 0 ? `And ${more} more. Filter to see them.` : "")
}

const summarize = (): void => {
  const count = (of: (state: KeyState) => number) => [...rows.values()].reduce((sum, { state }) => sum + of(state), 0)
  const held = count(({ holdings }) => Number(holdings.some(isHeld)))
  const lost = count((state) => endedAs(state, "lost").length)
  const waiting = count(({ waiting }) => waiting)
  const reserved = count(({ occupants }) => occupants.filter(({ reservation }) => reservation).length)
  setText(summary, `${held} held, ${waiting} waiting, ${lost} lost, ${reserved} reserved${summarizeCronJobs(cronJobs)}`)
}

/** Only the visible rows are animated, because a thousand would overload the browser. */
const visible = new Set<Element>()

const observer = new IntersectionObserver((entries) => {
  for (const { isIntersecting, target } of entries) {
    if (isIntersecting) visible.add(target)
    else visible.delete(target)
  }
  tick()
})

const tick = (): void => {
  for (const row of rows.values()) if (visible.has(row.element)) row.tick(latest.readAt)
}

const show = (state: KeyState): void => {
  forgotten.delete(state.id)
  const known = rows.get(state.id)
  if (known !== undefined) return known.show(state)
  const row = new Row(state, latest.readAt, confirmRelease)
  rows.set(state.id, row)
  observer.observe(row.element)
}

const forget = (id: string): void => {
  const row = rows.get(id)
  row?.show({ ...row.state, ...unused, holdings: [], queues: [] })
  forgotten.add(id)
}

const remove = (id: string): void => {
  const element = rows.get(id)?.element
  rows.delete(id)
  forgotten.delete(id)
  if (element === undefined) return
  observer.unobserve(element)
  visible.delete(element)
}

const apply = (answer: Answer): void => {
  const { gone, ifEmpty, mayRelease, notice, readAt, scope, server, states } = answer
  // A tab shows only the beginning of its title.
  setText(title, `${server} · ${scope} · dlock board`)
  for (const line of document.querySelectorAll(".scope")) setText(line, scope)
  document.body.classList.toggle("releases", mayRelease)
  wrongToken.hidden = mayRelease || location.hash === ""
  if (readAt === latest.readAt) return
  latest = { readAt, ifEmpty, receivedAt: performance.now() }
  const sent = new Set(states.map(({ id }) => id))
  for (const id of gone ?? [...rows.keys()].filter((id) => !sent.has(id))) forget(id)
  states.forEach(show)
  cronJobs = answer.cronJobs ?? cronJobs
  summarize()
  serverNotice.hidden = notice === ""
  setText(serverNotice, notice)
  arrange(body.matches(":hover"))
  tick()
}

const showProblem = (cause: string | undefined): void => {
  const isStale = cause !== undefined || performance.now() - latest.receivedAt > staleMillis
  const age = latest.readAt === 0 ? "No data." : `Data from ${new Date(latest.readAt).toTimeString().slice(0, 8)}.`
  problem.hidden = !isStale
  setText(problem, isStale ? `${age} ${cause ?? "The board is waiting for Redis."}` : "")
  document.body.classList.toggle("stale", isStale)
}

/** It polls, because a browser has six connections to the board, and six tabs with a stream would leave none to act. */
const refresh = async (): Promise<void> => {
  try {
    const answer: Answer = await (await ask(`/changes?since=${latest.readAt}`, staleMillis)).json()
    apply(answer)
    showProblem(answer.problem)
  } catch {
    showProblem("The board is not responding. Is dlock board still running?")
  }
  setTimeout(refresh, pauseMillis)
}

// The address has the filter and the order, so that they survive a reload.
for (const control of [filter, sort]) {
  control.value = new URL(location.href).searchParams.get(control.id) ?? control.value
  control.addEventListener("input", () => {
    arrange()
    const address = new URL(location.href)
    address.searchParams.set(control.id, control.value)
    history.replaceState(null, "", address)
  })
}
body.addEventListener("mouseleave", () => arrange())
void refresh()
