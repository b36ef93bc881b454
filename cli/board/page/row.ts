/** One key as a row of the table. */
import type { Holding, KeyState } from "../messages.js"

/** The time that the timeline shows. */
const windowMillis = 60_000

const element = <K extends keyof HTMLElementTagNameMap>(name: K, className = ""): HTMLElementTagNameMap[K] =>
  Object.assign(document.createElement(name), { className })

export const setText = (node: Element, text: string): void => {
  if (node.textContent !== text) node.textContent = text
}

export const formatMillis = (millis: number): string => {
  const seconds = Math.max(0, millis) / 1000
  if (seconds < 9.95) return `${seconds.toFixed(1)} s`
  if (seconds < 120) return `${Math.round(seconds)} s`
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`
}

const median = (numbers: ReadonlyArray<number>): number | undefined =>
  [...numbers].sort((one, other) => one - other)[Math.floor(numbers.length / 2)]

const describeMedian = (numbers: ReadonlyArray<number>): string => {
  const millis = median(numbers)
  return millis === undefined ? "" : `usually ${formatMillis(millis)}`
}

const nameOf = ({ fencingToken, metadata }: Holding): string =>
  metadata || (fencingToken === undefined ? "a process" : `fencing token ${fencingToken}`)

export const isHeld = ({ until }: Holding): boolean => until === undefined

/** The last holder that lost the key. */
export const lastLoss = ({ holdings }: KeyState): Holding | undefined => holdings.findLast(({ isLost }) => isLost)

export class Row {
  readonly element = element("tr")
  private readonly usage = element("span")
  private readonly holder = element("div")
  private readonly loss = element("small", "lost")
  private readonly heldFor = element("div")
  private readonly medianHold = element("small")
  private readonly waiting = element("div")
  private readonly medianWait = element("small")
  private readonly strip = element("div", "strip")

  /** All strips start at `origin`. */
  constructor(public state: KeyState, private readonly origin: number, release: (() => void) | undefined) {
    const [key, kind, timeline] = [element("div", "key"), element("small"), element("div", "timeline")]
    key.textContent = state.key
    kind.append(state.kind === "readWriteLock" ? "read-write lock" : state.kind, this.usage)
    timeline.append(this.strip)
    const cells = [[key, kind], [this.holder, this.loss], [this.heldFor, this.medianHold], [
      this.waiting,
      this.medianWait
    ]]
    if (release !== undefined && state.kind !== "flight") {
      const button = element("button")
      button.textContent = "Release…"
      button.addEventListener("click", release)
      kind.append(" ", button)
    }
    for (const content of [...cells, [timeline]]) {
      const cell = element("td")
      cell.append(...content)
      this.element.append(cell)
    }
    this.show(state)
  }

  show(state: KeyState): void {
    this.state = state
    const holders = state.holdings.filter(isHeld)
    const past = state.holdings.filter((holding) => !isHeld(holding) && !holding.isLost)
    const [first, ...others] = holders
    this.element.classList.toggle("free", first === undefined)
    setText(
      this.holder,
      first === undefined ? "free" : `${nameOf(first)}${others.length > 0 ? ` and ${others.length} more` : ""}`
    )
    setText(this.usage, state.usage === undefined ? "" : `, ${state.usage}`)
    this.holder.title = holders.map(nameOf).join("\n")
    setText(this.medianHold, describeMedian(past.map(({ from, until = from }) => until - from)))
    setText(
      this.medianWait,
      describeMedian(state.holdings.filter(({ waited }) => waited > 0).map(({ waited }) => waited))
    )
    this.waiting.classList.toggle("waits", state.waiting > 0)
    this.strip.replaceChildren(...state.holdings.flatMap((holding) => this.barsOf(holding)))
    if (state.waitingSince !== undefined) this.strip.append(this.bar("queue", state.waitingSince))
  }

  /** Moves the strip as time passes, so that its right edge shows the current time. */
  tick(now: number): void {
    this.strip.style.transform = `translateX(${100 * (1 - (now - this.origin) / windowMillis)}%)`
    const { holdings, waiting, waitingSince = now } = this.state
    const first = holdings.find(isHeld)
    setText(this.heldFor, first === undefined ? "–" : formatMillis(now - first.from))
    setText(this.waiting, waiting === 0 ? "–" : `${waiting}, for ${formatMillis(now - waitingSince)}`)
    const loss = lastLoss(this.state)
    setText(
      this.loss,
      loss === undefined ? "" : `lost ${formatMillis(now - (loss.until ?? now))} ago by ${nameOf(loss)}`
    )
  }

  private barsOf(holding: Holding): ReadonlyArray<HTMLElement> {
    const { from, isLost, until, waited } = holding
    const bar = this.bar(isLost ? "bar lost" : "bar", from, until)
    bar.title = `${nameOf(holding)}${until === undefined ? "" : `, ${formatMillis(until - from)}`}, waited ${
      formatMillis(waited)
    }`
    return waited > 0 ? [this.bar("queue", from - waited, from), bar] : [bar]
  }

  /** A current hold ends beyond the right edge. */
  private bar(className: string, from: number, until = from + 1000 * windowMillis): HTMLElement {
    const bar = element("div", className)
    bar.style.left = `${100 * (from - this.origin) / windowMillis}%`
    bar.style.width = `${100 * (until - from) / windowMillis}%`
    return bar
  }
}
