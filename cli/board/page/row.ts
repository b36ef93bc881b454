/** One key as a row of the table. Each cell has two lines, so that no change of a row moves those below it. */
import type { Holding, KeyState, Span } from "../messages.js"
import { element, setText } from "./dom.js"

/** The time that the timeline shows. */
const windowMillis = 60_000

const formatMillis = (millis: number): string => {
  const seconds = Math.max(0, millis) / 1000
  if (seconds < 9.95) return `${seconds.toFixed(1)} s`
  if (seconds < 120) return `${Math.round(seconds)} s`
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`
}

export const isHeld = ({ end }: Holding): boolean => end === undefined

export const lastEnd = ({ holdings }: KeyState, ...ways: ReadonlyArray<string>): Holding | undefined =>
  holdings.findLast(({ end }) => end !== undefined && ways.includes(end.how))

const describeEnd = ({ end, name, until = 0 }: Holding, now: number): string =>
  end?.how === "lost"
    ? `lost ${formatMillis(now - until)} ago by ${name}`
    : `end unknown, last seen ${formatMillis(now - until)} ago: ${name}`

/** A narrow column cuts its text. */
const setLine = (line: HTMLElement, text: string, title = text): void => {
  setText(line, text)
  if (line.title !== title) line.title = title
}

export class Row {
  readonly element = element("tr")
  private readonly key = element("div", "key")
  private readonly kind = element("span")
  private readonly button = element("button")
  private readonly holder = element("div")
  private readonly notes = element("small", "waits")
  private readonly heldFor = element("div")
  private readonly waiting = element("div")
  private readonly queuedFor = element("small")
  private readonly strip = element("div", "strip")
  private readonly end = element("small", "lost")

  /** All strips start at `origin`. */
  constructor(public state: KeyState, private readonly origin: number, release: (state: KeyState) => void) {
    const [belowKey, timeline] = [element("small"), element("div", "timeline")]
    setText(this.key, state.keyText)
    setText(this.button, "Release…")
    this.button.addEventListener("click", () => release(this.state))
    belowKey.append(this.button, this.kind)
    timeline.append(this.strip)
    const holder = [this.holder, this.notes]
    const cells = [[this.key, belowKey], holder, [this.heldFor], [this.waiting, this.queuedFor], [timeline, this.end]]
    for (const content of cells) this.element.insertCell().append(...content)
    this.show(state)
  }

  show(state: KeyState): void {
    this.state = state
    const { holdings, kind, notes, occupants, queues, usage, waiting } = state
    const [first, ...others] = holdings.filter(isHeld)
    const isFree = first === undefined && notes === "" && waiting === 0
    this.element.classList.toggle("free", isFree)
    this.button.disabled = occupants.length === 0
    setText(this.kind, [kind === "readWriteLock" ? "read-write lock" : kind, ...usage ? [usage] : []].join(", "))
    const more = others.length > 0 ? ` and ${others.length} more` : ""
    const holder = first === undefined ? isFree ? "free" : "nobody" : first.name + more
    setLine(this.holder, holder, occupants.map(({ label }) => label).join("\n"))
    setLine(this.notes, notes)
    setText(this.waiting, waiting === 0 ? "–" : String(waiting))
    this.waiting.classList.toggle("waits", waiting > 0)
    this.strip.replaceChildren(
      ...holdings.map((holding) => this.bar(`bar ${holding.end?.how ?? ""}`, holding, holding.name)),
      ...queues.map((queue) => this.bar("queue", queue))
    )
  }

  /** Moves the strip, so that its right edge shows the time of the latest reading. */
  tick(now: number): void {
    this.strip.style.transform = `translateX(${100 * (1 - (now - this.origin) / windowMillis)}%)`
    const { holdings, queues, waiting } = this.state
    const [first, queue, ended] = [holdings.find(isHeld), queues.at(-1), lastEnd(this.state, "lost", "unknown")]
    setText(this.heldFor, first === undefined ? "–" : formatMillis(now - first.from))
    setLine(this.queuedFor, waiting > 0 && queue ? `queue seen for ${formatMillis(now - queue.from)}` : "")
    setLine(this.end, ended === undefined ? "" : describeEnd(ended, now))
  }

  /** All that the row shows, for the filter. */
  textAt(now: number): string {
    this.tick(now)
    const { end, heldFor, holder, key, kind, notes, queuedFor, waiting } = this
    const lines = [key, kind, holder, notes, heldFor, waiting, queuedFor, end].map(({ textContent }) => textContent)
    return [...lines, ...this.state.holdings.filter(isHeld).map(({ name }) => name), this.state.key].join("\n")
  }

  /** What still lasts ends beyond the right edge. */
  private bar(className: string, { from, until = from + 1000 * windowMillis }: Span, title = ""): HTMLElement {
    const bar = Object.assign(element("div", className), { title })
    bar.style.left = `${100 * (from - this.origin) / windowMillis}%`
    bar.style.width = `${100 * (until - from) / windowMillis}%`
    return bar
  }
}
