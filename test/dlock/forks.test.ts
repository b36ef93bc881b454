/** The loss of a lock stops the forks of its effect. `test/isolated` has the same tests for the fallback. */
import { forks } from "./forks.suite.js"

forks({ inPlace: true })
