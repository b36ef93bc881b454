/** Copies the manual, its pictures and the examples into a package. */
import * as fs from "node:fs"
import * as path from "node:path"
import { root } from "./editions.mjs"
import { addresses } from "./release.mjs"

const filesBelow = (folder) =>
  fs.readdirSync(path.join(root, folder), { recursive: true, encoding: "utf8" })
    .map((file) => path.posix.join(folder, file.replaceAll("\\", "/")))

/** The demo is left out, because it runs only in the repository. */
export const examples = fs.readdirSync(path.join(root, "examples")).filter((file) => file.endsWith(".ts"))
  .map((file) => `examples/${file}`)

/** The sources of the Next.js application, without what installing and running it leaves in its folder. */
export const nextApp = [
  ...["lib", "app"].flatMap((folder) => filesBelow(`examples/next/${folder}`)).filter((file) => /\.tsx?$/.test(file)),
  ...["instrumentation.ts", "package.json", "tsconfig.json"].map((file) => `examples/next/${file}`)
]

/** The packaged files, by their paths in the repository. */
const packed = [
  "README.md",
  ...filesBelow("docs").filter((file) => /\.(md|json|yml|svg|png)$/.test(file)),
  ...examples,
  ...nextApp
]

/** A relative link: the mark of a picture, the text, which can contain brackets, the target and its anchor. */
export const link = /(!?)\[((?:[^\][]|\[[^\]]*\])*)\]\((?!\w+:|#)([^)#\s]+)(#[^)\s]*)?\)/g

/**
 * Rewrites the links of a document so that none is broken. `present` lists the files that ship with it, by their paths
 * in the repository. A link to any other file points to the repository on the web, or becomes plain text if the
 * repository has no address.
 */
export const linked = (file, text, present, repository) =>
  text.replace(link, (whole, mark, words, to, anchor = "") => {
    const target = path.posix.join(path.posix.dirname(file), to)
    if (present.includes(target.replace(/\/$/, ""))) return whole
    if (repository === undefined) return words
    return `${mark}[${words}](${repository}/${mark === "" ? "blob" : "raw"}/HEAD/${target}${anchor})`
  })

const repository = addresses.repository?.url.replace(/^git\+|\.git$/g, "")

/** Uses docs/cli.md as the README, because users of the command line need no other document. */
export const writeCliReadme = (folder) => {
  const file = "docs/cli.md"
  const text = fs.readFileSync(path.join(root, file), "utf8")
  fs.writeFileSync(path.join(folder, "README.md"), linked(file, text, [], repository))
}

export const writeDocuments = (folder) => {
  const present = [...packed, ...packed.map(path.posix.dirname), "CHANGELOG.md"]
  for (const file of packed) {
    const target = path.join(folder, file)
    fs.mkdirSync(path.dirname(target), { recursive: true })
    const content = fs.readFileSync(path.join(root, file))
    fs.writeFileSync(target, file.endsWith(".md") ? linked(file, content.toString(), present, repository) : content)
  }
}
