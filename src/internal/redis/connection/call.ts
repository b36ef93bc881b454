/** What a link (link.ts) carries: calls, and the commands that they become. */
import * as Edition from "#edition"
import * as Effect from "effect/Effect"
import { BackendError } from "../../../DlockError.js"
import * as Errors from "../../port/errors.js"
import type { Client } from "../driver/driver.js"
import type { Failure } from "./classify.js"
import type * as Transfers from "./transfers.js"

/** One attempt at a call, ready for the driver. */
export interface Command<Reply = unknown> extends Transfers.Size {
  /** R52 (tagged replies): whether `send` resolves to the tag and the reply. The call gets only the reply. */
  readonly isTagged?: boolean
  send(client: Client, tag: string): Promise<Reply>
  /** Returns true if nothing has run, and another attempt on the same socket will do better, as after `NOSCRIPT`. */
  recoversFrom?(error: unknown): boolean
  /** Rewrites the text of an error for the caller. Defaults to the server's own text. */
  readonly locate?: (message: string) => string
}

export interface CallOptions {
  /** Whether to wait for a connection that is known to be down. If false, the call fails at once. Defaults to true. */
  readonly waitsForConnection?: boolean | undefined
  /** R47 (no retry after a leave): a call that is no longer wanted is neither sent nor resent. Defaults to true. */
  isWanted?(): boolean
}

export const isWanted = (call: CallOptions): boolean => call.isWanted?.() ?? true

/** Ends with one call of `onReply` or `onFailure`, even if its caller was interrupted. Neither may throw. */
export interface Call<Reply = unknown> extends CallOptions {
  /** R79 (slow start): whether its reply can be long, and no lease depends on it. Defaults to false. */
  readonly mayBePaced?: boolean
  /** Called for each attempt, because a command can contain the time. */
  encode(sentAt: number): Command<Reply>
  onReply(reply: Reply, sentAt: number): void
  /** A reply has arrived after `onFailure`. */
  onOverdueReply?(reply: Reply, sentAt: number): void
  /** The failure describes the last attempt only. */
  onFailure(failure: Failure): void
  /** An attempt may have run unnoticed, so the call must not report that nothing was changed, whatever follows. */
  onReplyLost(): void
  /** Ends a batch without a reply or a failure, and sends each of its requests as a call of its own. */
  split?(): void
}

export interface Carrier {
  send<Reply>(call: Call<Reply>): void
}

export interface PlainCommand<Reply, A> extends Command<Reply>, CallOptions {
  /** Called as the reply arrives, before the socket can change. */
  read(reply: Reply, sentAt: number): Effect.Effect<A, BackendError>
}

/** Sends a command such as `SUBSCRIBE`. The scripts in `lua` go through sender.ts instead. */
export const sendPlain = <Reply, A>(
  link: Carrier,
  operation: string,
  command: PlainCommand<Reply, A>
): Effect.Effect<A, BackendError> =>
  Edition.callback((resume) => {
    let mayHaveRun = false
    link.send<Reply>({
      waitsForConnection: command.waitsForConnection,
      isWanted: () => isWanted(command),
      encode: () => command,
      onReply: (reply, sentAt) => resume(command.read(reply, sentAt)),
      onFailure: (failure) => {
        const error = new BackendError({ operation, ...failure })
        resume(Effect.fail(mayHaveRun ? Errors.mayHaveRun(error) : error))
      },
      onReplyLost: () => {
        mayHaveRun = true
      }
    })
  })
