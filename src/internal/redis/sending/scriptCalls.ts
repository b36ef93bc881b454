/** The two forms in which requests travel on a link: one with its own script, or several in a batch. */
import * as Result from "effect/Result"
import { recordCommand } from "../../diagnostics/telemetry.js"
import type { Call, Command } from "../connection/call.js"
import { mayBeForOneKey, refusedItem } from "../connection/classify.js"
import type { Failure } from "../connection/classify.js"
import * as Failures from "../connection/failures.js"
import { toWhole } from "../lua/script.js"
import type { BatchKind, BatchReply } from "./batch.js"
import { Batch, batchScripts, readBatchReply, resendAlone, succeeded } from "./batch.js"
import type { BatchRequest, PendingRequest } from "./request.js"
import type { ScriptServer } from "./scriptServer.js"
import { mayBePaced } from "./scriptServer.js"

export class SingleCall implements Call {
  readonly waitsForConnection: boolean | undefined
  readonly mayBePaced: boolean

  /** `onEnd` runs before the caller continues. */
  constructor(
    private readonly server: ScriptServer,
    private readonly pending: PendingRequest,
    private readonly onEnd?: () => void
  ) {
    this.waitsForConnection = pending.request.waitsForConnection
    this.mayBePaced = mayBePaced(pending.request.script)
  }

  isWanted(): boolean {
    return this.pending.isWanted()
  }

  encode(sentAt: number): Command {
    const { pending: { request }, server } = this
    const input = request.input(server.millisAt(sentAt))
    return server.command(request.script, request.script.keys(input), request.script.args(input))
  }

  onReply(raw: unknown, sentAt: number): void {
    const { script } = this.pending.request
    const reply = script.decode(raw)
    if (Result.isFailure(reply)) return this.onFailure(Failures.unreadable(script.name, raw))
    const [serverMillis, answer] = reply.success
    recordCommand(script.name, this.server.onReply(serverMillis, sentAt))
    this.onEnd?.()
    this.pending.answer(answer, serverMillis)
  }

  onOverdueReply(raw: unknown, sentAt: number): void {
    const reply = this.pending.request.script.decode(raw)
    if (Result.isSuccess(reply)) this.server.onOverdueReply(reply.success[0], sentAt)
  }

  onFailure(failure: Failure): void {
    this.server.onFailure(failure)
    this.onEnd?.()
    this.pending.fail(failure)
  }

  onReplyLost(): void {
    this.pending.onReplyLost()
  }
}

export type BatchMember = PendingRequest<BatchRequest>

/** What a batch needs of its outbox. */
export interface BatchOwner {
  readonly kind: BatchKind
  /** The first arguments of each batch, which describe the process. */
  readonly head: ReadonlyArray<string>
  /** A batch of this size has ended, with a reply if it could be read. The owner decides when the callers continue. */
  onBatchEnd(size: number, reply: BatchReply | undefined, resumeCallers: () => void): void
  sendAlone(member: BatchMember): void
  /** Runs the function as soon as the current code has ended. */
  defer(run: () => void): void
}

/** Each request has its own answer and its own failure (R8, failure isolation). */
export class BatchCall implements Call {
  readonly waitsForConnection: boolean | undefined
  readonly mayBePaced: boolean
  /** The number of its locks or flights. */
  readonly size: number

  constructor(
    private readonly server: ScriptServer,
    /** The requests that are still part of the batch. All of them wait for a connection, or none does. */
    private members: ReadonlyArray<BatchMember>,
    private readonly owner: BatchOwner
  ) {
    this.waitsForConnection = members[0]?.request.waitsForConnection
    this.mayBePaced = members.some(({ request }) => mayBePaced(request.script))
    this.size = members.reduce((sum, { request }) => sum + request.keys.length, 0)
  }

  isWanted(): boolean {
    return this.members.some((member) => member.isWanted())
  }

  encode(sentAt: number): Command {
    const batch = new Batch(this.owner.head)
    const serverMillis = this.server.millisAt(sentAt)
    this.members = this.members.filter((member) => this.tryAdd(batch, member, serverMillis))
    return this.server.command(batchScripts[this.owner.kind], batch.keys, batch.args)
  }

  /** The caller of a request that is left out continues later, so that it sends no command ahead of the batch. */
  private tryAdd(batch: Batch, member: BatchMember, serverMillis: number): boolean {
    const { request } = member
    if (!member.isWanted()) {
      this.owner.defer(() => member.fail(Failures.givenUp))
      return false
    }
    try {
      batch.add(request.script.name, request.keys, request.token, request.terms(request.input(serverMillis)))
      return true
    } catch (defect) {
      this.owner.defer(() => member.die(defect))
      return false
    }
  }

  onReply(raw: unknown, sentAt: number): void {
    const { members, owner, size } = this
    const reply = readBatchReply(owner.kind, raw)
    if (reply === undefined) {
      return this.end((member) => member.fail(Failures.unreadable(member.request.script.name, raw)))
    }
    // The garbage collector finds an ended call late, and would move all of its requests to the old generation.
    this.members = []
    const millis = this.server.onReply(reply.serverMillis, sentAt, members.length)
    for (const { request } of members) recordCommand(request.script.name, millis)
    owner.onBatchEnd(size, reply, () => members.forEach((member, index) => this.deliver(member, reply, index)))
  }

  onOverdueReply(raw: unknown, sentAt: number): void {
    const reply = readBatchReply(this.owner.kind, raw)
    if (reply !== undefined) this.server.onOverdueReply(reply.serverMillis, sentAt)
  }

  private deliver(member: BatchMember, { answers, serverMicros, serverMillis }: BatchReply, index: number): void {
    const { request } = member
    const answer = answers === undefined ? succeeded : answers[index]
    // A client with `stringNumbers` returns the numbers in a list as text.
    const code = toWhole(answer)
    if (code === succeeded && request.success) return member.answer(request.success(serverMicros), serverMillis)
    if (code === resendAlone) return this.owner.sendAlone(member)
    if (typeof answer === "string") return member.fail(refusedItem(batchScripts[this.owner.kind], answer))
    const reply = request.script.decode(answer)
    if (Result.isFailure(reply)) member.fail(Failures.unreadable(request.script.name, answer))
    else member.answer(reply.success[1], serverMillis)
  }

  onFailure(failure: Failure): void {
    this.server.onFailure(failure)
    // A key that the server refuses must fail only its own request.
    if (mayBeForOneKey(failure)) this.split()
    else this.end((member) => member.fail(failure))
  }

  split(): void {
    this.end((member) => this.owner.sendAlone(member))
  }

  onReplyLost(): void {
    for (const member of this.members) member.onReplyLost()
  }

  private end(resume: (member: BatchMember) => void): void {
    this.owner.onBatchEnd(this.size, undefined, () => this.members.forEach(resume))
  }
}
