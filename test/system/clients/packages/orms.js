import { PGlite } from "@electric-sql/pglite"
import { eq } from "drizzle-orm"
import { bigint, customType, doublePrecision, integer, jsonb, pgTable, text, timestamp } from "drizzle-orm/pg-core"
import { drizzle } from "drizzle-orm/pglite"
import mongoose from "mongoose"
import { DataTypes, Sequelize } from "sequelize"

export { Decimal } from "decimal.js"

const users = pgTable("users", {
  id: integer(),
  name: text(),
  createdAt: timestamp({ withTimezone: true }),
  visits: bigint({ mode: "bigint" }),
  photo: customType({ dataType: () => "bytea" })(),
  score: doublePrecision(),
  settings: jsonb()
})

export const openDrizzle = async (rows) => {
  const postgres = new PGlite()
  await postgres.exec(
    `create table users (id int, name text, "createdAt" timestamptz, visits int8, photo bytea, score float8, settings jsonb)`
  )
  const db = drizzle({ client: postgres })
  await db.insert(users).values(rows)
  return {
    all: () => db.select().from(users).orderBy(users.id),
    find: async (id) => (await db.select().from(users).where(eq(users.id, id)))[0],
    close: () => postgres.close()
  }
}

const Order = mongoose.model("Order", new mongoose.Schema({ at: Date }, { autoCreate: false, autoIndex: false }))

export const mongooseDocument = (fields) => Order.hydrate(fields)

// Building a model needs no connection, and so no driver.
const sequelize = new Sequelize({ dialect: "postgres", dialectModule: {} })

export const sequelizeModel = (fields) => sequelize.define("Order", { at: DataTypes.DATE }).build(fields)
