/** The loss of a lock stops the forks of its effect. forks.isolated.test.ts tests the fallback. */
import { forks } from "./forks.suite.js"

forks({ inPlace: true })
