/** Many calls can share one signal, such as that of a shutdown, and Node warns about its eleventh listener. */
const listenersOf = new WeakMap<AbortSignal, Set<() => void>>()

/** Calls the listener when the signal is aborted. Returns a function that removes it. */
export const onAbort = (signal: AbortSignal, listener: () => void): () => void => {
  const listeners = listenersOf.get(signal) ?? new Set()
  if (listeners.size === 0) signal.addEventListener("abort", callListeners)
  listenersOf.set(signal, listeners.add(listener))
  return () => {
    listeners.delete(listener)
    if (listeners.size === 0) signal.removeEventListener("abort", callListeners)
  }
}

function callListeners(this: AbortSignal): void {
  for (const listener of listenersOf.get(this) ?? []) listener()
}
