/** Processes that write to PostgreSQL under a lock, while one of them freezes or dies, or Redis loses its data. */
import { beforeAll, describe, expect, it } from "vitest"
import { longTtl } from "../../support/longTtl.js"
import { waitFor } from "../../support/until.js"
import type { Program } from "./protocol.js"
import { idleTimeoutMillis } from "./protocol.js"
import type { Process } from "./stage.js"
import { setStage, shortTtl } from "./stage.js"

const stage = await setStage()

// No fault hits these two, so all tests can share them.
let second: Process
let third: Process
beforeAll(async () => {
  ;[second, third] = await Promise.all([stage.startProcess(), stage.startProcess()])
})

/** Starts a deposit in a new process, which then waits at the gate with both the lock and the row. */
const holdAt = async (at: "statement" | "commit", program: Program, ttl = shortTtl) => {
  const holder = await stage.startProcess(ttl)
  await stage.closeGate("accounts", at)
  const outcome = holder.run(program)
  await stage.untilAtGate()
  return { ...holder, outcome }
}

const freezeBeforeCommit = async (program: Program) => {
  const holder = await holdAt("statement", program)
  holder.freeze()
  await stage.openGate()
  return holder
}

describe("deposits in three processes", () => {
  /** The other two make five deposits each. When one of them has come as far as the first holder's row, `next` runs. */
  const overtake = async (program: Program, next: () => unknown) => {
    let hasPassed = false
    const outcomes = Promise.all(
      [second, third].flatMap(({ run }) =>
        Array.from({ length: 5 }, () =>
          run(program).finally(() => {
            hasPassed = true
          }))
      )
    )
    // On a slow machine, the example's idle timeout can free the row before anybody is seen waiting for it.
    await waitFor(() => hasPassed || stage.isRowAwaited())
    await next()
    expect(await outcomes).toEqual(Array(10).fill("done"))
  }

  const faults = {
    "a freeze before the commit that outlasts the lease": async (program: Program) => {
      const holder = await freezeBeforeCommit(program)
      await overtake(program, holder.thaw)
      await holder.outcome
    },
    "a freeze during the commit that outlasts the lease": async (program: Program) => {
      const holder = await holdAt("commit", program)
      holder.freeze()
      await overtake(program, stage.openGate)
      holder.thaw()
      await holder.outcome
    },
    "a kill during the commit": async (program: Program) => {
      await (await holdAt("commit", program)).kill()
      await overtake(program, stage.openGate)
    },
    "an empty restart of Redis": async (program: Program) => {
      const holder = await holdAt("commit", program, longTtl)
      await stage.redis.restart()
      await overtake(program, stage.openGate)
      await holder.outcome
    }
  }

  describe.each(Object.entries(faults))("under %s", (_, fault) => {
    it("the balance of examples/transactions.ts equals the committed deposits", async () => {
      expect(await second.run("balance")).toBe(0)
      await fault("example")
      const { cents, committed } = await stage.books()
      // A holder that wakes before its commit may also roll back.
      expect([10, 11]).toContain(committed)
      expect(cents).toBe(committed)
      expect(await second.run("balance")).toBe(committed)
    })

    it("a deposit is lost without the row lock", async () => {
      await fault("withoutRowLock")
      expect(await stage.books()).toEqual({ cents: 10, committed: 11 })
    })
  })
})

describe("the order of the lock and the transaction", () => {
  it.for(
    [
      ["a lock inside the transaction loses a deposit", { program: "lockInsideTransaction", cents: 1 }],
      ["a transaction inside the lock loses none", { program: "withoutRowLock", cents: 2 }]
    ] as const
  )("%s", async ([, { cents, program }]) => {
    await stage.closeGate("accounts", "commit")
    const first = second.run(program)
    await stage.untilAtGate()
    const next = third.run(program)
    await waitFor(() =>
      program === "lockInsideTransaction" ? stage.isRowAwaited() : stage.isLockAwaited(`account:${stage.account()}`)
    )
    await stage.openGate()
    expect(await Promise.all([first, next])).toEqual(["done", "done"])
    expect(await stage.books()).toEqual({ cents, committed: 2 })
  })
})

describe("a slow statement whose process is killed", () => {
  it.for(
    [
      ["still commits, so every customer gets two invoices", { program: "invoice", invoices: 200 }],
      ["is rolled back in an explicit transaction", { program: "invoiceInTransaction", invoices: 100 }]
    ] as const
  )("%s", async ([, { invoices, program }]) => {
    const holder = await stage.startProcess(shortTtl)
    await stage.closeGate("invoices", "statement")
    void holder.run(program)
    await stage.untilAtGate()
    await holder.kill()
    const next = second.run(program)
    await stage.untilAtGate(2)
    await stage.openGate()
    expect(await next).toBe("done")
    await stage.settled()
    expect(await stage.number("select count(*) from invoices")).toBe(invoices)
  })
})

describe("a holder that freezes after a fenced write in a transaction", () => {
  it("blocks the next holder with its row lock until it is gone", async () => {
    const holder = await freezeBeforeCommit("fenced")
    const next = second.run("fenced")
    const longer = `interval '${2 * idleTimeoutMillis} ms'`
    await waitFor(() => stage.sessions(`wait_event = 'transactionid' and query_start < now() - ${longer}`))
    await holder.kill()
    expect(await next).toBe("done")
  })

  it("loses its transaction to idle_in_transaction_session_timeout, and the next holder goes on", async () => {
    const holder = await freezeBeforeCommit("fencedWithIdleTimeout")
    // The next holder has no timeout, which a slow machine could reach.
    expect(await second.run("fenced")).toBe("done")
    holder.thaw()
    expect(await holder.outcome).toMatch(/LockLostError|SqlError/)
    expect(await stage.books()).toEqual({ cents: 1, committed: 1 })
  })
})
