/** One key as a row of the table. Each cell has two lines, so that no change of a row moves those below it. */
import type { Holding, KeyState, Span } from "../messages.js"
import { element, setText } from "./dom.js"

/** The time that the timeline shows. */
const windowMillis = 60_000

const formatMillis = (millis: number): string => {
  const seconds = Math.max(0, millis) / 1000
  if (seconds < 9.95) return `${seconds.toFixed(1)} s`
  if (seconds < 120) return `${Math.round(seconds)} s`
  const minutes = Math.round(seconds / 60)
  return minutes < 120 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`
}

/** In percent of the timeline. What is beyond an edge stays just outside, because browsers limit lengths. */
const positionOf = (time: number, now: number): number =>
  Math.min(110, Math.max(-10, 100 * (1 - (now - time) / windowMillis)))

export const isHeld = ({ end }: Holding): boolean => end === undefined

export const isFree = ({ holdings, notes, waiting }: KeyState): boolean =>
  !holdings.some(isHeld) && notes === "" && waiting === 0

export const lastEnd = ({ holdings }: KeyState, ...ways: ReadonlyArray<string>): Holding | undefined =>
  holdings.findLast(({ end }) => end !== undefined && ways.includes(end.how))

/** How and when the last holder has vanished, and the names of all that have vanished in that way. */
const describeEnds = (state: KeyState, now: number): readonly [what: string, names: string] => {
  const how = lastEnd(state, "lost", "unknown")?.end?.how
  if (how === undefined) return ["", ""]
  const ended = state.holdings.filter(({ end }) => end?.how === how)
  const ages = new Set(ended.map(({ until = 0 }) => formatMillis(now - until)))
  const when = [...ages].toSpliced(1, ages.size - 2).join(" to ")
  const names = [...new Set(ended.map(({ name }) => name))].join(", ")
  return [how === "lost" ? `lost ${when} ago by ` : `end unknown, last seen ${when} ago: `, names]
}

/** Only their age tells the holders in one process apart. */
const withAges = (state: KeyState, now: number): KeyState => ({
  ...state,
  occupants: state.occupants.map((one) => {
    const held = state.holdings.find((holding) => isHeld(holding) && holding.fencingToken === one.fencingToken)
    return held === undefined ? one : { ...one, label: `${one.label}, held for ${formatMillis(now - held.from)}` }
  })
})

/** The times in the page's own texts and in the notes of `dlock ls`. */
const timers = /( [\d.]+ ?(ms|s|min|m|h|d)\b)+/g

/** Names of processes differ at their end, so a narrow column cuts their beginning. */
const cutAtStart = (name: HTMLElement): HTMLElement => {
  const box = element("div", "name")
  box.append(Object.assign(name, { dir: "ltr" }))
  return box
}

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
  private readonly holder = element("span")
  private readonly notes = element("small", "waits")
  private readonly heldFor = element("div")
  private readonly waiting = element("div")
  private readonly queuedFor = element("small")
  private readonly timeline = element("div", "timeline")
  private readonly end = element("span")
  private readonly endedBy = element("span")
  private bars: ReadonlyArray<{ readonly bar: HTMLElement; readonly span: Span }> = []

  /** `now` is the time of the reading that the row shows. */
  constructor(public state: KeyState, private now: number, release: (state: KeyState) => void) {
    const [belowKey, belowTimeline] = [element("small"), element("small", "lost")]
    setText(this.key, state.keyText)
    setText(this.button, "Release…")
    this.button.addEventListener("click", () => release(withAges(this.state, this.now)))
    belowKey.append(this.button, this.kind)
    belowTimeline.append(this.end, cutAtStart(this.endedBy))
    const cells = [
      [this.key, belowKey],
      [cutAtStart(this.holder), this.notes],
      [this.heldFor],
      [this.waiting, this.queuedFor],
      [this.timeline, belowTimeline]
    ]
    for (const content of cells) this.element.insertCell().append(...content)
    this.show(state)
  }

  show(state: KeyState): void {
    this.state = state
    const { holdings, idle, kind, notes, occupants, queues, usage, waiting } = state
    const [first, ...others] = holdings.filter(isHeld)
    this.element.classList.toggle("free", isFree(state))
    this.button.disabled = occupants.length === 0
    setText(this.kind, [kind === "readWriteLock" ? "read-write lock" : kind, ...usage ? [usage] : []].join(", "))
    const more = others.length > 0 ? ` and ${others.length} more` : ""
    const holder = [...idle, ...first ? [first.name + more] : []].join(", ") || (isFree(state) ? "free" : "nobody")
    setLine(this.holder, holder, occupants.map(({ label }) => label).join("\n"))
    setLine(this.notes, notes)
    setText(this.waiting, waiting === 0 ? "–" : String(waiting))
    this.waiting.classList.toggle("waits", waiting > 0)
    this.bars = [
      ...holdings.map((span) => ({
        span,
        bar: Object.assign(element("div", `bar ${span.end?.how ?? ""}`), { title: span.name })
      })),
      ...queues.map((span) => ({ span, bar: element("div", "queue") }))
    ]
    this.timeline.replaceChildren(...this.bars.map(({ bar }) => bar))
    this.tick(this.now)
  }

  /** Moves the bars, so that the timeline's right edge shows the time of the latest reading. */
  tick(now: number): void {
    this.now = now
    for (const { bar, span: { from, until = Infinity } } of this.bars) {
      bar.style.left = `${positionOf(from, now)}%`
      bar.style.width = `${positionOf(until, now) - positionOf(from, now)}%`
    }
    const { holdings, queues, waiting } = this.state
    const [first, queue, [what, names]] = [holdings.find(isHeld), queues.at(-1), describeEnds(this.state, now)]
    setText(this.heldFor, first === undefined ? "–" : formatMillis(now - first.from))
    setLine(this.queuedFor, waiting > 0 && queue ? `queue seen for ${formatMillis(now - queue.from)}` : "")
    setLine(this.end, what)
    setLine(this.endedBy, names)
  }

  /** All that the row shows, for the filter. Without its timers, or rows would come and go as those run. */
  get text(): string {
    const { end, endedBy, holder, key, kind, notes, queuedFor, state, waiting } = this
    return [
      ...[key, kind, holder, waiting, endedBy].map(({ textContent }) => textContent),
      ...[notes, queuedFor, end].map(({ textContent }) => textContent.replace(timers, "")),
      ...state.holdings.filter(isHeld).map(({ name }) => name),
      state.key
    ].join("\n")
  }
}
