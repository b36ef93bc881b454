import type { DlockPromise } from "effect-dlock"

type FindUser = (id: number) => Promise<{ name: string } | undefined>

export const findOr404 = async (
  locks: DlockPromise.Instance,
  id: number,
  findUser: FindUser,
  notFound: () => Error
) => {
  const user = await locks.fanout(`user:${id}`, () => findUser(id), { maxRun: "10 seconds" })
  if (user === undefined) throw notFound() // such as `new NotFoundException()`
  return user
}
