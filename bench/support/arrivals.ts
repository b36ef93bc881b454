/** Makes calls at random times, whether or not earlier ones have ended. Returns a function that stops it. */
export const startArrivals = (perSecond: number, call: () => void): () => void => {
  let dueAt = performance.now()
  const timer = setInterval(() => {
    for (const now = performance.now(); dueAt < now; dueAt -= Math.log(1 - Math.random()) * 1_000 / perSecond) call()
  }, 1)
  return () => clearInterval(timer)
}
