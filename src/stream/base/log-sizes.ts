import type { LogIndex } from '../../base/index.ts';
import type { GroupLog } from '../../raft-group/index.ts';
import { firstOf, indexFrom, type StreamGroup } from './stream-group.ts';

/** The applied position at the start of a check. */
export interface Applied {
  readonly index: LogIndex;
  readonly nextCounter: number;
}

/** Converts between counters and the sizes that max-bytes limits. */
export class LogSizes {
  private readonly group: StreamGroup;
  private readonly stored: GroupLog;

  constructor({ group, stored }: { readonly group: StreamGroup; readonly stored: GroupLog }) {
    this.group = group;
    this.stored = stored;
  }

  get applied(): Applied {
    const { appliedIndex, nextCounter } = this.group.state.machine;
    return { index: appliedIndex, nextCounter };
  }

  /** The first counter from which the events fit into `maxBytes`. Unapplied records are ignored. */
  async firstWithin(maxBytes: number | undefined, applied: Applied): Promise<number> {
    const index = maxBytes === undefined ? undefined : await this.stored.indexOfBytes(maxBytes);
    if (index === undefined) return 1;
    const first =
      index > applied.index ? applied.nextCounter : ((await this.group.read(index, index, 1))[0]?.firstCounter ?? 1);
    return this.group.state.machine.ancestry.lowestStart(first);
  }

  /** The size of the retained events from a counter on. */
  async bytesFrom(first: number): Promise<number> {
    const index = await indexFrom(this.group, Math.max(first, firstOf(this.group).firstCounter));
    return index === undefined ? 0 : await this.stored.eventBytesFrom(index);
  }

  async bytesBetween(first: number, end: number): Promise<number> {
    return first >= end ? 0 : (await this.bytesFrom(first)) - (await this.bytesFrom(end));
  }
}
