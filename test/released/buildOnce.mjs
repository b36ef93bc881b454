/** Builds a folder that parallel processes need. One of them builds it, and it appears whole or not at all. */
import * as fs from "node:fs"
import * as path from "node:path"
import { setTimeout } from "node:timers/promises"

/** A build takes seconds. This ends the wait if another process has got the id of a builder that was killed. */
const buildMillisMax = 120_000

/** A symbolic link appears together with its content, which is the id of the process. */
const tryLock = (lock) => {
  try {
    fs.symlinkSync(String(process.pid), lock)
    return true
  } catch (error) {
    if (error.code === "EEXIST") return false
    throw error
  }
}

const isAbandoned = (lock) => {
  try {
    process.kill(Number(fs.readlinkSync(lock)), 0)
    return fs.lstatSync(lock).mtimeMs < Date.now() - buildMillisMax
  } catch (error) {
    return error.code !== "ENOENT"
  }
}

/** `build` fills the empty folder that it gets. Two processes that find an abandoned lock may both call it. */
export const buildOnce = async (folder, build) => {
  const lock = `${path.resolve(folder)}.lock`
  fs.mkdirSync(path.dirname(lock), { recursive: true })
  while (!tryLock(lock)) {
    if (isAbandoned(lock)) fs.rmSync(lock, { force: true })
    else await setTimeout(100)
  }
  const partial = fs.mkdtempSync(`${path.resolve(folder)}.partial-`)
  try {
    if (fs.existsSync(folder)) return
    await build(partial)
    fs.renameSync(partial, folder)
  } catch (error) {
    if (!fs.existsSync(folder)) throw error
  } finally {
    for (const file of [partial, lock]) fs.rmSync(file, { recursive: true, force: true })
  }
}
