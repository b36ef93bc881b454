import { clientSuite } from "./client.suite.js"
import { worlds } from "./processes.js"

for (const world of worlds) clientSuite(world)
