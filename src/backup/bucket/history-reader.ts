import { FlotillaError, firstWhere, ignoreFailure, present } from '../../base/index.ts';
import {
  type CatalogueCopy,
  type Checkpoint,
  follows,
  isSamePosition,
  type LogRecord,
  type LogTail,
  tailAfter,
} from '../../codecs/index.ts';
import { isDataLoss } from '../../storage/disk/index.ts';
import { initialCheckpoint, piecesOfChunk, type Span } from '../model/chunks.ts';
import type { HistoryObjects } from './history-objects.ts';
import { runAt, type StoredCatalogue, streamIn } from './history-state.ts';
import { type HistoryView, loadView } from './history-view.ts';
import { RedundantReader } from './redundant-reader.ts';

/** Reads data by its position, so that a long restore continues if a running cluster replaces the objects. */
export class HistoryReader {
  /** Describes the missing and corrupt objects whose data was rebuilt from others. */
  readonly bypassed = new Set<string>();
  private readonly objects: HistoryObjects;
  private reader: RedundantReader;

  constructor(objects: HistoryObjects, view: HistoryView) {
    this.objects = objects;
    this.reader = this.readerOf(view);
  }

  catalogue({ digest }: StoredCatalogue): Promise<CatalogueCopy> {
    return this.read(async (reader) => {
      const stored = reader.view.state.catalogues.findLast((each) => each.digest === digest);
      return stored && (JSON.parse((await reader.catalogue(stored)).toString()) as CatalogueCopy);
    });
  }

  checkpoint(incarnation: string, begin: LogTail): Promise<Checkpoint> {
    return this.read(async (reader) => {
      const stream = streamIn(reader.view.state, incarnation);
      const run = stream && runAt(stream, begin);
      return stream && run?.begin.index === begin.index ? await reader.checkpoint(stream, run) : undefined;
    }).catch((error: unknown) => {
      if (!isDataLoss(error) || begin.index > 0) throw error;
      this.bypassed.add(error.message);
      return initialCheckpoint(incarnation);
    });
  }

  /** A caller that asks for a second chunk will probably read on, so the later ones are streamed. */
  async *records(incarnation: string, { before, tail }: Span): AsyncGenerator<LogRecord[], void, undefined> {
    for (let after = before; after.index < tail.index;) {
      const found = await this.read((reader) => this.recordsAfter(reader, incarnation, after));
      const records = found.slice(0, tail.index - after.index);
      const last = records.at(-1);
      yield records;
      after = last === undefined ? tail : yield* this.streamed(incarnation, { before: tailAfter(last), tail });
    }
  }

  /**
   * Yields the whole chunks at the start of a span, a few records at a time, and downloads one chunk ahead. Stops at
   * missing or corrupt data, which {@link read} may find elsewhere. Returns the position that it has reached.
   */
  private async *streamed(incarnation: string, { before, tail }: Span): AsyncGenerator<LogRecord[], LogTail> {
    const { objects } = this;
    const stream = streamIn(this.reader.view.state, incarnation);
    const all = (stream && runAt(stream, before)?.chunks) ?? [];
    const chunks = all.filter((chunk) => chunk.before.index >= before.index && chunk.tail.index <= tail.index);
    let after = before;
    let ahead: Promise<Buffer> | undefined;
    try {
      for (const [at, chunk] of chunks.entries()) {
        if (!isSamePosition(after, chunk.before)) break;
        const content = await (ahead ?? objects.read(chunk));
        const next = chunks[at + 1];
        ahead = next && objects.read(next);
        ahead?.catch(ignoreFailure);
        for (const records of piecesOfChunk(objects.urlOf(chunk.object), content, chunk)) {
          after = tailAfter(present(records.at(-1), 'a piece has no records'));
          yield records;
        }
      }
    } catch (error) {
      // At the end of the span, no further read would report it.
      if (!isDataLoss(error) || after.index >= tail.index) throw error;
    } finally {
      await ahead?.catch(ignoreFailure);
    }
    return after;
  }

  private async recordsAfter(
    reader: RedundantReader,
    incarnation: string,
    after: LogTail,
  ): Promise<LogRecord[] | undefined> {
    const stream = streamIn(reader.view.state, incarnation);
    if (stream === undefined) return undefined;
    const chunks = runAt(stream, after)?.chunks ?? [];
    const chunk = chunks[firstWhere(chunks, ({ tail }) => tail.index > after.index)];
    if (chunk === undefined) return undefined;
    const records = (await reader.records(stream, chunk)).slice(after.index - chunk.before.index);
    return records[0] !== undefined && follows(after, records[0]) ? records : undefined;
  }

  /** `find` returns undefined if the state no longer has the data. */
  private async read<Result>(find: (reader: RedundantReader) => Promise<Result | undefined>): Promise<Result> {
    for (;;) {
      const { view } = this.reader;
      try {
        const result = await find(this.reader);
        if (result !== undefined) return result;
        const message = `data in ${this.objects.urlOf('')} expired while it was being read: run the command again`;
        throw new FlotillaError('POSITION_REMOVED', message);
      } catch (error) {
        if (!isDataLoss(error)) throw error;
        const latest = await loadView(this.objects, view);
        if (latest.manifests.at(-1)?.name === view.manifests.at(-1)?.name) throw error;
        this.reader = this.readerOf(latest);
      }
    }
  }

  private readerOf(view: HistoryView): RedundantReader {
    return new RedundantReader(this.objects, view, ({ message }) => this.bypassed.add(message));
  }
}
