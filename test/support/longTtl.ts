/**
 * A ttl in milliseconds whose first renewal comes after a test has timed out. With it, no expiry can stand in for a
 * release, and no renewal for a message.
 */
export const longTtl = 600_000
