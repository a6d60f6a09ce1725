import { type LogIndex, logIndex } from '../base/index.js';
import { VERSION_4 } from '../machine/index.js';
import { type AggregateSnapshot, decodeAggregateSnapshot, snapshotCommand } from '../machine/stream/index.js';
import { type EventIndex, newestSnapshot } from './event-index/index.js';
import { type Turns, UNDIVIDED } from './ports.js';
import { firstOf, notOvertaken, type StreamOptions } from './stream-group.js';

/** The aggregate snapshots of a stream. They are a cache, so a lookup never scans records that the index lacks. */
export class AggregateSnapshots {
  private readonly options: Pick<StreamOptions, 'group' | 'activeVersion'>;
  private readonly index: EventIndex;

  constructor(options: AggregateSnapshots['options'], index: EventIndex) {
    this.options = options;
    this.index = index;
  }

  /** Whether a snapshot can be saved now and would then be found. */
  get isAvailable(): boolean {
    return this.options.activeVersion.current >= VERSION_4 && this.index.isUsable;
  }

  /** The newest snapshot up to a committed record, unless retention has removed one of its events. */
  find(key: Uint8Array, through: LogIndex, turns: Turns = UNDIVIDED): Promise<AggregateSnapshot | undefined> {
    const { group } = this.options;
    return notOvertaken(group, async () => {
      const found = await this.index.query(through, (tree) => {
        const { index, firstCounter } = firstOf(group);
        return newestSnapshot(tree, key, { from: index + 1, to: through }, firstCounter);
      });
      if (typeof found !== 'number') return found;
      await turns.reserve?.();
      const [record] = await group.read(logIndex(found), logIndex(found), 1);
      return record && decodeAggregateSnapshot(record.payload);
    });
  }

  /** Appends a snapshot on the leader, unless the stored one is newer or identical. */
  async save(snapshot: AggregateSnapshot): Promise<void> {
    const { group } = this.options;
    const stored = await this.find(snapshot.key, group.commitIndex);
    if (stored !== undefined) {
      const lead = stored.lastId.counter - snapshot.lastId.counter;
      if (lead > 0 || (lead === 0 && Buffer.compare(stored.state, snapshot.state) === 0)) return;
    }
    await group.execute(snapshotCommand(group.self, snapshot));
  }
}
