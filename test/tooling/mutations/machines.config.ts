/** For the mutations of the machines: only their tables, without servers, in one process. */
import { defineConfig } from "vitest/config"

export default defineConfig({
  test: { include: ["test/internal/**/{lease,flight,socket}Machine.test.ts"], isolate: false, fileParallelism: false }
})
