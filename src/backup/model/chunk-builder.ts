import { finish, type LogIndex } from '../../base/index.ts';
import { type Checkpoint, type LogRecord, type LogTail, tailAfter } from '../../codecs/index.ts';
import {
  Ancestry,
  type CounterRange,
  decodeErasure,
  decodeLogBegin,
  isLegacyState,
  type LinkExtent,
  type LogBegin,
  linkExtentOf,
  mergeRanges,
  type RecurringErasure,
  StreamMachine,
  without,
} from '../../state-machines/stream/index.ts';
import { findingBlanks } from '../../stream/index.ts';
import type { Span } from './chunks.ts';

/** What a backup must know about a chunk without reading it again. */
export interface ChunkNotes extends Span {
  /** A cluster version that can apply the records. */
  readonly version: number;
  readonly erasures?: readonly NotedErasure[];
  /** The events that arrived as blanks, and the last erasure record for which they were purged. */
  readonly blanks?: { readonly ranges: readonly CounterRange[]; readonly purgedBy: number };
  /** The furthest start of the log that retention has set. */
  readonly begin?: LogBegin;
  /** The stream's whole ancestry, if the chunk extends it. */
  readonly forks?: Ancestry['counterGaps'];
  /** The records that add tags to events, which may be in earlier chunks. */
  readonly links?: LinkExtent;
}

interface NotedErasure {
  readonly id: string;
  readonly index: LogIndex;
  readonly ranges: readonly CounterRange[];
  readonly recurring?: RecurringErasure;
}

/** Collects the records that a node sends into chunks. */
export class ChunkBuilder {
  private readonly maxBytes: number;
  private ancestry: Ancestry;
  private before: LogTail;
  private last: LogRecord | undefined;
  /** The buffer grows on demand, because a cluster may have thousands of small streams. */
  private buffer = Buffer.alloc(0);
  private used = 0;
  private noted = noNotes();

  constructor(before: LogTail, forks: Ancestry['counterGaps'], maxBytes: number) {
    this.before = before;
    this.ancestry = new Ancestry(forks);
    this.maxBytes = maxBytes;
  }

  get isEmpty(): boolean {
    return this.used === 0;
  }

  /** A record of any size fits into an empty chunk. */
  fits({ bytes }: LogRecord): boolean {
    return this.isEmpty || this.used + bytes.byteLength <= this.maxBytes;
  }

  add(record: LogRecord): void {
    const needed = this.used + record.bytes.byteLength;
    if (needed > this.buffer.byteLength) {
      const size = Math.max(needed, Math.min(this.maxBytes, 4 * needed));
      this.buffer = Buffer.concat([this.buffer.subarray(0, this.used)], size);
    }
    this.buffer.set(record.bytes, this.used);
    this.used = needed;
    this.last = record;
    this.note(record);
  }

  /** Ends the chunk. Its content is valid until the next record is added. */
  take(version: number): { readonly content: Buffer; readonly notes: ChunkNotes } {
    const { erasures, blanks, purgedBy, ...rest } = this.noted;
    const notes = {
      before: this.before,
      tail: this.last === undefined ? this.before : tailAfter(this.last),
      version,
      ...rest,
      ...(erasures.length > 0 && { erasures }),
      ...(blanks.length > 0 && { blanks: { ranges: mergeRanges(blanks), purgedBy } }),
    };
    const content = this.buffer.subarray(0, this.used);
    this.before = notes.tail;
    this.used = 0;
    this.noted = noNotes();
    return { content, notes };
  }

  private note(record: LogRecord): void {
    const { noted } = this;
    const { kind, index, payload, purgedBy = 0 } = record;
    if (kind === 'erasure') {
      const { id = index, counters, recurring } = decodeErasure(payload);
      noted.erasures.push({ id: String(id), index, ranges: [...counters.ranges()], ...(recurring && { recurring }) });
    } else if (kind === 'log-begin') {
      const begin = decodeLogBegin(payload);
      if (begin.firstCounter > (noted.begin?.firstCounter ?? 0)) noted.begin = begin;
    } else if (kind === 'ancestry') {
      this.ancestry = this.ancestry.after(record);
      noted.forks = this.ancestry.counterGaps;
    } else if (kind === 'tag-links') {
      noted.links = linkExtentOf(record, noted.links);
    } else if (purgedBy > 0) {
      for (const range of finish(findingBlanks(record))) noted.blanks.push(range);
      noted.purgedBy = Math.max(noted.purgedBy, purgedBy);
    }
  }
}

interface Noted {
  erasures: NotedErasure[];
  blanks: CounterRange[];
  purgedBy: number;
  begin?: LogBegin;
  forks?: Ancestry['counterGaps'];
  links?: LinkExtent;
}

function noNotes(): Noted {
  return { erasures: [], blanks: [], purgedBy: 0 };
}

export interface CheckpointNotes {
  readonly version: number;
  readonly erasureIndex: number;
  readonly forks: Ancestry['counterGaps'];
}

export function checkpointNotesOf({ state }: Checkpoint): Omit<CheckpointNotes, 'version'> {
  if (isLegacyState(state)) return { erasureIndex: 0, forks: [] };
  const { erasureIndex, ancestry } = StreamMachine.decode(state);
  return { erasureIndex, forks: ancestry.counterGaps };
}

/**
 * Updates the list of blanks that no erasure explains. A replica's purge also takes expired events, so these are a gap
 * in the backup. An erasure follows its events, possibly in a later chunk.
 */
export function unexplainedBlanks(
  earlier: readonly CounterRange[],
  { blanks, erasures = [] }: ChunkNotes,
): readonly CounterRange[] {
  const all = blanks === undefined ? earlier : mergeRanges([...earlier, ...blanks.ranges]);
  return erasures.length === 0 ? all : without(all, mergeRanges(erasures.flatMap(({ ranges }) => ranges)));
}

/** Events that retention removed before they were backed up. Both counters are inclusive. */
export interface BackupGap {
  readonly firstCounter: number;
  readonly lastCounter: number;
}

export function gapOf([firstCounter, lastCounter]: CounterRange): BackupGap {
  return { firstCounter, lastCounter };
}
