import { releases } from "./releases.js"
import { compareTypes } from "./types.suite.js"

compareTypes(releases.slice(1, -1))
