/** The times and sizes that no option sets. */
import * as Schedule from "effect/Schedule"

/** How often to check that messages arrive while a waiter depends on them. */
export const probeEveryMillis = 500

/** How long the first wait after a quiet time can stay unchecked. */
export const probeAfterMillis = 100

/** If a timer is that late, this process was blocked. The store may have answered in time. */
export const timerLagMillis = 50

/** How often a waiter asks the store while messages cannot reach it. */
export const unsubscribedHeartbeatMillis = 1_000

/**
 * The time between the requests of several waiters after a holder has died. The first in the queue asks first (R10).
 */
export const waiterStaggerMillis = 20

/** The number of keys that one command renews. Redis needs about half a millisecond for them. */
export const renewalsMax = 32

/** The pause between two batches of renewals. The event loop runs in between. */
export const batchPauseMillis = 4

/** How long the pauses can delay a renewal in all. Two thirds of the ttl are left when it is due. */
export const pausesMillisMax = (ttlMillis: number): number => ttlMillis / 6

/** The longest time for which a waiter counts as alive without a heartbeat (R14). */
export const livenessMillisMax = 10_000

/** When to repeat a refresh that failed. */
export const retryRefreshMillis = (ttlMillis: number): number => Math.min(1_000, Math.max(50, ttlMillis / 10))

/** The first pause before a request that must arrive is repeated. It doubles each time, up to the maximum. */
export const retryDelayMillis = 100
export const retryDelayMillisMax = 2_000

/** How long closing waits for pending requests. A dead connection must not delay it more. */
export const closeWithin = "1 second"

/** The pauses while Redis is away. They grow, and differ between processes. */
export const reconnectBackoff = Schedule.jittered(
  Schedule.min([Schedule.exponential("100 millis"), Schedule.spaced("5 seconds")])
)

// --------------------------------------------------------------------------------------------------------- connections

/** When an unanswered PING means that messages do not arrive: after that time, and that many round trips. */
export const suspectAfterMillis = 300
export const suspectAfterRoundTrips = 3

/** How long Redis can leave commands unanswered before it is asked on a second connection. */
export const silentMillis = 1_000

/** How often to look whether anything has arrived on a connection that owes an answer. */
export const listenEveryMillis = 250

/** How long Redis has to answer on the second connection. With the handshake, that takes about six round trips. */
export const reachMillisMax = 3_000

/** The number of characters from which the upload of a request may pass for silence. */
export const longRequestLength = 8_192

/** Long enough for the event loop to read its sockets. */
export const readMillis = 5

/** The pause before a command is repeated that no server of a cluster could take. */
export const askClusterMillis = 50
/** The longest pause between two requests for the slots while a server is away. */
export const askClusterMillisMax = 500

// ------------------------------------------------------------------------------------------------------------- quorums

/** How long the first callers wait for the other members after one is connected. */
export const firstContactMillis = 500

/** How long a request for all members, such as `inspect`, waits for a minority. */
export const minorityMillis = 500

/** A member can take that many times as long as a majority. Some requests need two round trips. */
export const slowerThanMajority = 3

/** How long a member of a quorum can take before its silence may count as a no. The others take `usualMillis`. */
export const silentMemberMillis = (ttlMillis: number, usualMillis: number): number =>
  Math.max(100, ttlMillis / 20, Math.min(ttlMillis / 4, slowerThanMajority * usualMillis))

/** How often a member that was silent or refused is asked whether it answers again. */
export const askMemberAgainMillis = 1_000

/** How long callers queue at other members after one has refused the key. */
export const refusalMillis = 10_000

/** The pause after a lost vote is random. Its limit doubles each time, up to the maximum. */
export const voteAgainMillis = 10
export const voteAgainMillisMax = 200
/** How often a call that does not wait asks for votes, because other callers may release theirs meanwhile. */
export const votesOfOneTry = 4

/** How long to ask an unreachable member to forget a cached outcome. */
export const forgetAgainMillis = 60_000
