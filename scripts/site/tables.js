// Runs in the browser. Gives each cell the heading of its column, which style.css shows where a table is too wide.
for (const cell of globalThis.document.querySelectorAll(".tsd-typography td")) {
  cell.dataset.heading = cell.closest("table").rows[0].cells[cell.cellIndex].textContent
}
