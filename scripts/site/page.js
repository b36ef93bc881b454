// Runs in the browser, and adapts typedoc's pages to narrow screens and to the keyboard.
/* global document, MutationObserver */

// Where a table is too wide, style.css shows the heading of a column in each of its cells.
for (const cell of document.querySelectorAll(".tsd-typography td")) {
  cell.dataset.heading = cell.closest("table").rows[0].cells[cell.cellIndex].textContent
}

// These can scroll, which the keyboard can only do once they have the focus.
for (const block of document.querySelectorAll(".tsd-typography :is(pre code, table)")) block.tabIndex = 0

// A screen reader misses a link inside the button that opens a group. A section can do without its permalink.
for (const link of document.querySelectorAll("summary .tsd-anchor-icon")) link.remove()

const sidebar = document.querySelector("#tsd-nav-container")

/** In the sidebar, such a link becomes the first entry of its group. */
const moveLinks = () => {
  for (const link of sidebar.querySelectorAll("summary > a")) {
    const [title, entry] = [document.createElement("span"), document.createElement("li")]
    link.closest("details").querySelector("ul").prepend(entry)
    link.replaceWith(title)
    title.append(...link.childNodes)
    link.textContent = "Overview"
    entry.append(link)
  }
}

// typedoc fills the sidebar after the page has loaded.
new MutationObserver(moveLinks).observe(sidebar, { childList: true })
moveLinks()
