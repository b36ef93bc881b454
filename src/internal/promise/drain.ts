/** Decides which work is stopped when `drainTimeout` has passed (R78, closing). */
import type { Run } from "./run.js"

/** A call, or a run of a shared job. */
export interface Work {
  readonly operation: string
  readonly inside: ReadonlyArray<Run>
  readonly isShielded: boolean
  onOverdue(): void
}

export interface Pending {
  readonly key: string | ReadonlyArray<string>
  readonly work: Work | undefined
}

/** The ids of the shared jobs that it is, waits for, or runs in. */
const idsOf = ({ key, work }: Pending): ReadonlyArray<string> =>
  [work?.operation === "fanout" ? key : [], work?.inside.flatMap(({ job }) => job?.id ?? []) ?? []].flat()

/**
 * Spares the calls with `abortJob: false` and those inside them. A shared job that one of them waits for, or runs in, is
 * spared with its callers and inner calls, because a restart would repeat the work that must finish.
 */
export const stopOverdue = (pending: ReadonlyArray<Pending>): void => {
  const spared = new Set<string>()
  const mustFinish = (one: Pending): boolean =>
    [one.work, ...one.work?.inside ?? []].some((work) => work?.isShielded) || idsOf(one).some((id) => spared.has(id))
  for (let size = -1; size < spared.size;) {
    size = spared.size
    for (const id of pending.filter(mustFinish).flatMap(idsOf)) spared.add(id)
  }
  for (const { work } of pending.filter((one) => !mustFinish(one))) work?.onOverdue()
}
