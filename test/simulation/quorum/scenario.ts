/**
 * The faults of a world, chosen by its seed. A `storm` has all kinds. A world with a single kind has a stronger
 * guarantee:
 *
 * - `one away`: one server becomes unavailable and stays so. No process waits for it more than once.
 * - `one refuses`: one server starts to refuse all scripts. No caller notices.
 * - `majority lost`: a majority becomes unavailable. No call fails with `Held`, because no majority confirms that.
 * - `one slow`: one server is slow and connections are cut. Abandoned tokens are removed before they expire.
 * - `restarts`: the servers restart without data, one at a time. A sole holder does not lose its lock.
 */
export type Scenario = "storm" | "one away" | "one refuses" | "majority lost" | "one slow" | "restarts"

export const scenarioOf = (seed: number): Scenario => {
  switch (seed % 8) {
    case 1:
      return "one refuses"
    case 3:
      return "one slow"
    case 5:
      return "one away"
    case 6:
      return "majority lost"
    case 7:
      return "restarts"
    default:
      return "storm"
  }
}

/** Matches the names of the faults that each scenario allows. */
export const mayHappen: Readonly<Record<Scenario, RegExp>> = {
  storm: /./,
  "one away": /^$/,
  "one refuses": /^$/,
  "majority lost": /^$/,
  "one slow": /cut/,
  restarts: /restarted/
}
