/** Preload this file with `--import` to run the sources as the Effect 3 edition. */
import { registerHooks } from "node:module"
import { resolve } from "./resolve.mjs"

/** Imports inside packages resolve normally. So does `require`, which `resolve` itself uses. */
const isOurs = ({ conditions, parentURL }) => conditions.includes("import") && !parentURL?.includes("/node_modules/")

registerHooks({
  resolve: (specifier, context, next) => next((isOurs(context) ? resolve(specifier) : undefined) ?? specifier, context)
})
