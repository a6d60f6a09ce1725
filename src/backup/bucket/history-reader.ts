import { FlotillaError, firstWhere } from '../../base/index.js';
import { isDataLoss } from '../../storage/disk/index.js';
import {
  type CatalogueCopy,
  type Checkpoint,
  follows,
  type LogRecord,
  type LogTail,
  tailAfter,
} from '../../wire/index.js';
import type { Span } from '../model/chunks.js';
import type { HistoryObjects } from './history-objects.js';
import type { HistoryState, Run, StoredCatalogue } from './history-state.js';
import { type HistoryView, loadView } from './history-view.js';

/** Reads data by its position, so that a long restore continues if a running cluster replaces the objects. */
export class HistoryReader {
  private readonly objects: HistoryObjects;
  private view: HistoryView;

  constructor(objects: HistoryObjects, view: HistoryView) {
    this.objects = objects;
    this.view = view;
  }

  catalogue({ digest }: StoredCatalogue): Promise<CatalogueCopy> {
    return this.read(async ({ catalogues }) => {
      const stored = catalogues.findLast((each) => each.digest === digest);
      return stored && (JSON.parse((await this.objects.read(stored)).toString()) as CatalogueCopy);
    });
  }

  checkpoint(incarnation: string, begin: LogTail): Promise<Checkpoint> {
    return this.read(async (state) => {
      const run = runAt(state, incarnation, begin);
      return run?.begin.index === begin.index ? await this.objects.checkpoint(run.checkpoint) : undefined;
    });
  }

  async *records(incarnation: string, { before, tail }: Span): AsyncGenerator<LogRecord[], void, undefined> {
    for (let after = before; after.index < tail.index; ) {
      const found = await this.read((state) => this.recordsAfter(state, incarnation, after));
      const records = found.slice(0, tail.index - after.index);
      const last = records.at(-1);
      after = last === undefined ? tail : tailAfter(last);
      yield records;
    }
  }

  private async recordsAfter(
    state: HistoryState,
    incarnation: string,
    after: LogTail,
  ): Promise<LogRecord[] | undefined> {
    const chunks = runAt(state, incarnation, after)?.chunks ?? [];
    const chunk = chunks[firstWhere(chunks, ({ tail }) => tail.index > after.index)];
    if (chunk === undefined) return undefined;
    const records = (await this.objects.records(chunk)).slice(after.index - chunk.before.index);
    return records[0] !== undefined && follows(after, records[0]) ? records : undefined;
  }

  /** `find` returns undefined if the state no longer has the data. */
  private async read<Result>(find: (state: HistoryState) => Promise<Result | undefined>): Promise<Result> {
    for (;;) {
      const { view } = this;
      try {
        const result = await find(view.state);
        if (result !== undefined) return result;
        const message = `data in ${this.objects.urlOf('')} expired while it was being read: run the command again`;
        throw new FlotillaError('POSITION_REMOVED', message);
      } catch (error) {
        if (!isDataLoss(error)) throw error;
        const latest = await loadView(this.objects, view);
        if (latest.manifests.at(-1)?.name === view.manifests.at(-1)?.name) throw error;
        this.view = latest;
      }
    }
  }
}

function runAt({ streams }: HistoryState, incarnation: string, { index }: LogTail): Run | undefined {
  return streams.find((each) => each.incarnation === incarnation)?.runs.findLast(({ begin }) => begin.index <= index);
}
