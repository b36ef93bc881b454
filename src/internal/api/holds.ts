/**
 * Knows which locks the calling code runs under (G88, re-entrancy).
 *
 * Each fiber has an index of the leases that it has acquired or guards. A fork inherits a `Mark`, which shows it the
 * leases that were in that index at the time. A scoped lease counts only inside its scope. Effect does not say which
 * scopes lie around the current one, so the context lists those that have locks.
 */
import * as Edition from "#edition"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import { canAdaptContexts } from "../assumptions.js"
import { lazy } from "../helpers.js"
import type { Engine } from "../lease/leaseEngine.js"
import type { LiveLease } from "../lease/leaseScheduler.js"
import { nameOf } from "../port/key.js"
import type { Claim } from "../port/store.js"
import { makeSecret } from "../tokens.js"

/** Identifies the store and the prefix of a service. Services with the same realm wait for each other. */
export type Realm = string | object

/**
 * A lease and the service that acquired it. Only the engine of that service can renew and release the lease, but
 * another service can find it (`Dlock.current`).
 */
export interface OwnedLease {
  readonly env: { readonly engine: Engine; readonly realm: Realm }
  readonly lease: LiveLease
  /** Takes a scoped lease out of its scope, so that a long-lived scope does not collect released locks. */
  leaveScope?: Effect.Effect<void>
  /** Whether a writer has become a reader, or may have. */
  isLowered?: boolean
  /** Whether only an async context says that the code runs under it. A socket or a queue can have inherited that. */
  readonly isAssumed?: boolean
}

/** A lease that a fiber holds, around a body or for a scope. */
export interface Hold {
  readonly owned: OwnedLease
  readonly holder: Holder
  /** The holds of its scope. Undefined around a body. */
  readonly scope: HoldIndex | undefined
  /** Later holds have higher numbers. */
  readonly number: number
}

/** Holds by the names of their claims, so that a search does not get slower with the number of locks. */
class HoldIndex {
  // Private at run time too, because a printed context must not show tokens (R19, secret tokens).
  readonly #byName = new Map<string, Set<Hold>>()

  get isEmpty(): boolean {
    return this.#byName.size === 0
  }

  add(hold: Hold): void {
    for (const name of hold.owned.lease.claims.map(nameOf)) {
      this.#byName.set(name, (this.#byName.get(name) ?? new Set()).add(hold))
    }
  }

  delete(hold: Hold): void {
    for (const name of hold.owned.lease.claims.map(nameOf)) {
      const holds = this.#byName.get(name)
      holds?.delete(hold)
      if (holds?.size === 0) this.#byName.delete(name)
    }
  }

  find(realm: Realm, claim: Claim, counts: (hold: Hold) => boolean): Hold | undefined {
    for (const hold of this.#byName.get(nameOf(claim)) ?? []) {
      const { env, lease } = hold.owned
      if (env.realm === realm && lease.state._tag !== "Ended" && counts(hold)) return hold
    }
    return undefined
  }
}

/** What is known about a fiber that has held a lock. */
interface Holder {
  readonly fiberId: number
  readonly holds: HoldIndex
  /** The mark of its latest scoped lock. */
  scopedMark: Mark | undefined
}

/** A program can load two copies of the library, whose keys in a context must differ. */
const namespace = lazy(() => `effect-dlock/${makeSecret()}`)

/** What a fork inherits: it runs under those of `holds` whose number is at most `number`, not under later ones. */
class Mark {
  constructor(readonly key: string, readonly holds: HoldIndex, readonly number: number) {}
}

const holders = new WeakMap<Edition.AnyFiber, Holder>()
const scopes = new WeakMap<Scope.Scope, HoldIndex>()
let lastNumber = 0

/** A scope with locks, and the holds of the fiber that has listed it. */
interface ListedScope {
  readonly scope: HoldIndex
  readonly listedBy: HoldIndex
}

const OuterScopes = lazy(() =>
  Context.Reference<ReadonlyArray<ListedScope>>(`${namespace()}/scopes`, { defaultValue: () => [] })
)

const currentScopeIn = (context: Context.Context<never>): HoldIndex | undefined => {
  const scope = Context.getOption(context, Scope.Scope)
  return Option.isSome(scope) ? scopes.get(scope.value) : undefined
}

/** Lists the current scope in the context, so that nested scopes know of it. */
const withScopes = (context: Context.Context<never>, { holds }: Holder): Context.Context<never> => {
  const outer = Context.get(context, OuterScopes())
  const current = currentScopeIn(context)
  if (current === undefined || outer.some(({ listedBy, scope }) => scope === current && listedBy === holds)) {
    return context
  }
  const listed = [...outer.filter(({ scope }) => !scope.isEmpty), { scope: current, listedBy: holds }]
  return Context.add(context, OuterScopes(), listed)
}

/**
 * The scopes with locks that the fiber runs in. Effect 3 merges the context of a fiber into every fiber that joins it,
 * so a listed scope counts only for the fiber that listed it and for its forks.
 */
const scopesOf = (fiber: Edition.AnyFiber): ReadonlyArray<HoldIndex> => {
  const context = Edition.contextOf(fiber)
  const outer = Context.get(context, OuterScopes())
    .filter(({ listedBy }) => visibleTo(fiber).some(({ holds }) => holds === listedBy))
    .map(({ scope }) => scope)
  const current = currentScopeIn(context)
  return current === undefined ? outer : [...outer, current]
}

const marksOf = (fiber: Edition.AnyFiber): ReadonlyArray<Mark> =>
  Array.from(Edition.inheritedBy(fiber).values()).filter((value) => value instanceof Mark)

/** All of the fiber's own holds, and those that it has inherited. */
const visibleTo = (fiber: Edition.AnyFiber): ReadonlyArray<Pick<Mark, "holds" | "number">> => {
  const own = holders.get(fiber)
  return own === undefined ? marksOf(fiber) : [{ holds: own.holds, number: Infinity }, ...marksOf(fiber)]
}

/** What the fiber passes on to its forks, without some of its marks. */
const without = (fiber: Edition.AnyFiber, marks: ReadonlyArray<Mark>): Map<string, unknown> => {
  const inherited = new Map(Edition.inheritedBy(fiber))
  for (const { key } of marks) inherited.delete(key)
  return inherited
}

// ----------------------------------------------------------------------------------------------------------- recording

const holderOf = (fiber: Edition.AnyFiber): Holder => {
  const holder = holders.get(fiber) ?? { fiberId: Edition.idOf(fiber), holds: new HoldIndex(), scopedMark: undefined }
  holders.set(fiber, holder)
  return holder
}

/** Records that the fiber holds the lease, until `remove`. Its forks know of it after `announce`. */
export const add = (fiber: Edition.AnyFiber, owned: OwnedLease, scope?: Scope.Scope): Hold => {
  if (scope !== undefined && !scopes.has(scope)) scopes.set(scope, new HoldIndex())
  const hold = { owned, holder: holderOf(fiber), scope: scope && scopes.get(scope), number: ++lastNumber }
  hold.holder.holds.add(hold)
  hold.scope?.add(hold)
  return hold
}

export const remove = (hold: Hold): void => {
  hold.holder.holds.delete(hold)
  hold.scope?.delete(hold)
}

/** Shows the hold to the fibers that the holder forks, and to the scopes that it opens, from now on. */
export const announce = (fiber: Edition.AnyFiber, { holder, number, scope }: Hold): Effect.Effect<void> => {
  const inherit = (mark: Mark) => {
    const outdated = marksOf(fiber).filter(({ holds }) => holds === holder.holds || holds.isEmpty)
    return Edition.setInherited(fiber, without(fiber, outdated).set(mark.key, mark))
  }
  // With a key of its own, the mark survives a `provide` of a context that was captured under another lock.
  if (scope === undefined) return inherit(new Mark(`${namespace()}/body/${number}`, holder.holds, number))
  return Effect.flatMap(canAdaptContexts, (canAdapt) => {
    if (canAdapt && holder.scopedMark === undefined) keepAnnounced(fiber, holder)
    holder.scopedMark = new Mark(`${namespace()}/fiber/${holder.fiberId}`, holder.holds, number)
    return Effect.flatMap(
      inherit(holder.scopedMark),
      () => Edition.setContext(fiber, withScopes(Edition.contextOf(fiber), holder))
    )
  })
}

/**
 * A scoped lock outlives the `provide` or the span in which it was acquired, such as that of `Effect.fn`. Their end
 * restores a context that does not know the lock yet.
 */
const keepAnnounced = (fiber: Edition.AnyFiber, holder: Holder): void =>
  Edition.Internals.adaptContexts(fiber, (context) => {
    const { holds, scopedMark: mark } = holder
    if (mark === undefined || holds.isEmpty) return context
    return Edition.keepInherited(withScopes(context, holder), mark.key, mark)
  })

/** Runs the effect of a new fiber outside all locks that the fiber has inherited. */
export const outside = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    const marks = marksOf(fiber)
    const unscoped = Effect.provideService(effect, OuterScopes(), [])
    return marks.length === 0 ? unscoped : Effect.andThen(Edition.setInherited(fiber, without(fiber, marks)), unscoped)
  })

// ----------------------------------------------------------------------------------------------------------- searching

/** A hold, and the requested claim that it has. */
export interface Found {
  readonly claim: Claim
  readonly hold: Hold
}

/** Finds the first of the claims that the fiber runs under. */
export const around = (fiber: Edition.AnyFiber, realm: Realm, claims: ReadonlyArray<Claim>): Found | undefined => {
  const marks = visibleTo(fiber)
  const inScopes = scopesOf(fiber)
  for (const claim of claims) {
    for (const { holds, number } of marks) {
      const counts = (hold: Hold) => hold.number <= number && (!hold.scope || inScopes.includes(hold.scope))
      const hold = holds.find(realm, claim, counts)
      if (hold !== undefined) return { claim, hold }
    }
  }
  return undefined
}

/**
 * Finds a lock of one of `scopesOf`, even if another fiber has acquired it, such as that of `Effect.timeout`. Which
 * fiber will release that lock is unknown, so a call that waits for it is not re-entrant.
 */
export const inScope = (fiber: Edition.AnyFiber, realm: Realm, claim: Claim): Hold | undefined =>
  scopesOf(fiber).map((scope) => scope.find(realm, claim, () => true)).find(Boolean)
