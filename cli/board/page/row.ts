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
  if (minutes < 120) return `${minutes} min`
  const hours = Math.floor(minutes / 60)
  return hours < 48 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`
}

/** In percent of the timeline. What is beyond an edge stays just outside, because browsers limit lengths. */
const positionOf = (time: number, now: number): number =>
  Math.min(110, Math.max(-10, 100 * (1 - (now - time) / windowMillis)))

export const isHeld = ({ end }: Holding): boolean => end === undefined

export const isFree = ({ holdings, notes, waiting }: KeyState): boolean =>
  !holdings.some(isHeld) && notes === "" && waiting === 0

export const endedAs = ({ holdings }: KeyState, how: "lost" | "unknown"): ReadonlyArray<Holding> =>
  holdings.filter(({ end }) => end?.how === how)

/** How and when these holders have vanished, and their names. */
const describeEnds = (ended: ReadonlyArray<Holding>, now: number): readonly [what: string, names: string] => {
  if (ended.length === 0) return ["", ""]
  const ages = new Set(ended.map(({ until = 0 }) => formatMillis(now - until)))
  const when = [...ages].toSpliced(1, ages.size - 2).join(" to ")
  const names = [...new Set(ended.map(({ name }) => name))].join(", ")
  if (ended[0]?.end?.how === "unknown") return [`end unknown, last seen ${when} ago: `, names]
  const times = ended.length > 1 ? `${ended.length} times, ` : ""
  return [`lost ${times}${when} ago by `, names]
}

const noticedAt = (ended: ReadonlyArray<Holding>): number => ended.at(-1)?.end?.noticedAt ?? 0

/** The latest ends come first. Earlier losses stay, because the summary counts them. */
const endsOf = (state: KeyState) => {
  const lost = endedAs(state, "lost")
  const unknown = endedAs(state, "unknown")
  return noticedAt(unknown) > noticedAt(lost) ? { latest: unknown, earlier: lost } : { latest: lost, earlier: [] }
}

/** When the first lease ends, as in `dlock ls`, or else the reservation. */
const describeLeft = ({ holdings, occupants }: KeyState, now: number): string => {
  const leaseEnd = holdings.filter(isHeld).reduce((first, { expiresAt }) => Math.min(first, expiresAt), Infinity)
  if (leaseEnd < Infinity) return `lease ends in ${formatMillis(leaseEnd - now)}`
  const reservation = occupants.find((one) => one.reservation)?.reservation
  return reservation === undefined ? "" : `${formatMillis(reservation.until - now)} left`
}

/** Redis counts the processes that wait for a shared job, and not their callers. */
const describeWaiting = ({ kind, waiting }: KeyState): string => {
  if (waiting === 0) return "–"
  return kind === "flight" ? `${waiting} ${waiting === 1 ? "process" : "processes"}` : String(waiting)
}

/** People paste it into a shell, so it leaves out an id that single quotes do not make safe. */
const cancelCommandOf = ({ key, keyText }: KeyState): string => {
  if (key !== keyText || /^-|['\\]/.test(key)) return "dlock cancel ID"
  return /^[\w/:.-]+$/.test(key) ? `dlock cancel ${key}` : `dlock cancel '${key}'`
}

const kindNames = { lock: "lock", semaphore: "semaphore", readWriteLock: "read-write lock", flight: "shared job" }

/** Only their age tells the holders in one process apart. */
const withAges = (state: KeyState, now: number): KeyState => ({
  ...state,
  occupants: state.occupants.map((one) => {
    const held = one.reservation ??
      state.holdings.find((holding) => isHeld(holding) && holding.fencingToken === one.fencingToken)
    return held === undefined ? one : { ...one, label: `${one.label}, held for ${formatMillis(now - held.from)}` }
  })
})

/** The times in the page's own texts and in the notes of `dlock ls`. */
const timers = /( [\d.]+ ?(ms|s|min|m|h|d)\b)+/g

const graphemes = new Intl.Segmenter()

/** The blocks of Unicode that are written from right to left. Two halves of such a text would swap their places. */
const rightToLeft = /[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]/u

/** Metadata tells most at its beginning, and names of processes differ at their end. So a column cuts the middle. */
const setName = (box: HTMLElement, text: string, title = text): void => {
  if (box.title !== title) box.title = title
  if (box.textContent === text) return
  if (text.length <= 16 || rightToLeft.test(text)) return setText(box, text)
  const middle = graphemes.segment(text).containing(text.length / 2)?.index
  const [head, tail] = [element("span", "head"), element("span", "tail")]
  head.append(text.slice(0, middle))
  tail.append(Object.assign(element("span"), { dir: "ltr", textContent: text.slice(middle) }))
  box.replaceChildren(head, tail)
}

/** A narrow column cuts its text. */
const setLine = (line: HTMLElement, text: string): void => {
  setText(line, text)
  if (line.title !== text) line.title = text
}

export class Row {
  readonly element = element("tr")
  private readonly key = element("div", "key")
  private readonly kind = element("span")
  private readonly button = element("button")
  private readonly holder = element("div", "name")
  private readonly notes = element("small", "waits")
  private readonly command = element("small", "command")
  private readonly heldFor = element("div")
  private readonly left = element("small")
  private readonly waiting = element("div")
  private readonly queuedFor = element("small")
  private readonly timeline = element("div", "timeline")
  private readonly end = element("span")
  private readonly endedBy = element("div", "name")
  private readonly earlierEnd = element("span", "earlier")
  private bars: ReadonlyArray<{ readonly bar: HTMLElement; readonly span: Span }> = []

  /** `now` is the time of the reading that the row shows. */
  constructor(public state: KeyState, private now: number, release: (state: KeyState) => void) {
    const [belowKey, belowTimeline] = [element("small"), element("small", "lost")]
    setText(this.key, state.keyText)
    setText(this.button, state.kind === "flight" ? "Cancel…" : "Release…")
    this.button.addEventListener("click", () => release(withAges(this.state, this.now)))
    belowKey.append(this.button, this.kind)
    belowTimeline.append(this.end, this.endedBy, this.earlierEnd)
    const cells = [
      [this.key, belowKey],
      [this.holder, state.kind === "flight" ? this.command : this.notes],
      [this.heldFor, this.left],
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
    const isCancellable = kind === "flight" && first !== undefined
    this.button.disabled = occupants.length === 0 && !isCancellable
    setLine(this.command, isCancellable ? cancelCommandOf(state) : "")
    setText(this.kind, [kindNames[kind], ...usage ? [usage] : []].join(", "))
    const more = others.length > 0 ? ` and ${others.length} more` : ""
    const holder = [...idle, ...first ? [first.name + more] : []].join(", ") || (isFree(state) ? "free" : "nobody")
    setName(this.holder, holder, occupants.map(({ label }) => label).join("\n") || holder)
    setLine(this.notes, notes)
    setText(this.waiting, describeWaiting(state))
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
    const { holdings, occupants, queues, waiting } = this.state
    const first: Span | undefined = holdings.find(isHeld) ?? occupants.find((one) => one.reservation)?.reservation
    const queue = queues.at(-1)
    const { earlier, latest } = endsOf(this.state)
    const [what, names] = describeEnds(latest, now)
    setText(this.heldFor, first === undefined ? "–" : formatMillis(now - first.from))
    setLine(this.left, describeLeft(this.state, now))
    setLine(this.queuedFor, waiting > 0 && queue ? `queue seen for ${formatMillis(now - queue.from)}` : "")
    setLine(this.end, what)
    setName(this.endedBy, names)
    setLine(this.earlierEnd, describeEnds(earlier, now).join(""))
  }

  /** All that the row shows, for the filter. Without its timers, or rows would come and go as those run. */
  get text(): string {
    const { earlierEnd, end, endedBy, holder, key, kind, notes, queuedFor, state, waiting } = this
    return [
      ...[key, kind, holder, waiting, endedBy].map(({ textContent }) => textContent),
      ...[notes, queuedFor, end, earlierEnd].map(({ textContent }) => textContent.replace(timers, "")),
      ...state.holdings.filter(isHeld).map(({ name }) => name),
      state.key
    ].join("\n")
  }
}
