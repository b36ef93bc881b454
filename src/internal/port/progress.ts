/**
 * Records whether a request has only ever been queued in this process, so that its token needs no leave (R76,
 * backpressure). A store that reports nothing gets the leave.
 */
export class Progress {
  private state: "Unknown" | "Queued" | "Sent" = "Unknown"

  /** A store that calls this must also call `onSend` before it sends the request, or any part of it. */
  onQueued(): void {
    if (this.state === "Unknown") this.state = "Queued"
  }

  onSend(): void {
    this.state = "Sent"
  }

  get wasSent(): boolean {
    return this.state === "Sent"
  }

  get wasOnlyQueued(): boolean {
    return this.state === "Queued"
  }
}
