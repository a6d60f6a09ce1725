/**
 * The incarnation of its stream that a client has met first. Ids do not say which incarnation they are of, and a stream
 * that was made anew under the same name has the same ones for other events. So each call that names an event says
 * this, and is refused by another stream.
 */
export class IncarnationPin {
  /** Empty: none was met yet. */
  first = '';

  meet(incarnation: string): void {
    this.first ||= incarnation;
  }

  /** The client itself has deleted the stream. */
  forget(): void {
    this.first = '';
  }
}
