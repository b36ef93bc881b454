/** What the tests and their processes, which run test/system/clients/packages/sqlWorker.ts, both know. */

export type Program =
  | "example"
  | "balance"
  | "withoutRowLock"
  | "lockInsideTransaction"
  | "fenced"
  | "fencedWithIdleTimeout"
  | "invoice"
  | "invoiceInTransaction"

export interface Request {
  readonly call: number
  readonly program: Program
  /** The account, or the key of the lock. */
  readonly id: string
}

export interface Reply {
  readonly call: number
  /** The number that the program returned, "done" if it returned none, or the text of its failure. */
  readonly outcome: number | string
}

export const idleTimeoutMillis = 1_000

/** Running it again does no harm, but running it twice at once does. */
export const invoiceEveryone =
  "insert into invoices select id from customers where not exists (select from invoices where customer = id)"
