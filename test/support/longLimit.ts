/** In milliseconds, for a time limit that is not the subject of its test. A busy machine does not reach it. */
export const longLimit = 60_000
