/**
 * Collects the confirmations of a process, and sends them once they are worth a command (R67, confirmed outcomes). An
 * outcome expires without them, so there is no timer and no retry.
 */
import type { Confirmation } from "../port/flightStore.js"
import { confirmationBatchBytes } from "../timing/limits.js"

export class Confirmations {
  private readonly unsent: Array<Confirmation> = []
  private bytes = 0

  constructor(private readonly send: (batch: ReadonlyArray<Confirmation>) => void) {}

  add(confirmation: Confirmation, bytes: number): void {
    this.unsent.push(confirmation)
    this.bytes += bytes
    if (this.bytes < confirmationBatchBytes) return
    this.bytes = 0
    this.send(this.unsent.splice(0))
  }
}
