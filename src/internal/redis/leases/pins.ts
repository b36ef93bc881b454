/** Decides whether scripts pin the keys of held locks on one server, and warns where nothing protects them (R86, pins). */
import * as Effect from "effect/Effect"
import type { BackendError } from "../../../DlockError.js"
import type { Stores } from "../../port/stores.js"
import type { Fork } from "../../runtime/fibers.js"
import { isRetryableInCluster } from "../connection/failure.js"
import * as Lua from "../lua/generated.js"
import type { Sender } from "../sending/sender.js"

interface Options {
  readonly sender: Pick<Sender, "send">
  readonly fork: Fork
  /** `undefined` while a server of a cluster has no slots. */
  readonly probeKey: () => string | undefined
  /** False in a quorum, which has no high-water mark to put the pins beside. */
  readonly isPossible: boolean
  readonly warn: (evictsBy: string) => void
}

const isVolatile = (policy: string | undefined): boolean => policy?.startsWith("volatile-") === true

export class Pins {
  /** Whether scripts pin. Until the server has refused, they try. */
  isOn = false
  /** The server's policy, if it evicts. */
  evictsBy: string | undefined
  #needsCheck: boolean

  /** A caller's cluster client does not show the policy, so there a script reads it. */
  constructor(private readonly options: Options, isPolicyHidden: boolean) {
    this.#needsCheck = isPolicyHidden
  }

  /** Call it when the server of a new socket has identified itself. */
  onServer(evictsBy: string | undefined): void {
    this.evictsBy = evictsBy
    this.isOn = this.#needsCheck = this.options.isPossible && isVolatile(evictsBy)
    if (this.isOn) this.#check()
    else if (evictsBy !== undefined) this.options.warn(evictsBy)
  }

  /** Repeats a check that got no answer, and leaves a policy out of the report if it cannot evict locks. */
  wrap(store: Stores): Stores {
    return {
      ...store,
      acquire: (request) => {
        this.#check()
        return store.acquire(request)
      },
      servers: Effect.map(
        store.servers,
        (all) => all.map((one) => this.isOn && isVolatile(one.evictsBy) ? { ...one, evictsBy: undefined } : one)
      )
    }
  }

  #check(): void {
    const { fork, probeKey, sender, warn } = this.options
    const key = this.#needsCheck ? probeKey() : undefined
    if (key === undefined) return
    this.#needsCheck = false
    const conclude = (evictsBy: string | undefined, isAllowed: boolean): void => {
      this.evictsBy = evictsBy
      this.isOn = isAllowed
      if (evictsBy !== undefined && !isAllowed) warn(evictsBy)
    }
    const checked = sender.send({
      script: Lua.canPin,
      input: (): Lua.CanPinInput => ({ keys: [key], evictsBy: this.evictsBy ?? "" }),
      read: ({ evictsBy, isAllowed }: Lua.Pinning) => Effect.succeed(conclude(evictsBy || undefined, isAllowed))
    })
    const onFailure = (error: BackendError): void => {
      if (error.reason === "Refused" && !isRetryableInCluster(error)) conclude(this.evictsBy, false)
      else this.#needsCheck = true
    }
    fork(Effect.match(checked, { onFailure, onSuccess: () => {} }))
  }
}
