/** Long enough to see a timer that follows the `ttl`, or the reload of a cluster's map. */
import { testIdleLayers } from "./idle.js"

testIdleLayers(35)
