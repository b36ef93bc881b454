/** Gets promtool before any test runs, so that no test's time goes to the download. */
import { prepareTool } from "../../support/tools.js"

export default function setup(): void {
  prepareTool("promtool")
}
