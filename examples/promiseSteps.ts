/** Waits for every step, and only then rethrows if one has failed. Use it in a job, in place of `Promise.all`. */
export const finishAll = async <A>(steps: ReadonlyArray<Promise<A>>) => {
  await Promise.allSettled(steps)
  return Promise.all(steps)
}
