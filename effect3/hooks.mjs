import { resolve as resolved } from "./resolve.mjs"

/** Imports inside packages resolve normally. */
const isPackage = (url) => url?.includes("/node_modules/") ?? false

export const resolve = (specifier, context, next) =>
  next((isPackage(context.parentURL) ? undefined : resolved(specifier)) ?? specifier, context)
