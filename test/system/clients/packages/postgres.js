import { eq } from "drizzle-orm"
import { drizzle } from "drizzle-orm/node-postgres"
import { migrate } from "drizzle-orm/node-postgres/migrator"
import { integer, pgTable, text } from "drizzle-orm/pg-core"
import pg from "pg"
import { DataTypes, Sequelize } from "sequelize"

export const connect = async (url) => {
  // The next query reports a lost connection. Without a listener, the event would end the process.
  const client = new pg.Client(url).on("error", () => {})
  await client.connect()
  return client
}

const accounts = pgTable("accounts", { id: text(), cents: integer() })

export const depositWithDrizzle = (connection, id) =>
  drizzle(connection).transaction(async (tx) => {
    const [{ cents }] = await tx.select().from(accounts).where(eq(accounts.id, id))
    await tx.update(accounts).set({ cents: cents + 1 }).where(eq(accounts.id, id))
  })

export const migrateWithDrizzle = (connection, migrationsFolder) => migrate(drizzle(connection), { migrationsFolder })

export const openSequelize = (url) => {
  const sequelize = new Sequelize(url, { dialectModule: pg, logging: false })
  const Account = sequelize.define(
    "Account",
    { id: { type: DataTypes.TEXT, primaryKey: true }, cents: DataTypes.INTEGER },
    { tableName: "accounts", timestamps: false }
  )
  return { findAccount: (id) => Account.findByPk(id, { rejectOnEmpty: true }), close: () => sequelize.close() }
}
