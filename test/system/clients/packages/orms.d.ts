/** Rows and models of real database libraries, with types that compile without them. */

interface User {
  readonly name: string
  readonly createdAt: Date
}

/** Fills a table in a Postgres that runs in this process. */
export declare const openDrizzle: (rows: ReadonlyArray<object>) => Promise<{
  readonly all: () => Promise<Array<object>>
  readonly find: (id: number) => Promise<User | undefined>
  readonly close: () => Promise<void>
}>

export declare const Decimal: new(digits: string) => object
export declare const mongooseDocument: (fields: object) => object
export declare const sequelizeModel: (fields: object) => object
