export default defineNitroPlugin((app) => {
  if (import.meta.prerender) return
  const job = locks.cron("report", "* * * * * *", () => console.log("ticked"), { maxRun: Infinity, recover: false })
  app.hooks.hook("close", async () => {
    await job.stop()
    await locks.close()
    console.log("closed")
  })
})
