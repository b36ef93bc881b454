/** Real clients of PostgreSQL, with types that compile without them. Each takes a connection that the caller ends. */

export interface Connection {
  /** With `query_timeout`, the client stops waiting after so many milliseconds. */
  readonly query: <Row = unknown>(
    statement: string | { readonly text: string; readonly query_timeout: number }
  ) => Promise<{ readonly rows: ReadonlyArray<Row> }>
  readonly end: () => Promise<void>
}

export declare const connect: (url: string) => Promise<Connection>

/** Reads the account and adds a cent, in a transaction of Drizzle. */
export declare const depositWithDrizzle: (connection: Connection, id: string) => Promise<void>

export declare const migrateWithDrizzle: (connection: Connection, migrationsFolder: string) => Promise<void>

export interface Account {
  cents: number
  readonly reload: () => Promise<unknown>
  readonly save: () => Promise<unknown>
}

/** Sequelize has a pool of its own. */
export declare const openSequelize: (url: string) => {
  readonly findAccount: (id: string) => Promise<Account>
  readonly close: () => Promise<void>
}
