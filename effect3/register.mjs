/** Preload this file with `--import` to run the sources as the Effect 3 edition. */
import { register } from "node:module"

register("./hooks.mjs", import.meta.url)
