import { CounterSet, FlotillaError, type LogIndex, messageOf } from '../../base/index.ts';
import { batchesOf, type CatalogueCopy, type CopiedStream, type LogRecord } from '../../codecs/index.ts';
import { Ancestry, type RecurringErasure } from '../../state-machines/stream/index.ts';
import { isDataLoss, unlessDataLoss } from '../../storage/disk/index.ts';
import type { BackedUpRun, BackedUpStream } from '../model/backed-up-stream.ts';
import type { BackupGap } from '../model/chunk-builder.ts';
import { bytesOf } from '../model/chunks.ts';
import type { HistoryObjects } from './history-objects.ts';
import { HistoryReader } from './history-reader.ts';
import {
  completeMsOf,
  correctedMs,
  earliestMsOf,
  gapsOfStream,
  type HistoryState,
  type Run,
  type StoredErasure,
  type StreamState,
  tailOfRun,
} from './history-state.ts';
import { type Damage, damagesOf, type HistoryView } from './history-view.ts';
import { erasuresWithin, inheritedErasures, isRepeated } from './lineage.ts';
import { clusterOfHistory } from './object-names.ts';

export interface HistorySummary {
  readonly id: string;
  readonly clusterId: string;
  readonly createdMs: number;
  readonly uploadedMs: number | undefined;
  /** A restore to an earlier time would lack expired data. */
  readonly earliestMs: number | undefined;
  readonly replaces: string | undefined;
  readonly replacedBy: readonly string[];
  /** Whether the first upload of all streams has finished. */
  readonly isSeeded: boolean;
  /** The size of the records before compression. */
  readonly bytes: number;
  readonly streams: number;
}

export interface BucketStream extends BackedUpStream<BucketRun> {
  readonly name: string;
  readonly uploadedMs: number;
  /** All records that were committed by this time are in the backup. It does not advance while the cluster is idle. */
  readonly completeMs: number | undefined;
  /** Whether the last round did not reach the stream's end, or it was deleted before one did. */
  readonly isStale: boolean;
  readonly deletedMs: number | undefined;
  readonly gaps: readonly BackupGap[];
  /** The erasures of this history and its successors that a restore must still apply. Several can share an id. */
  readonly erasures: readonly BackedUpErasure[];
  /** The purged events that an ancestor also has, or that a successor erased. */
  readonly purged: CounterSet;
}

interface BackedUpErasure {
  readonly id: string;
  readonly history: string;
  readonly uploadedMs: number;
  readonly counters: CounterSet;
  readonly recurring?: RecurringErasure;
  /** The index of its record, if that is in this log. */
  readonly index?: LogIndex;
  /** Whether a restore carried it over from the stream in which it was made. */
  readonly isRepeated: boolean;
}

export interface BucketRun extends BackedUpRun {
  readonly bytes: number;
  readonly files: number;
}

interface HistoryContents {
  readonly catalogue: CatalogueCopy;
  /** Set if the list of streams is lost. `catalogue` then has no accounts. */
  readonly damage: Error | undefined;
  /** The last time at which the cluster is known to have had these accounts. */
  readonly takenMs: number;
  readonly streams: readonly { readonly listed: CopiedStream; readonly backup: BucketStream }[];
  /** Streams that existed, but were never uploaded. */
  readonly missing: readonly CopiedStream[];
}

export interface LoadedHistory {
  readonly objects: HistoryObjects;
  readonly view: HistoryView;
  /** Set if the history has another backup key. Its view is then empty. */
  readonly keyError?: FlotillaError;
}

/** The backup of one cluster in a bucket, as it was when it was listed. */
export class History {
  readonly summary: HistorySummary;
  /** The corruption that is known without reading any data. The streams end before it. */
  readonly damages: readonly string[];
  /** Includes deleted streams. */
  readonly streams: readonly BucketStream[];
  /** The history that a restore from this one replaces. It is a successor if the restore goes back beyond that. */
  readonly latest: HistorySummary;
  /** The streams that lack events because the replaced cluster kept uploading after the restore. */
  readonly missedStreams: readonly string[];
  /** A time by which its cluster existed. */
  readonly startedMs: number;
  /** The same as `damages`, with the streams that each affects. */
  readonly scopedDamages: readonly Damage[];
  /** Nothing was uploaded yet, or the server keeps listing a folder whose objects were deleted. */
  readonly isEmpty: boolean;
  private readonly objects: HistoryObjects;
  private readonly state: HistoryState;
  private readonly reader: HistoryReader;

  /** `successors` includes indirect ones. */
  constructor(
    { objects, view, keyError }: LoadedHistory,
    successors: readonly LoadedHistory[],
    { latest, missedStreams = [] }: Partial<Pick<History, 'latest' | 'missedStreams'>> = {},
  ) {
    const { id } = objects;
    const { state, origin } = view;
    this.state = state;
    this.isEmpty = keyError === undefined && view.manifests.length + view.deltas.length === 0;
    this.missedStreams = missedStreams;
    this.startedMs = state.catalogues[0]?.takenMs ?? 0;
    this.reader = new HistoryReader(objects, view);
    this.objects = objects;
    this.scopedDamages = [
      ...(origin ? [] : [{ message: keyError?.message ?? `${objects.urlOf('log/history-*')} is missing or corrupt` }]),
      ...damagesOf(objects, view),
      // Report a successor's corruption for all streams, because its lost records may have held erasures of any stream.
      ...successors
        .flatMap((each) => damagesOf(each.objects, each.view))
        .map((each) => (each.streams?.length ? { message: each.message } : each)),
    ];
    this.damages = this.scopedDamages.map(({ message }) => message);
    this.streams = state.streams.map((stream) => this.streamOf(id, stream, successors));
    this.summary = {
      id,
      clusterId: clusterOfHistory(id),
      createdMs: origin?.createdMs ?? 0,
      uploadedMs: state.uploadedMs,
      earliestMs: earliestMsOf(state, Date.now()),
      replaces: origin?.replaces,
      replacedBy: successors.filter((each) => each.view.origin?.replaces === id).map((each) => each.objects.id),
      isSeeded: state.isSeeded,
      bytes: bytesOf(this.streams.flatMap(({ runs }) => runs)),
      streams: state.listed.length,
    };
    this.latest = latest ?? this.summary;
  }

  /** Describes the missing and corrupt objects whose data has been rebuilt from others. */
  get bypassed(): ReadonlySet<string> {
    return this.reader.bypassed;
  }

  checkWriting(): Promise<void> {
    return this.objects.checkWriting(Date.now());
  }

  /** Returns the streams and accounts at a time, or the oldest ones if the backup began later. */
  async contentsAt(throughMs = Number.POSITIVE_INFINITY): Promise<HistoryContents> {
    const { catalogues } = this.state;
    const at = catalogues.findLastIndex(
      ({ takenMs }, position) => position === 0 || correctedMs(this.state, takenMs, Date.now()) <= throughMs,
    );
    const stored = catalogues[at];
    const next = catalogues[at + 1];
    if (stored === undefined) {
      const why = this.damages[0] ?? 'nothing was uploaded yet, or it has expired';
      const code = this.damages.length > 0 ? 'DATA_LOSS' : 'INVALID_ARGUMENT';
      throw new FlotillaError(code, `history ${this.summary.id} has no list of streams: ${why}`);
    }
    let damage: Error | undefined;
    const catalogue = await this.reader.catalogue(stored).catch(async (error: unknown): Promise<CatalogueCopy> => {
      if (!isDataLoss(error)) throw error;
      damage = error;
      const streams = await this.inferStreams(at, throughMs);
      // Do not take the accounts from an older catalogue, because they may have been revoked since.
      return {
        clusterId: this.summary.clusterId,
        index: 0,
        confirmed: true,
        streams,
        accounts: { apiKeys: [], users: [] },
      };
    });
    const following = next && ((await this.listedIn(at + 1)) ?? (await this.inferStreams(at + 1, throughMs)));
    const backups = new Map(this.streams.map((stream) => [stream.incarnation, stream]));
    const byName = new Map(catalogue.streams.map((listed) => [listed.name.toLowerCase(), listed]));
    // Add the streams of the next catalogue that already had events. A stream is listed only by the round
    // after its creation.
    for (const listed of following ?? []) {
      const name = listed.name.toLowerCase();
      if (byName.get(name)?.incarnation === listed.incarnation) continue;
      const existed = await unlessDataLoss(hasOwnEventBy(backups.get(listed.incarnation), throughMs));
      if (existed ?? !byName.has(name)) byName.set(name, listed);
    }
    const all = [...byName.values()];
    const streams = all.flatMap((listed) => {
      const backup = backups.get(listed.incarnation);
      return backup === undefined ? [] : [{ listed, backup }];
    });
    const missing = all.filter(({ incarnation }) => !backups.has(incarnation));
    // The newest catalogue is valid as of the last upload, because each round uploads the accounts if they
    // have changed.
    const isCurrent = stored === catalogues.at(-1) && this.damages.length === 0;
    const takenMs = Math.max(stored.takenMs, isCurrent ? Math.min(this.state.roundMs ?? 0, throughMs) : 0);
    return { catalogue, damage, takenMs, streams, missing };
  }

  private async listedIn(at: number): Promise<readonly CopiedStream[] | undefined> {
    const stored = this.state.catalogues[at];
    return stored && (await unlessDataLoss(this.reader.catalogue(stored)))?.streams;
  }

  /** Derives a lost list from the versions around it, and from the streams that had events by `throughMs`. */
  private async inferStreams(at: number, throughMs: number): Promise<CopiedStream[]> {
    const { catalogues, listed } = this.state;
    const earlier = (await this.listedIn(at - 1)) ?? [];
    const later = (await this.listedIn(at + 1)) ?? [];
    const known = new Map([...earlier, ...later].map((each) => [each.incarnation, each]));
    const certain = new Set(at === catalogues.length - 1 ? listed : earlier.map(({ incarnation }) => incarnation));
    const found: CopiedStream[] = [];
    for (const stream of this.streams) {
      const { name, incarnation, deletedMs = Number.POSITIVE_INFINITY } = stream;
      if (deletedMs <= (catalogues[at]?.takenMs ?? 0)) continue;
      const isOlder =
        certain.has(incarnation) ||
        stream.uploadedMs <= throughMs ||
        (at === 0 && stream.ancestry.counterGaps.length > 0);
      if (isOlder || ((await unlessDataLoss(hasOwnEventBy(stream, throughMs))) ?? true))
        found.push(known.get(incarnation) ?? { name, incarnation, actorIds: [] });
    }
    return found;
  }

  /** Reads all data, and describes each corrupt or missing object. */
  async verify(onProgress?: (progress: { readonly bytes: number; readonly of: number }) => void): Promise<string[]> {
    const { reader, state } = this;
    const damages = new Set(this.damages);
    const note = (error: unknown): void => {
      if (!isDataLoss(error)) throw error;
      damages.add(messageOf(error));
    };
    let bytes = 0;
    const read = async (parts: AsyncIterable<LogRecord[]>): Promise<void> => {
      for await (const records of parts) for (const record of records) bytes += record.bytes.byteLength;
      onProgress?.({ bytes, of: this.summary.bytes });
    };
    for (const catalogue of state.catalogues) await reader.catalogue(catalogue).catch(note);
    for (const { incarnation, runs } of state.streams)
      for (const { begin, chunks } of runs) {
        await reader.checkpoint(incarnation, begin).catch(note);
        for (const chunk of chunks) await read(reader.records(incarnation, chunk)).catch(note);
      }
    return [...new Set([...damages, ...reader.bypassed])];
  }

  private streamOf(id: string, stream: StreamState, successors: readonly LoadedHistory[]): BucketStream {
    const { name, incarnation, uploadedMs, deletedMs } = stream;
    const erasuresOf = (history: string, erasures: readonly StoredErasure[]): BackedUpErasure[] =>
      erasures.map((stored) => {
        const { ranges, ...erasure } = stored;
        return { history, counters: CounterSet.ofRanges(ranges), isRepeated: isRepeated(stored, stream), ...erasure };
      });
    return {
      name,
      incarnation,
      uploadedMs,
      completeMs: deletedMs === undefined ? completeMsOf(this.state, incarnation) : undefined,
      isStale: deletedMs === undefined ? incarnation in this.state.behind : stream.isTruncated === true,
      deletedMs,
      ancestry: new Ancestry(stream.forks),
      purged: CounterSet.ofRanges(stream.purged),
      runs: stream.runs.map((run) => this.runOf(stream, run)),
      gaps: gapsOfStream(stream, stream.blanks),
      erasures: [
        ...erasuresOf(id, erasuresWithin(stream, this.state)),
        ...successors.flatMap(({ objects, view }) => erasuresOf(objects.id, inheritedErasures(stream, view.state))),
      ],
    };
  }

  private runOf({ incarnation, links, version }: StreamState, run: Run): BucketRun {
    const { begin, chunks, lacksErasures } = run;
    const tail = tailOfRun(run);
    return {
      begin,
      tail,
      bytes: bytesOf(chunks),
      files: chunks.length,
      version,
      mayHaveAddedTags: links !== undefined,
      lacksErasures,
      checkpoint: () => this.reader.checkpoint(incarnation, begin),
      records: () => this.reader.records(incarnation, { before: begin, tail }),
    };
  }
}

/** Ignores the events that a restored stream has from its ancestors, which are older than the stream. */
async function hasOwnEventBy(stream: BucketStream | undefined, timeMs: number): Promise<boolean> {
  const inherited = Math.max(0, ...(stream?.ancestry.ancestors ?? []).map(({ lastCounter }) => lastCounter));
  for await (const records of stream?.runs[0]?.records() ?? []) {
    const first = records.find(({ eventCount, firstCounter }) => eventCount > 0 && firstCounter > inherited);
    if (first !== undefined) return batchesOf(first).some(({ header }) => header.timestampMs <= timeMs);
  }
  return false;
}
