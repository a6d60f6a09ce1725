import { CounterSet, logIndex } from '../../base/index.ts';
import { type Checkpoint, isSamePosition, type LogRecord, tailAfter } from '../../codecs/index.ts';
import { type Erased, recurringRecordsOf } from '../../state-machines/stream/index.ts';
import { isDataLoss, unlessDataLoss } from '../../storage/disk/index.ts';
import { purgeCheckpoint, purgingChunk } from '../model/chunk-purge.ts';
import { replayed } from './expiry.ts';
import type { HistoryObjects } from './history-objects.ts';
import {
  type Chunk,
  type Extent,
  type Run,
  runAt,
  type StoredCatalogue,
  type StreamState,
  streamIn,
} from './history-state.ts';
import { generationOf, type HistoryView, loadViewBefore } from './history-view.ts';
import { parseName } from './object-names.ts';

const CACHED_VIEWS = 4;

/**
 * Reads the data of one view. If a merged object is missing or corrupt, it reads the objects that were merged into it,
 * which exist until they are swept.
 */
export class RedundantReader {
  readonly view: HistoryView;
  private readonly objects: HistoryObjects;
  private readonly onFallback: ((error: Error) => void) | undefined;
  private readonly earlier = new Map<number, RedundantReader | undefined>();

  constructor(objects: HistoryObjects, view: HistoryView, onFallback?: (error: Error) => void) {
    this.objects = objects;
    this.view = view;
    this.onFallback = onFallback;
  }

  catalogue(stored: StoredCatalogue): Promise<Buffer> {
    return this.orEarlier(stored, this.objects.read(stored), async (earlier) => {
      const copy = earlier.view.state.catalogues.findLast(({ digest }) => digest === stored.digest);
      return copy && (await earlier.catalogue(copy));
    });
  }

  checkpoint(stream: StreamState, { begin, checkpoint }: Run): Promise<Checkpoint> {
    return this.orEarlier(checkpoint, this.objects.checkpoint(checkpoint), async (earlier) => {
      const old = streamIn(earlier.view.state, stream.incarnation);
      const run = old && runAt(old, begin);
      if (old === undefined || run === undefined) return undefined;
      let found = await earlier.checkpoint(old, run);
      if (run.begin.index < begin.index)
        found = await replayed(this.objects, found, earlier.between(old, run.chunks, 0, begin.index));
      return isSamePosition(found.before, begin) ? purgeCheckpoint(found, purgedSince(old, stream)) : undefined;
    });
  }

  records(stream: StreamState, chunk: Chunk): Promise<LogRecord[]> {
    const { before, tail } = chunk;
    return this.orEarlier(chunk, this.objects.records(chunk), async (earlier) => {
      const old = streamIn(earlier.view.state, stream.incarnation);
      if (old === undefined) return undefined;
      const parts = await Array.fromAsync(
        earlier.between(old, runAt(old, before)?.chunks ?? [], before.index, tail.index),
      );
      const records = parts.flat();
      const last = records.at(-1);
      if (last === undefined || !isSamePosition(tailAfter(last), tail)) return undefined;
      return (await this.objects.sliced(purgingChunk(records, purgedSince(old, stream)))) ?? records;
    });
  }

  private async *between(
    stream: StreamState,
    chunks: readonly Chunk[],
    after: number,
    through: number,
  ): AsyncGenerator<LogRecord[]> {
    for (const chunk of chunks)
      if (chunk.tail.index > after && chunk.before.index < through)
        yield (await this.records(stream, chunk)).filter(({ index }) => index > after && index <= through);
  }

  private async orEarlier<Result>(
    { object }: Extent,
    reading: Promise<Result>,
    readEarlier: (earlier: RedundantReader) => Promise<Result | undefined>,
  ): Promise<Result> {
    try {
      return await reading;
    } catch (error) {
      const name = parseName(object);
      if (!isDataLoss(error) || (name?.kind !== 'single' && name?.kind !== 'shared')) throw error;
      const earlier = await this.before(name.number);
      const result = earlier && (await unlessDataLoss(readEarlier(earlier)));
      if (result === undefined) throw error;
      this.onFallback?.(error);
      return result;
    }
  }

  private async before(generation: number): Promise<RedundantReader | undefined> {
    const { objects, view, earlier } = this;
    if (!view.manifests.some(({ number }) => number < generation || number === 1)) return undefined;
    if (!earlier.has(generation)) {
      const old = await loadViewBefore(objects, generation);
      // One of the views must know each erasure that was purged between them. It stays listed for two generations.
      const isWhole = old.state.lost.length === 0 && old.state.sequence >= view.state.sequence;
      const isRecent = old.skipped.length === 0 && generationOf(old) >= generationOf(view) - 2;
      if (earlier.size >= CACHED_VIEWS) earlier.clear();
      earlier.set(generation, isWhole || isRecent ? new RedundantReader(objects, old) : undefined);
    }
    return earlier.get(generation);
  }
}

/** The data that an earlier copy of a stream may still hold, although no restore would remove it any more. */
function purgedSince(old: StreamState, { erasures, purged, purgedSchedules = [], purgedThrough }: StreamState): Erased {
  const through = logIndex(purgedThrough + 1);
  const forgotten = old.erasures.filter(
    ({ id, index }) => (index ?? 0) <= through && !erasures.some((each) => each.id === id && each.index === index),
  );
  const done = [...forgotten, ...erasures.filter(({ purgedIn }) => purgedIn !== undefined)];
  return {
    through,
    counters: CounterSet.ofRanges([...purged, ...done.flatMap(({ ranges }) => ranges)]),
    recurring: CounterSet.ofRanges([...purgedSchedules, ...recurringRecordsOf(done).ranges()]),
  };
}
