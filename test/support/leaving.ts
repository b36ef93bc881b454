/** The terms of a token that leaves, for tests that call leave.lua themselves. */

/** The token leaves nothing behind. */
export const plainRelease = { tombstoneUntil: 0, reserveMillis: 0, wasLost: false }
