import type { DlockPromise } from "effect-dlock"

type FindUser = (id: number) => Promise<{ name: string; createdAt: Date } | undefined>

export const memberSince = async (locks: DlockPromise.Instance, findUser: FindUser, id: number) => {
  const user = await locks.fanout(`user:${id}`, () => findUser(id), { keep: "1 minute", maxRun: "10 seconds" })
  return user?.createdAt.getUTCFullYear()
}
