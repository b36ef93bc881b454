import { testIdleLayers } from "./idle.js"

testIdleLayers(1.5)
