/** Texts that `scripts/build/cli.mjs` inserts. */
declare module "*.html" {
  const text: string
  export default text
}

declare module "*.css" {
  const text: string
  export default text
}

/** The complete script of the page. */
declare module "page:script" {
  const text: string
  export default text
}
