/**
 * Compiles the workers to plain JavaScript. They start three times as fast as with tsx, and there are dozens of them.
 */
import { indexOf, latest } from "../../test/released/releases.js"
import { bundle, libraryAt } from "../../test/support/bundle.js"

const source = new URL("../worker.ts", import.meta.url)

/** The worker for each edition: the same sources on Effect 4 and on Effect 3, and the last release. */
export const workerFiles = {
  4: new URL("../.build/worker.js", import.meta.url),
  3: new URL("../.build/effect3/worker.js", import.meta.url),
  released: new URL("../.build/released/worker.js", import.meta.url)
}

export const bundleWorkers = async () => {
  await bundle(source, new URL("./", workerFiles[4]), "4")
  await bundle(source, new URL("./", workerFiles[3]), "3")
  await bundle(source, new URL("./", workerFiles.released), "4", libraryAt(indexOf(latest)))
}
