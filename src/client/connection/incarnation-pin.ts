/**
 * The incarnation of its stream that a client has met first. Ids do not say which incarnation they are of, and a stream
 * that was made anew under the same name has the same ones for other events. So each call that names an event says
 * this, and is refused by another stream.
 */
export class IncarnationPin {
  /** Empty: none was met yet. */
  first = '';
  /** The highest event id acknowledged to this client, or empty. Ids sort as strings. */
  lastAcknowledgedId = '';

  meet(incarnation: string): void {
    this.first ||= incarnation;
  }

  acknowledged({ incarnation, lastId }: { readonly incarnation: string; readonly lastId: string }): void {
    this.meet(incarnation);
    if (lastId > this.lastAcknowledgedId) this.lastAcknowledgedId = lastId;
  }

  /** The client itself has deleted the stream. */
  forget(): void {
    this.first = '';
    this.lastAcknowledgedId = '';
  }
}
