/**
 * Loading a client blocks the event loop for up to a second. A file with concurrent tests imports this module, so that
 * no test loads a client while another one measures time.
 */
import { load } from "./clients.js"

await Promise.all([load("redis"), load("redis5"), load("redis5.0"), load("@effect/platform-node/NodeRedis")])
