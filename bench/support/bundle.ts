/**
 * Compiles the workers to plain JavaScript. They start three times as fast as with tsx, and there are dozens of them.
 */
import { bundle } from "../../test/support/bundle.js"

const source = new URL("../worker.ts", import.meta.url)

/** The worker for each edition. */
export const workerFiles = {
  4: new URL("../.build/worker.js", import.meta.url),
  3: new URL("../.build/effect3/worker.js", import.meta.url)
}

export const bundleWorkers = async () => {
  await bundle(source, new URL("./", workerFiles[4]), "4")
  await bundle(source, new URL("./", workerFiles[3]), "3")
}
