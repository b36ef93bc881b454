/**
 * Locks on several independent servers, where losing one server must not lose a grant.
 *
 * @module
 * @since 4.0.0
 */
import type * as Dlock from "./Dlock.js"

/**
 * The options of {@link Dlock.Options} without `replicas`, because a majority of servers takes their place.
 *
 * @since 4.0.0
 * @category Models
 */
export type Options = Omit<Dlock.Options, "replicas">

export { layerQuorum } from "./Dlock.js"
