// Draws the pictures and writes `site`: the documents and the API of both editions, with a search.
import * as fs from "node:fs"
import * as path from "node:path"
import { Application } from "typedoc"
import { editions, root } from "../build/editions.mjs"
import { addresses } from "../build/release.mjs"
import { writePages } from "./pages.mjs"
import { drawPictures } from "./pictures.mjs"

const made = path.join(root, "scripts/site/.build")

/** Runs typedoc. A broken link in a comment is an error. */
const run = async (options, write) => {
  const app = await Application.bootstrap({ logLevel: "Warn", ...options })
  const project = await app.convert()
  if (project === undefined) throw new Error("typedoc could not read its input")
  const before = app.logger.warningCount
  app.validate(project)
  if (app.logger.warningCount > before) process.exitCode = 1
  await write(app, project)
  if (app.logger.hasErrors()) process.exitCode = 1
}

const modules = fs.readdirSync(path.join(root, "src")).filter((file) => /^[A-Z]/.test(file))

/** The members that most programs use first. */
const first = ["withLock", "fanout", "semaphore", "singleton", "layerRedis", "layerMemory"]

/**
 * Moves the re-exports of `Dlock` into the categories that they have in their own modules. typedoc would list them
 * under "Other".
 */
const arrange = (project) => {
  const categories = new Map(
    project.children.flatMap((module) =>
      (module.categories ?? []).flatMap(({ children, title }) =>
        title === "Other" ? [] : children.map((id) => [id, title])
      )
    )
  )
  const dlock = project.children.find(({ name }) => name === "Dlock")
  const rank = ({ name }) => first.includes(name) ? first.indexOf(name) : first.length
  const members = [...dlock.children].sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name))
  const titles = ["Combinators", "Constructors", "Layers", "Operations", "Errors", "Models", "Services"]
  dlock.categories = titles.map((title) => ({
    title,
    children: members.filter(({ id, target }) => (categories.get(target ?? id) ?? "Services") === title).map(({ id }) =>
      id
    )
  })).filter(({ children }) => children.length > 0)
}

/** Writes the API of one edition as JSON. The site merges both editions. */
const readApi = async (edition) => {
  const file = path.join(made, `${edition.name}.json`)
  await run({
    name: `Effect ${edition.version.charAt(0)}`,
    entryPoints: modules.map((file) => path.join(root, "src", file)),
    tsconfig: path.join(root, edition.tsconfig),
    // `npm run check` already checks the types.
    skipErrorChecking: true,
    excludeExternals: true,
    disableSources: true,
    // The internal parts of a public type have no pages of their own.
    validation: { notExported: false },
    // Comments from dependencies link to symbols that this site does not have.
    externalSymbolLinkMappings: { "*": { "*": "#" } }
  }, (app, project) => app.generateJson(project, file))
  const project = JSON.parse(fs.readFileSync(file, "utf8"))
  arrange(project)
  fs.writeFileSync(file, JSON.stringify(project))
  return file
}

fs.rmSync(made, { recursive: true, force: true })
await drawPictures()
const apis = []
for (const edition of editions) apis.push(await readApi(edition))
const [readme, ...projectDocuments] = writePages(made)
await run({
  name: "effect-dlock",
  entryPointStrategy: "merge",
  entryPoints: apis,
  // Effect 4 comes first.
  sort: ["kind"],
  readme,
  projectDocuments,
  searchInComments: true,
  searchInDocuments: true,
  highlightLanguages: ["bash", "javascript", "json", "lua", "sql", "typescript", "yaml"],
  customCss: path.join(root, "scripts/site/style.css"),
  navigationLinks: addresses.repository === undefined ? {} : { GitHub: addresses.bugs.url.replace("/issues", "") },
  hideGenerator: true
}, (app, project) => app.generateDocs(project, path.join(root, "site")))
