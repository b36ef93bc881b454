/**
 * The exports of a release with their types of then. Each must still exist and fit, for programs that were written for
 * them. The compiler names the export, option or error that does not. ../types.suite.ts writes the two modules below, which
 * export each public module of the release, and removes the lines that name a type of `DlockPromise` which it lacks.
 */
import type { Redis } from "ioredis"
import type * as Now from "./now.js"
import type * as Then from "./then.js"

/** What programs pass: then, and now. */
interface Inputs {
  readonly "Dlock.Options": [Then.Dlock.Options, Now.Dlock.Options]
  readonly "DlockPromise.CronOptions": [Then.DlockPromise.CronOptions, Now.DlockPromise.CronOptions]
  readonly "DlockPromise.FanoutOptions": [Then.DlockPromise.FanoutOptions<Date>, Now.DlockPromise.FanoutOptions<Date>]
  readonly "DlockPromise.LockOptions": [Then.DlockPromise.LockOptions, Now.DlockPromise.LockOptions]
  readonly "DlockPromise.Options": [Then.DlockPromise.Options, Now.DlockPromise.Options]
  readonly "Fanout.AnyOptions": [Then.Fanout.AnyOptions, Now.Fanout.AnyOptions]
  readonly "Fanout.Options": [Then.Fanout.Options, Now.Fanout.Options]
  readonly "Fanout.SchemaOptions": [
    Then.Fanout.SchemaOptions<Date, string, never, never>,
    Now.Fanout.SchemaOptions<Date, string, never, never>
  ]
  readonly "HttpFanout.Options": [Then.HttpFanout.Options<Request>, Now.HttpFanout.Options<Request>]
  readonly "HttpFanout.RunOptions": [Then.HttpFanout.RunOptions<Request>, Now.HttpFanout.RunOptions<Request>]
  readonly "Lock.Body": [Then.Lock.Body<string, number, Error, never>, Now.Lock.Body<string, number, Error, never>]
  readonly "Lock.Options": [Then.Lock.Options, Now.Lock.Options]
  readonly "Operations.Kind": [Then.Operations.Kind, Now.Operations.Kind]
  readonly "Operations.ListOptions": [Then.Operations.ListOptions, Now.Operations.ListOptions]
  readonly "Quorum.Options": [Then.Quorum.Options, Now.Quorum.Options]
  readonly "RedisLayer.ClusterOptions": [Then.RedisLayer.ClusterOptions, Now.RedisLayer.ClusterOptions]
  readonly "RedisLayer.Options": [Then.RedisLayer.Options, Now.RedisLayer.Options]
  readonly "RedisLayer.SentinelOptions": [Then.RedisLayer.SentinelOptions, Now.RedisLayer.SentinelOptions]
  readonly "RedisLayer.Redis": [
    { readonly client: Redis; readonly owned: boolean },
    (typeof Now.RedisLayer.Redis)["Service"]
  ]
  readonly "Semaphore.Options": [Then.Semaphore.Options, Now.Semaphore.Options]
  readonly "Singleton.Options": [Then.Singleton.Options, Now.Singleton.Options]
  readonly "Ticket.Ticket": [Then.Ticket.Ticket, Now.Ticket.Ticket]
}

/** What programs get: then, and now. */
interface Outputs {
  readonly BackendError: [Then.DlockError.BackendError, Now.DlockError.BackendError]
  readonly "Dlock.Service": [Then.Dlock.Service, Now.Dlock.Service]
  readonly "DlockPromise.FullInstance": [Then.DlockPromise.FullInstance, Now.DlockPromise.FullInstance]
  readonly "DlockPromise.Instance": [Then.DlockPromise.Instance, Now.DlockPromise.Instance]
  readonly "Fanout.Completion": [Then.Fanout.Completion<string, Error>, Now.Fanout.Completion<string, Error>]
  readonly "Fanout.Json": [Then.Fanout.Json<{ a: Date; b: string }>, Now.Fanout.Json<{ a: Date; b: string }>]
  readonly "Fanout.JsonError": [Then.Fanout.JsonError<{ a: string }>, Now.Fanout.JsonError<{ a: string }>]
  readonly "Fanout.NotJson": [Then.Fanout.NotJson<Date>, Now.Fanout.NotJson<Date>]
  readonly FanoutError: [Then.DlockError.FanoutError, Now.DlockError.FanoutError]
  readonly InvalidKeyError: [Then.DlockError.InvalidKeyError, Now.DlockError.InvalidKeyError]
  readonly "Lock.Lease": [Then.Lock.Lease, Now.Lock.Lease]
  readonly "Lock.Lock": [Then.Lock.Lock, Now.Lock.Lock]
  readonly "Lock.MultiLock": [Then.Lock.MultiLock, Now.Lock.MultiLock]
  readonly LockAcquisitionError: [Then.DlockError.LockAcquisitionError, Now.DlockError.LockAcquisitionError]
  readonly LockLostError: [Then.DlockError.LockLostError, Now.DlockError.LockLostError]
  readonly MultiLockError: [Then.DlockError.MultiLockError, Now.DlockError.MultiLockError]
  readonly "Operations.FlightInspection": [Then.Operations.FlightInspection, Now.Operations.FlightInspection]
  readonly "Operations.Health": [Then.Operations.Health, Now.Operations.Health]
  readonly "Operations.Holder": [Then.Operations.Holder, Now.Operations.Holder]
  readonly "Operations.Inspection": [Then.Operations.Inspection, Now.Operations.Inspection]
  readonly "Operations.PermitsInspection": [Then.Operations.PermitsInspection, Now.Operations.PermitsInspection]
  readonly "Operations.ReadWriteInspection": [Then.Operations.ReadWriteInspection, Now.Operations.ReadWriteInspection]
  readonly "Operations.Server": [Then.Operations.Server, Now.Operations.Server]
  readonly "ReadWriteLock.ReadWriteLock": [Then.ReadWriteLock.ReadWriteLock, Now.ReadWriteLock.ReadWriteLock]
  readonly "ReadWriteLock.WriteLock": [Then.ReadWriteLock.WriteLock, Now.ReadWriteLock.WriteLock]
  readonly "Semaphore.Semaphore": [Then.Semaphore.Semaphore, Now.Semaphore.Semaphore]
  readonly "Singleton.Leader": [Then.Singleton.Leader, Now.Singleton.Leader]
  readonly "Ticket.Ticket": [Then.Ticket.Ticket, Now.Ticket.Ticket]
}

type Pairs = Readonly<Record<string, readonly [then: unknown, now: unknown]>>

/** The names of the types of which the second of a pair does not do for the first. */
type Narrower<All extends Pairs> = { [Name in keyof All]: All[Name][0] extends All[Name][1] ? never : Name }[keyof All]

type Reversed<All> = {
  [Name in keyof All]: All[Name] extends readonly [infer Then, infer Now] ? [Now, Then] : never
}

/** The fields that the second of a pair does not have. An option without a successor is ignored, not refused. */
type Lost<All extends Pairs> = {
  [Name in keyof All]: [Exclude<keyof All[Name][0], keyof All[Name][1]>] extends [infer Field extends string]
    ? [Field] extends [never] ? never : `${Name & string}: ${Field}`
    : never
}[keyof All]

/** The values of a module that are gone, or that do not do for what they were. */
type Broken<Then, Now> = {
  [Name in keyof Then]: Name extends keyof Now ? Now[Name] extends Then[Name] ? never : Name : Name
}[keyof Then]

type BrokenValues = {
  [Module in keyof typeof Then]: `${Module}.${Broken<(typeof Then)[Module], (typeof Now)[Module]> & string}`
}[keyof typeof Then]

/** Each name with the reason why that is right. The compiler lists those that have none. */
type Reasons<Names extends PropertyKey> = { readonly [Name in Names]: string }

type AsPairs<All> = { readonly [Name in keyof All]: All[Name] extends readonly [unknown, unknown] ? All[Name] : never }

const calledInstead = "The compiler cannot compare generic overloads. programs.effect4.test.ts calls each."

export const brokenValues: Reasons<BrokenValues> = {
  "Dlock.fanout": calledInstead,
  "Fanout.fanout": calledInstead
}
export const narrowerInputs: Reasons<Narrower<AsPairs<Inputs>>> = {}
export const lostOptions: Reasons<Lost<AsPairs<Inputs>>> = {}
export const narrowerOutputs: Reasons<Narrower<Reversed<Outputs>>> = {}
