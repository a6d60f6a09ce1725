import { invalidArgument, LIMITS } from '../../base/index.ts';
import { type Row, rowName } from './rows.ts';

/**
 * The rows that have not been sent. A batch must not end between rows with the same cursor, because a later run would
 * skip the rest of them. The rows of the last cursor are therefore open until something shows that no more follow.
 */
export class RowBuffer {
  private readonly rows: Row[] = [];
  private closedRows = 0;
  private closedBytes = 0;
  private openBytes = 0;
  private openEvents = 0;
  private lastCursor: string | undefined;
  private previousCursor: string;
  private hasRepeatedCursor = false;

  /** Takes JSON text, which is `null` for a new import. */
  constructor(storedCursor: string) {
    this.previousCursor = storedCursor;
  }

  get hasClosedRows(): boolean {
    return this.closedRows > 0;
  }

  get isFull(): boolean {
    return this.hasClosedRows && this.closedBytes + this.openBytes >= LIMITS.importBatchBytes;
  }

  /** Call it before the row is validated, so that the rows before an invalid one are stored. */
  begin(cursor: string): void {
    if (cursor !== this.lastCursor) this.close();
    else this.hasRepeatedCursor = true;
    this.previousCursor = this.lastCursor ?? this.previousCursor;
    this.lastCursor = cursor;
  }

  add(row: Row): void {
    this.rows.push(row);
    this.openBytes += row.bytes;
    this.openEvents += row.events.length;
    if (this.rows.length === this.closedRows + 1) return;
    if (this.openEvents > LIMITS.eventsPerBatch || this.openBytes > LIMITS.eventDataBytesMax)
      throw invalidArgument(
        `${rowName(row.cursor)}: the rows with this cursor do not fit into one batch; give each row its own cursor`,
      );
  }

  close(): void {
    this.closedRows = this.rows.length;
    this.closedBytes += this.openBytes;
    this.openBytes = 0;
    this.openEvents = 0;
  }

  /** Releases the last row of a source that pauses. A later run can read it again from `previousCursor`. */
  closeIfCursorsAreUnique(): void {
    const row = this.rows[this.closedRows];
    if (this.hasRepeatedCursor || row === undefined) return;
    if (!row.isWhole) this.rows[this.closedRows] = { previousCursor: this.previousCursor, ...row };
    this.close();
  }

  discard(): void {
    this.close();
    this.takeClosed();
  }

  takeClosed(): Row[] {
    const rows = this.rows.splice(0, this.closedRows);
    this.closedRows = 0;
    this.closedBytes = 0;
    return rows;
  }
}
