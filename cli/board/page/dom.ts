/** Texts reach the page only through `textContent`, so that keys and metadata stay text. */

export const byId = <E extends HTMLElement>(id: string, type: new() => E): E => {
  const found = document.getElementById(id)
  if (!(found instanceof type)) throw new Error(`There is no ${id}`)
  return found
}

export const element = <K extends keyof HTMLElementTagNameMap>(name: K, className = ""): HTMLElementTagNameMap[K] =>
  Object.assign(document.createElement(name), { className })

export const setText = (node: Element, text: string): void => {
  if (node.textContent !== text) node.textContent = text
}
