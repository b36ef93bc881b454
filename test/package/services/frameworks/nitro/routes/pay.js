export default defineEventHandler(() => locks.withLock("pay", () => "paid"))
