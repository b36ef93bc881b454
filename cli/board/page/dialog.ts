/** The dialog that releases a key. It acts only on the holders that it names. */
import type { KeyState, ReleaseRequest } from "../messages.js"
import { ask } from "./board.js"
import { byId, element, setText } from "./dom.js"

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

export const confirmRelease = ({ key, keyText, kind, occupants }: KeyState): void => {
  if (kind === "flight") return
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

const release = async (request: ReleaseRequest): Promise<string> => {
  try {
    return await (await ask("/release", timeoutMillis, request)).text()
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
    const answer = await release({ ...target, force })
    if (chosen === target) setText(outcome, answer)
  })
}
