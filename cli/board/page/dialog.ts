/** The dialogs that release a key and cancel a shared job. They act only on the holders that they name. */
import type { CancelRequest, KeyState, ReleaseRequest } from "../messages.js"
import { ask } from "./board.js"
import { byId, element, setText } from "./dom.js"
import { isHeld } from "./row.js"

const dialog = byId("confirm", HTMLDialogElement)
const choices = byId("choices", HTMLFieldSetElement)
const outcome = byId("outcome", HTMLElement)
const actions = [[byId("ask", HTMLButtonElement), false], [byId("force", HTMLButtonElement), true]] as const

/** Longer than the board waits for Redis, so that the operator learns why that has failed. */
const timeoutMillis = 10_000

let chosen: Omit<ReleaseRequest, "force"> | undefined

const choose = (next: typeof chosen): void => {
  chosen = next
  setText(outcome, "")
  for (const [button] of actions) button.disabled = next === undefined
}

const cancelOutcome = byId("cancel-outcome", HTMLElement)

let chosenRun: CancelRequest | undefined

const confirmCancel = ({ holdings, key, keyText }: KeyState): void => {
  const run = holdings.find(isHeld)
  if (run === undefined) return
  chosenRun = { key, from: run.from }
  setText(byId("job", HTMLElement), keyText)
  setText(byId("runner", HTMLElement), run.name)
  setText(cancelOutcome, "")
  byId("confirm-cancel", HTMLDialogElement).showModal()
}

export const confirmRelease = (state: KeyState): void => {
  const { key, keyText, kind, occupants } = state
  if (kind === "flight") return confirmCancel(state)
  const all = { label: `all of these (${occupants.length})`, tokens: occupants.map(({ fencingToken }) => fencingToken) }
  const each = occupants.map(({ fencingToken, label }) => ({ label, tokens: [fencingToken] }))
  const reserved = occupants.filter(({ reservation }) => reservation).map(({ fencingToken }) => fencingToken)
  const isOnly = each.length === 1
  choices.replaceChildren(...[...each, ...isOnly ? [] : [all]].map(({ label, tokens }) => {
    const [line, radio] = [element("label"), element("input")]
    Object.assign(radio, { type: "radio", name: "holder", checked: isOnly })
    radio.addEventListener("change", () => choose({ key, kind, fencingTokens: tokens, reserved }))
    line.append(radio, label)
    return line
  }))
  choose(isOnly ? { key, kind, fencingTokens: all.tokens, reserved } : undefined)
  setText(byId("which", HTMLElement), keyText)
  dialog.showModal()
}

const send = async (path: string, request: ReleaseRequest | CancelRequest): Promise<string> => {
  try {
    return await (await ask(path, timeoutMillis, request)).text()
  } catch {
    return "The board is not responding. It may still act on this choice, but on no later holder."
  }
}

for (const [button, force] of actions) {
  button.addEventListener("click", async ({ detail }) => {
    const target = chosen
    // The second click of a double click can land on a dialog that the first has opened.
    if (target === undefined || detail > 1) return
    setText(outcome, "…")
    const answer = await send("/release", { ...target, force })
    if (chosen === target) setText(outcome, answer)
  })
}

byId("cancel", HTMLButtonElement).addEventListener("click", async ({ detail }) => {
  const target = chosenRun
  if (target === undefined || detail > 1) return
  setText(cancelOutcome, "…")
  const answer = await send("/cancel", target)
  if (chosenRun === target) setText(cancelOutcome, answer)
})
