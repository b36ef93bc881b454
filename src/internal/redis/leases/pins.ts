/** Decides whether scripts pin the keys of held locks on one server, and warns where nothing protects them (R86, pins). */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../../DlockError.js"
import type { Stores } from "../../port/stores.js"
import type { Fork } from "../../runtime/fibers.js"
import { isForbidden, isRetryableInCluster } from "../connection/classify.js"
import type { Server } from "../driver/server.js"
import * as Lua from "../lua/generated.js"
import type { Sender } from "../sending/sender.js"

interface Options {
  readonly sender: Pick<Sender, "send">
  readonly fork: Fork
  /** The monotonic time of this process. */
  readonly now: () => number
  /** `undefined` while a server of a cluster has no slots. */
  readonly probeKey: () => string | undefined
  /** Sends `INFO`. Absent with a caller's cluster client, which would pick any server, so there a script sends it. */
  readonly identify: Effect.Effect<Server | undefined, BackendError> | undefined
  /** False where the pins have no high-water mark to lie beside: in a quorum, or behind what may be a proxy. */
  readonly isPossible: () => boolean
  readonly warn: (evictsBy: string) => void
}

const checkEveryMillis = 60_000

/** These two stand beside the names of the policies that evict, here and in canPin.lua. */
const [evictsNothing, hidden] = ["noeviction", "hidden"]

const policyOf = ({ evictsBy, hidesPolicy }: Server): string => evictsBy ?? (hidesPolicy ? hidden : evictsNothing)

const isVolatile = (policy: string | undefined): boolean => policy?.startsWith("volatile-") === true

export class Pins {
  #policy: string | undefined
  /** Until the server has refused, scripts try. */
  #isRefused = false
  /** It stays true, because a check sees only one of the sets of a cluster. */
  #hasPinned = false
  #hasFoundPins = false
  #checkAt: number

  constructor(private readonly options: Options) {
    this.#checkAt = options.identify === undefined ? -Infinity : Infinity
  }

  /** Whether scripts pin. The services that hide their policy mostly have a volatile one. */
  get isOn(): boolean {
    return (isVolatile(this.#policy) || this.#policy === hidden) && !this.#isRefused && this.options.isPossible()
  }

  /** Whether keys may still be pinned, so that scripts must sweep even if they do not pin. */
  get mayRemain(): boolean {
    return this.#hasPinned || this.#hasFoundPins
  }

  /** The server's policy, if it is known to evict. */
  get evictsBy(): string | undefined {
    return this.#policy === evictsNothing || this.#policy === hidden ? undefined : this.#policy
  }

  /** Call it when the server of a new socket has identified itself. */
  onServer(server: Server): void {
    this.#policy = policyOf(server)
    this.#isRefused = false
    this.#checkAt = this.options.now() + checkEveryMillis
    if (this.isOn) this.#check(Effect.void)
    else this.#warnIfUnprotected()
  }

  /**
   * Lets the calls that can pin renew the decision, so that it needs no timer. Leaves a policy out of the report if it
   * cannot evict locks.
   */
  wrap(store: Stores): Stores {
    return {
      ...store,
      acquire: (request) => {
        this.#checkIfDue()
        return store.acquire(request)
      },
      refresh: (options) => {
        this.#checkIfDue()
        return store.refresh(options)
      },
      servers: Effect.map(
        store.servers,
        (all) => all.map((one) => this.isOn && isVolatile(one.evictsBy) ? { ...one, evictsBy: undefined } : one)
      )
    }
  }

  #checkIfDue(): void {
    const { identify, now } = this.options
    if (now() < this.#checkAt) return
    const learn = (server: Server | undefined): void => {
      if (server !== undefined) this.#policy = policyOf(server)
    }
    // If `INFO` has been taken away, the last policy stands.
    this.#check(identify === undefined ? Effect.void : Effect.ignore(Effect.map(identify, learn)))
  }

  #check(readPolicy: Effect.Effect<void>): void {
    const { fork, identify, isPossible, now, probeKey, sender } = this.options
    const key = probeKey()
    this.#checkAt = key === undefined ? -Infinity : now() + checkEveryMillis
    if (key === undefined) return
    const tryPins = sender.send({
      script: Lua.canPin,
      input: (): Lua.CanPinInput => ({ keys: [key], policy: (identify && this.#policy) ?? "" }),
      read: (pinning: Lua.Pinning) => Effect.succeed(this.#onAnswer(pinning))
    })
    const onFailure = (error: BackendError): void => {
      if (isForbidden(error.cause)) this.#isRefused = true
      else if (error.reason !== "Refused" || isRetryableInCluster(error)) this.#checkAt = -Infinity
    }
    fork(readPolicy.pipe(
      Effect.flatMap(() => isPossible() ? Effect.match(tryPins, { onFailure, onSuccess: () => {} }) : Effect.void),
      Effect.map(() => this.#warnIfUnprotected())
    ))
  }

  #onAnswer({ hasPins, policy, verdict }: Lua.Pinning): void {
    this.#policy = policy
    this.#hasFoundPins = hasPins
    if (verdict !== "untried") this.#isRefused = verdict === "refused"
    this.#hasPinned ||= this.isOn
  }

  #warnIfUnprotected(): void {
    if (this.evictsBy !== undefined && !this.isOn) this.options.warn(this.evictsBy)
  }
}
