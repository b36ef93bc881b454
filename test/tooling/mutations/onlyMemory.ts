/** Skips the slow twin of each test that runs in memory and on Redis. Stryker overwrites `testNamePattern`. */
import { beforeEach } from "vitest"

beforeEach(({ skip, task }) => skip(/\(Redis\)|side by side/.test(task.fullName)))
