// Each project of vitest loads its global setup for itself, but all in one process.
const shared: typeof globalThis & { dlockSetUp?: Map<string, Promise<void>> } = globalThis

/** Does the work of a global setup for the first project that needs it. */
export const oncePerRun = (name: string, work: () => Promise<unknown>): Promise<void> => {
  const all = shared.dlockSetUp ??= new Map<string, Promise<void>>()
  const done = all.get(name) ?? work().then(() => {})
  all.set(name, done)
  return done
}
