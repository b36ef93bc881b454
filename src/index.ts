/**
 * @since 4.0.0
 */
export * as Dlock from "./Dlock.js"

/**
 * @since 4.0.0
 */
export * as DlockError from "./DlockError.js"

/**
 * @since 4.2.0
 */
export * as DlockPromise from "./DlockPromise.js"

/**
 * @since 4.0.0
 */
export * as Fanout from "./Fanout.js"

/**
 * @since 4.0.0
 */
export * as Fencing from "./Fencing.js"

/**
 * @since 4.0.0
 */
export * as Lock from "./Lock.js"

/**
 * @since 4.0.0
 */
export * as Operations from "./Operations.js"

/**
 * @since 4.0.0
 */
export * as PubSubLayer from "./PubSubLayer.js"

/**
 * @since 4.0.0
 */
export * as ReadWriteLock from "./ReadWriteLock.js"

/**
 * @since 4.0.0
 */
export * as RedisLayer from "./RedisLayer.js"

/**
 * @since 4.0.0
 */
export * as Semaphore from "./Semaphore.js"

/**
 * @since 4.0.0
 */
export * as Singleton from "./Singleton.js"

/**
 * @since 4.0.0
 */
export * as Ticket from "./Ticket.js"
