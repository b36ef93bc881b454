/**
 * Makes a job's signal read the clock whenever it is read (R23, monotonic clocks). No timer fires between steps that do
 * no asynchronous I/O, so their job would otherwise never hear that its lease has ended.
 */
import { constVoid } from "effect/Function"
import * as Predicate from "effect/Predicate"
import type { Run } from "./jobs.js"

const runs = new WeakMap<AbortSignal, Run>()

/** The reasons of the signals that somebody has found aborted. A nested job's signal gets the reason of the outer one. */
const seenReasons = new WeakSet<object>()

/** Aborts a job's signal if that is due. Unlike a read of `aborted`, this does not count for `wasFoundAborted`. */
export const checkNow = (signal: AbortSignal): void => {
  if (signal.reason === undefined) runs.get(signal)?.check?.()
}

/**
 * Whether the job, a job nested in it, or a function such as `fetch` has found the signal aborted, and so may have left
 * work undone (R72, cron runs).
 */
export const wasFoundAborted = (signal: AbortSignal): boolean => seenReasons.has(signal.reason)

function aborted(this: AbortSignal): boolean {
  checkNow(this)
  const { reason } = this
  if (typeof reason === "object" && reason !== null && runs.get(this)?.hasSettled === false) seenReasons.add(reason)
  return reason !== undefined
}

function throwIfAborted(this: AbortSignal): void {
  if (this.aborted) throw this.reason
}

const members = {
  aborted: { get: aborted, configurable: true },
  throwIfAborted: { value: throwIfAborted, configurable: true, writable: true }
}

const observe = (signal: AbortSignal, run: Run): void => void runs.set(Object.defineProperties(signal, members), run)

/** `check` aborts the signal if that is due. It is called only until the run has settled. */
export const checkOnRead = (signal: AbortSignal, run: Run, check: () => void): void => {
  run.check = check
  observe(signal, run)
}

/** Node reads `aborted` when a combined signal gets a listener. After the abort, that listener is never called anyway. */
const noListeners = { addEventListener: { value: constVoid, configurable: true, writable: true } }

/**
 * Call it after the abort. It lets `wasFoundAborted` count the signals that `AbortSignal.any` has made of this one.
 * Only a private field of Node lists them. Where that is missing, their job must throw, as the manual advises.
 */
export const observeDependents = (signal: AbortSignal, run: Run): void => {
  const field = Object.getOwnPropertySymbols(signal).find(({ description }) => description === "kDependantSignals")
  const refs: unknown = field && Reflect.get(signal, field)
  for (const ref of Predicate.isIterable(refs) ? refs : []) {
    const dependent: unknown = Predicate.hasProperty(ref, "deref") && Predicate.isFunction(ref.deref) && ref.deref()
    if (dependent instanceof AbortSignal) observe(Object.defineProperties(dependent, noListeners), run)
  }
}
