/** Renders each `docs/pictures/x.d2` to `x.svg`. */
import { D2 } from "@terrastruct/d2"
import * as fs from "node:fs"
import * as path from "node:path"
import { root } from "../build/editions.mjs"

const folder = path.join(root, "docs/pictures")

export const drawPictures = async () => {
  const d2 = new D2()
  for (const file of fs.readdirSync(folder).filter((file) => file.endsWith(".d2"))) {
    // The second theme is for dark mode.
    const options = { themeID: 0, darkThemeID: 200, pad: 8 }
    const { diagram, renderOptions } = await d2.compile(fs.readFileSync(path.join(folder, file), "utf8"), options)
    fs.writeFileSync(path.join(folder, file.replace(/d2$/, "svg")), await d2.render(diagram, renderOptions))
  }
  // Its worker would keep the process alive.
  await d2.worker.terminate()
}
