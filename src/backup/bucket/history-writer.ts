import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.ts';
import {
  type CatalogueCopy,
  type CopiedStream,
  decodeCheckpoint,
  isSamePosition,
  type LogTail,
} from '../../codecs/index.ts';
import { BASELINE } from '../../operations/index.ts';
import { ChunkBuilder, checkpointNotesOf } from '../model/chunk-builder.ts';
import type { BackupSource, TimedCatalogue } from './backup-source.ts';
import { DeltaWriter, type NewPiece } from './delta-writer.ts';
import { type RoundReport, withEnd } from './deltas.ts';
import { type Bucket, HistoryObjects } from './history-objects.ts';
import { byIncarnation, digestOf, type HistoryState, type StreamState, tailOfStream } from './history-state.ts';
import { damagesOf, EMPTY_VIEW, type HistoryView, loadView } from './history-view.ts';
import { historyIdsIn, siblingsOf } from './lineage.ts';
import { type ObjectName, restartOf } from './object-names.ts';

export type UploadResult =
  | {
      readonly kind: 'uploaded';
      /** Whether a backlog remains, so that the next round should start at once. */
      readonly hasMore: boolean;
      readonly failures: readonly { readonly stream: string; readonly error: FlotillaError }[];
    }
  /** The history has records that this cluster lacks. `stream` is empty if they concern the catalogue. */
  | { readonly kind: 'diverged'; readonly stream: string };

/** How far a round got with one stream. */
type Outcome =
  | { readonly kind: 'complete' | 'unconfirmed' | 'partial'; readonly tail: LogTail | undefined }
  /** Retention has passed `tail`. The next round records a gap, unless another writer has filled it by then. */
  | { readonly kind: 'overtaken'; readonly tail: LogTail | undefined }
  | { readonly kind: 'diverged' }
  | { readonly kind: 'failed'; readonly error: FlotillaError };

interface Round {
  readonly source: BackupSource;
  readonly deltas: DeltaWriter;
  readonly catalogueIndex: number;
  readonly objectBytes: number;
}

/** Uploads new records in rounds. Each round continues from what the bucket holds, so a failed one needs no repair. */
export class HistoryWriter {
  view: HistoryView = EMPTY_VIEW;
  /** By incarnation, when each stream was last found complete. Unlike the bucket's times, these advance while idle. */
  completeMs: ReadonlyMap<string, number | undefined> = new Map();
  private readonly bucket: Bucket;
  private readonly id: string;
  private readonly utcMs: () => number;
  private outcomes: ReadonlyMap<string, Outcome> = new Map();
  /** When a listing last showed that there was nothing to upload. */
  private quietMs = Number.NEGATIVE_INFINITY;
  /** When the bucket was first seen to have a newer catalogue than this cluster. */
  private outdated: { readonly index: number; readonly sinceMs: number } | undefined;

  constructor(bucket: Bucket, id: string, utcMs: () => number) {
    this.bucket = bucket;
    this.id = id;
    this.utcMs = utcMs;
  }

  async upload(source: BackupSource): Promise<UploadResult> {
    const current = source.catalogues.at(-1);
    if (current === undefined) throw new FlotillaError('INTERNAL', 'a backup needs the list of streams');
    const startedMs = this.utcMs();
    const { streams } = current.copy;
    if (!this.isIdle(source, current.copy)) {
      this.quietMs = Number.NEGATIVE_INFINITY;
      const diverged = await this.runRound(source, current, startedMs);
      if (diverged !== undefined) return { kind: 'diverged', stream: diverged };
    }
    const { outcomes, completeMs } = this;
    this.completeMs = new Map(
      [...outcomes].map(([each, { kind }]) => [each, kind === 'complete' ? startedMs : completeMs.get(each)]),
    );
    const failures = streams.flatMap(({ name, incarnation }) => {
      const outcome = outcomes.get(incarnation);
      return outcome?.kind === 'failed' ? [{ stream: name, error: outcome.error }] : [];
    });
    const hasMore = [...outcomes.values()].some(({ kind }) => kind === 'partial' || kind === 'overtaken');
    return { kind: 'uploaded', hasMore, failures };
  }

  /** Lists the bucket, and rejects if it lacks a recorded upload. Calls must not overlap with `upload`. */
  async check(recorded: ReadonlyMap<string, number>): Promise<void> {
    this.quietMs = Number.NEGATIVE_INFINITY;
    const objects = new HistoryObjects(this.bucket, this.id);
    const view = await loadView(objects, damagesOf(objects, this.view).length > 0 ? EMPTY_VIEW : this.view);
    const stored = byIncarnation(view.state);
    const isMissing = ([incarnation, index]: [string, number]): boolean => {
      const stream = stored.get(incarnation);
      return stream === undefined || tailOfStream(stream).index < index;
    };
    if ([...recorded].some(isMissing))
      throw new FlotillaError(
        'BACKUP_UNAVAILABLE',
        `${objects.urlOf('')} lacks records that the cluster has uploaded. Check that all nodes reach the same ` +
          'bucket or mounted directory, and that nothing else deletes objects',
      );
    if (view.origin !== undefined) this.view = view;
  }

  /** Takes over the view that maintenance made of `base`. If a round has intervened, the next one reads it instead. */
  adopt(view: HistoryView, base: HistoryView): void {
    if (this.view === base) this.view = view;
    else this.quietMs = Number.NEGATIVE_INFINITY;
  }

  private isIdle(source: BackupSource, copy: CatalogueCopy): boolean {
    if (Math.abs(this.utcMs() - this.quietMs) >= LIMITS.backupRecheckMs) return false;
    const { state } = this.view;
    const stored = byIncarnation(state);
    return (
      state.lost.length === 0 &&
      copy.streams.every((stream) => this.isUnchanged(source, stream, stored.get(stream.incarnation))) &&
      source.catalogues.every((each) => digestOf(each.copy) === state.catalogues.at(-1)?.digest)
    );
  }

  /** The source's hint counts only if the bucket ends with a record that was compared with the stream. */
  private isUnchanged(source: BackupSource, stream: CopiedStream, stored: StreamState | undefined): boolean {
    const last = this.outcomes.get(stream.incarnation);
    if (stored === undefined || last?.kind !== 'complete') return false;
    const tail = tailOfStream(stored);
    return isSamePosition(tail, last.tail) && source.isUnchanged?.(stream, tail.index) === true;
  }

  /** Returns the name of a stream that has diverged, if any. */
  private async runRound(
    source: BackupSource,
    current: TimedCatalogue,
    startedMs: number,
  ): Promise<string | undefined> {
    const objects = new HistoryObjects(this.bucket, this.id);
    const view = await this.open(objects, (source.recorded?.size ?? 0) > 0);
    this.view = view;
    const { state } = view;
    if (this.hasOtherCatalogue(current)) return '';
    const deltas = new DeltaWriter(objects, view, this.utcMs);
    const { index, listed } = addCatalogues(deltas, source.catalogues);
    const catalogueIndex = Math.min(index, current.copy.index);
    const round = { source, deltas, catalogueIndex, objectBytes: objects.objectBytes };
    const stored = byIncarnation(state);
    const outcomes = new Map<string, Outcome>();
    // Upload only the listed streams, because a deposed writer's catalogue may still have deleted ones.
    const waiting = current.copy.streams.filter(({ incarnation }) => listed.has(incarnation)).values();
    let diverged: string | undefined;
    const work = async (): Promise<void> => {
      for (const stream of waiting) {
        if (diverged !== undefined || deltas.failure !== undefined) return;
        const outcome = await this.copy(round, stream, stored.get(stream.incarnation));
        outcomes.set(stream.incarnation, outcome);
        if (outcome.kind === 'diverged') diverged = stream.name;
      }
    };
    await Promise.all(Array.from({ length: LIMITS.backupStreamsAtOnce }, work));
    if (deltas.failure !== undefined) throw deltas.failure.error;
    if (diverged !== undefined) return diverged;

    const report = reportOf(state, [...listed], outcomes, startedMs);
    const { behind, repaired } = report;
    const isSame = behind.length === Object.keys(state.behind).length && behind.every((each) => each in state.behind);
    const deleted = (source.deleted ?? []).filter((end) => {
      const stream = stored.get(end.incarnation);
      return stream !== undefined && !listed.has(stream.incarnation) && withEnd(stream, end) !== stream;
    });
    if (deltas.isUsed || deleted.length > 0 || repaired.length > 0 || !isSame) {
      await deltas.finish({ round: report, ...(deleted.length > 0 && { deleted }) });
      this.view = deltas.view;
    } else this.quietMs = startedMs;
    this.outcomes = outcomes;
    return undefined;
  }

  /**
   * A lost history is uploaded again, because the cluster would otherwise have no backup. The mark of that is stored
   * with it, so it outlasts restarts and disappears if the right directory is mounted again.
   */
  private async open(objects: HistoryObjects, hasUploaded: boolean): Promise<HistoryView> {
    const view = await loadView(objects, this.view);
    if (!hasUploaded || view.manifests.length + view.deltas.length > 0)
      return view.origin === undefined ? { ...view, origin: (await this.putOrigin(objects)).origin } : view;
    const listing = await objects.list('log');
    if (!listing.some(({ kind }) => kind === 'manifest' || kind === 'delta')) {
      const origins: ObjectName[] = listing.filter(({ kind }) => kind === 'history');
      if (origins.length === 0) origins.push((await this.putOrigin(objects)).name);
      for (const origin of origins) await objects.put(restartOf(origin), {});
    }
    return await loadView(objects);
  }

  private async putOrigin(objects: HistoryObjects): Promise<{ name: ObjectName; origin: HistoryView['origin'] }> {
    const origin = this.view.origin ?? {
      createdMs: this.utcMs(),
      divergedFrom: siblingsOf(this.id, await historyIdsIn(this.bucket.store)),
    };
    const name = objects.newName('history', 0, origin.createdMs);
    await objects.put(name, origin);
    return { name, origin };
  }

  /** A newer catalogue may be the next leader's. It is not if a copy that was confirmed later is still older. */
  private hasOtherCatalogue({ copy, takenMs }: TimedCatalogue): boolean {
    const { catalogueIndex: index, catalogues } = this.view.state;
    if (copy.index > index || digestOf(copy) === catalogues.at(-1)?.digest) return false;
    if (this.outdated?.index !== index) this.outdated = { index, sinceMs: this.utcMs() };
    return copy.confirmed && takenMs > this.outdated.sinceMs;
  }

  private async copy(round: Round, stream: CopiedStream, stored: StreamState | undefined): Promise<Outcome> {
    const tail = stored && tailOfStream(stored);
    const last = this.outcomes.get(stream.incarnation);
    const restarts = tail === undefined || (last?.kind === 'overtaken' && isSamePosition(tail, last.tail));
    try {
      if (this.isUnchanged(round.source, stream, stored)) return { kind: 'complete', tail };
      return await copyRecords(round, stream, restarts ? undefined : stored);
    } catch (cause) {
      const error = toFlotillaError(cause);
      if (!restarts && error.code === 'POSITION_REMOVED') return { kind: 'overtaken', tail };
      return !restarts && error.code === 'POSITION_MISMATCH' ? { kind: 'diverged' } : { kind: 'failed', error };
    }
  }
}

/** A node without a majority, such as the last one to stop, cannot tell if a stream is behind, and changes nothing. */
function reportOf(
  state: HistoryState,
  listed: readonly string[],
  outcomes: ReadonlyMap<string, Outcome>,
  startedMs: number,
): RoundReport {
  const earlier = new Set(state.listed);
  const incomplete = listed.filter((each) => outcomes.get(each)?.kind !== 'complete');
  const isUnknown = (each: string): boolean => (outcomes.get(each)?.kind ?? 'unconfirmed') === 'unconfirmed';
  const behind = incomplete.filter((each) => !isUnknown(each) || !earlier.has(each) || each in state.behind);
  return {
    startedMs: behind.length === incomplete.length ? startedMs : (state.roundMs ?? startedMs),
    behind,
    repaired: incomplete.length === 0 ? state.lost : [],
  };
}

/** Adds the versions that the bucket lacks, and describes the one that is then the newest. */
function addCatalogues(
  deltas: DeltaWriter,
  catalogues: readonly TimedCatalogue[],
): { readonly index: number; readonly listed: ReadonlySet<string> } {
  const { state } = deltas.view;
  let newest = { index: state.catalogueIndex, listed: state.listed, digest: state.catalogues.at(-1)?.digest ?? '' };
  for (const { copy, takenMs } of catalogues) {
    const digest = digestOf(copy);
    if (copy.index <= newest.index || digest === newest.digest) continue;
    newest = { index: copy.index, listed: copy.streams.map(({ incarnation }) => incarnation), digest };
    deltas.addCatalogue({ takenMs, ...newest }, Buffer.from(JSON.stringify(copy)));
  }
  return { index: newest.index, listed: new Set(newest.listed) };
}

/** Copies the records after `stored`, or the whole log if that is undefined. */
async function copyRecords(round: Round, stream: CopiedStream, stored: StreamState | undefined): Promise<Outcome> {
  const { source, deltas, catalogueIndex, objectBytes } = round;
  const { name, incarnation } = stream;
  let tail = stored && tailOfStream(stored);
  let builder = stored && new ChunkBuilder(tailOfStream(stored), stored.forks, objectBytes);
  let start: NewPiece['start'];
  let end = { throughIndex: Number.POSITIVE_INFINITY, confirmed: false };
  let fullChunks = 0;
  let version = BASELINE.version;
  const flush = async (): Promise<void> => {
    if (builder === undefined || (builder.isEmpty && start === undefined)) return;
    const piece = { name, incarnation, catalogueIndex, start, ...builder.take(version) };
    start = undefined;
    tail = piece.notes.tail;
    await deltas.addPiece(piece);
  };
  try {
    for await (const part of source.readLog(stream, tail)) {
      if (part.kind === 'start') {
        end = part.start;
        version = part.start.activeVersion;
        const { checkpoint, throughIndex: commitIndex } = part.start;
        if (builder !== undefined || checkpoint === undefined) continue;
        const decoded = decodeCheckpoint(checkpoint);
        start = { checkpoint, commitIndex, version, ...checkpointNotesOf(decoded) };
        builder = new ChunkBuilder(decoded.before, start.forks, objectBytes);
        continue;
      }
      if (builder === undefined) throw new FlotillaError('INTERNAL', 'received records before their checkpoint');
      for (const record of part.records) {
        if (!builder.fits(record)) {
          await flush();
          if (++fullChunks >= LIMITS.backupRoundObjects) return { kind: 'partial', tail };
        }
        builder.add(record);
      }
    }
  } finally {
    // Upload the records that arrived before an error too, because they may be gone by the next round.
    await flush();
  }
  return { kind: end.confirmed && (tail?.index ?? -1) >= end.throughIndex ? 'complete' : 'unconfirmed', tail };
}
