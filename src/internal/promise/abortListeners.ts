/** Many calls can share one signal, such as that of a shutdown, and Node searches all its listeners to add or remove one. */
const relays = new WeakMap<AbortSignal, { readonly listeners: Set<() => void>; readonly callAll: () => void }>()

/** Calls the listener when the signal is aborted. Returns a function that removes it. */
export const onAbort = (signal: AbortSignal, listener: () => void): () => void => {
  const relay = relays.getOrInsert(signal, { listeners: new Set(), callAll: () => listeners.forEach((one) => one()) })
  const listeners: Set<() => void> = relay.listeners
  if (listeners.size === 0) signal.addEventListener("abort", relay.callAll)
  listeners.add(listener)
  return () => {
    listeners.delete(listener)
    if (listeners.size === 0) signal.removeEventListener("abort", relay.callAll)
  }
}
