import type { DlockPromise } from "effect-dlock"

type Pool = { query(sql: string, values: Array<unknown>): Promise<{ rows: ReadonlyArray<unknown> }> }

export const setBalance = (locks: DlockPromise.Instance, pool: Pool, id: string, balance: number) =>
  locks.withLock(`account:${id}`, async ({ fencingToken }) => {
    const { rows } = await pool.query(
      "update accounts set balance = $1, fence = $2 where id = $3 and fence <= $2 returning id",
      [balance, fencingToken, id]
    )
    if (rows.length === 0) throw new Error("A later holder has written, or the account does not exist")
  })
