/** The required options of a cron job, for tests in which a run is neither limited nor restarted. */
export const plainCron = { maxRun: Infinity, recover: false } as const
