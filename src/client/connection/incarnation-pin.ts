const COUNTER_DIGITS = 20;

/**
 * Pins the first incarnation of the stream that the client saw. Event ids do not include the incarnation, so a stream
 * recreated under the same name reuses them for different events. Every call that refers to an event therefore sends
 * the pinned incarnation, and a recreated stream rejects it.
 */
export class IncarnationPin {
  /** Empty until the client has seen an incarnation. */
  first = '';
  /** The highest event id acknowledged to this client, or empty. Ids sort as strings. */
  lastAcknowledgedId = '';

  private seenCounter = 0;

  /** The highest event counter that this client has written or read. */
  get knownCounter(): number {
    return Math.max(this.seenCounter, Number(this.lastAcknowledgedId.slice(0, COUNTER_DIGITS)));
  }

  committed(counter: number): void {
    if (counter > this.seenCounter) this.seenCounter = counter;
  }

  observe(incarnation: string): void {
    this.first ||= incarnation;
  }

  acknowledged({ incarnation, lastId }: { readonly incarnation: string; readonly lastId: string }): void {
    this.observe(incarnation);
    if (lastId > this.lastAcknowledgedId) this.lastAcknowledgedId = lastId;
  }

  /** Clears the pin after this client has deleted the stream. */
  forget(): void {
    this.first = '';
    this.lastAcknowledgedId = '';
    this.seenCounter = 0;
  }
}
