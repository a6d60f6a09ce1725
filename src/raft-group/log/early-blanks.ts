import { FlotillaError, ignoreFailure, type LogIndex } from '../../base/index.ts';
import type { LogRecord } from '../../codecs/index.ts';
import type { GroupParts } from '../group-parts.ts';

/**
 * A replica that catches up receives purged records before their erasure, and before the retention that preceded it.
 * Until it has applied both, a reader would skip the blanks of expired events as if they were erased.
 */
export class EarlyBlanks {
  private readonly parts: Pick<GroupParts, 'state' | 'readIndexes'>;
  /** Erasures that will never arrive, because the cluster was recovered from a replica that was catching up. */
  private lost: readonly LogIndex[] = [];
  private isAsking = false;

  constructor(parts: EarlyBlanks['parts']) {
    this.parts = parts;
  }

  readonly areIn = ({ purgedBy, eventCount }: LogRecord): boolean =>
    purgedBy !== undefined &&
    purgedBy > this.parts.state.appliedIndex &&
    eventCount > 0 &&
    !this.lost.includes(purgedBy);

  /** Throws instead of waiting, because readers hold resources that other streams need. */
  readonly requireNone = (records: LogRecord[]): LogRecord[] => {
    const erasure = records.find(this.areIn)?.purgedBy;
    if (erasure === undefined) return records;
    if (!this.isAsking) void this.askFor(erasure);
    throw new FlotillaError(
      'NO_LEADER',
      'this replica has not caught up with an erasure yet; try again, or use another node',
    );
  };

  private async askFor(erasure: LogIndex): Promise<void> {
    this.isAsking = true;
    // After a failure, the next read asks again.
    const end = await this.parts.readIndexes.confirm().catch(ignoreFailure);
    if (end !== undefined && end < erasure) this.lost = [...this.lost, erasure];
    this.isAsking = false;
  }
}
