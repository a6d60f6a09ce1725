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
  }
}
