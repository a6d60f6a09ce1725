import { isSamePosition } from '../../codecs/index.ts';
import type { DeletedEnd } from '../../state-machines/cluster/index.ts';
import {
  type CounterRange,
  type RecurringErasure,
  withLinkExtent,
  without,
} from '../../state-machines/stream/index.ts';
import { type CheckpointNotes, type ChunkNotes, unexplainedBlanks } from '../model/chunk-builder.ts';
import type { HistoryObjects } from './history-objects.ts';
import {
  byIncarnation,
  type Chunk,
  chunkAfter,
  completeMsOf,
  type Extent,
  type HistoryState,
  type StreamState,
  tailOfStream,
} from './history-state.ts';
import { lossOf, withLossesAfter, withLossesBefore } from './losses.ts';
import type { ObjectName } from './object-names.ts';

/** Successive writers' clocks can differ slightly without being wrong. */
const CLOCK_RESET_MS = 60_000;

/** Without `object`, it is a part of the delta's own body. */
export type DeltaExtent = Omit<Extent, 'object'> & { readonly object?: string };

/** New records of one stream. */
export interface Piece extends ChunkNotes {
  readonly name: string;
  readonly incarnation: string;
  readonly records: DeltaExtent;
  /** Present if the piece starts the stream's backup, or follows a gap. */
  readonly start?: CheckpointNotes & { readonly checkpoint: DeltaExtent; readonly commitIndex: number };
}

export interface DeltaCatalogue {
  readonly content: DeltaExtent;
  readonly index: number;
  readonly takenMs: number;
  readonly digest: string;
  readonly listed: readonly string[];
}

/** The header of a delta object. */
export interface Delta {
  readonly catalogues?: readonly DeltaCatalogue[];
  readonly pieces?: readonly Piece[];
  /** Erasures that concern only the bucket. */
  readonly erasures?: readonly {
    id: string;
    incarnation: string;
    ranges: readonly CounterRange[];
    recurring?: RecurringErasure;
  }[];
  /** The deleted streams whose end the backup lacks. */
  readonly deleted?: readonly DeletedEnd[];
  /** By incarnation, the last uploaded index of each stream that `catalogues` deletes. It reveals a loss. */
  readonly ends?: Readonly<Record<string, number>>;
  /** Present in the last delta of a round. */
  readonly round?: RoundReport;
}

export interface RoundReport {
  readonly startedMs: number;
  /** The incarnations of the streams whose end the round did not reach. */
  readonly behind: readonly string[];
  /** The lost deltas whose records it uploaded again, as far as their streams still exist. */
  readonly repaired: readonly string[];
}

/**
 * Applies a delta, or notes its loss if it is undefined. Writers upload only committed records, so the deltas of
 * successive leaders can overlap but never disagree. Records that do disagree are ignored: they come from a copy of the
 * cluster, which notices that in its next round.
 */
export async function applyDelta(
  objects: HistoryObjects,
  before: HistoryState,
  source: ObjectName,
  delta: Delta | undefined,
): Promise<HistoryState> {
  const { name, number, stamp } = source;
  const { pieces = [], erasures = [], catalogues = [], ends = {}, round } = delta ?? {};
  const streams = byIncarnation(before);
  const ignored: Piece[] = [];
  for (const piece of pieces) {
    const stream = withStart(streams.get(piece.incarnation), piece, source);
    const extended = stream && (await withRecords(objects, stream, piece, source));
    if (extended === undefined) ignored.push(piece);
    else streams.set(piece.incarnation, extended);
  }
  for (const { incarnation, ...erasure } of erasures) {
    const stream = streams.get(incarnation);
    if (stream !== undefined && !stream.erasures.some(({ id }) => id === erasure.id))
      streams.set(incarnation, { ...stream, erasures: [...stream.erasures, { uploadedMs: stamp, ...erasure }] });
  }
  for (const end of delta?.deleted ?? []) {
    const stream = streams.get(end.incarnation);
    if (stream !== undefined) streams.set(end.incarnation, withEnd(stream, end));
  }
  for (const incarnation of Object.keys(ends)) {
    const stream = streams.get(incarnation);
    // Mark the stream as deleted. If its first delta was lost, it was still unknown when its deletion was applied.
    if (stream !== undefined && !before.listed.includes(incarnation))
      streams.set(incarnation, { deletedMs: catalogues.at(-1)?.takenMs ?? stamp, ...stream });
  }
  let state: HistoryState = {
    ...withLossesBefore(before, source, delta !== undefined),
    sequence: Math.max(before.sequence, number),
    streams: [...streams.values()],
    ...(erasures.length === 0 && timesAfter(before, source)),
  };
  const wasLost = lossOf(before, source) !== undefined;
  for (const catalogue of catalogues)
    if (catalogue.index > state.catalogueIndex) state = withCatalogue(state, catalogue, name);
    else if (wasLost) state = withEarlierCatalogue(state, catalogue, name);
  state = withLossesAfter(state, source, { ignored, ends, repaired: round?.repaired ?? [] });
  const withTime = (each: string) => [each, completeMsOf(state, each) ?? null] as const;
  if (round === undefined && number > before.sequence) {
    // Record these streams as behind. The round may never finish, and its upload must not make them look complete.
    const unfinished = pieces.map(({ incarnation }) => withTime(incarnation));
    return { ...state, behind: { ...state.behind, ...Object.fromEntries(unfinished) } };
  }
  if (round === undefined || number < before.sequence) return state;
  const behind = [...round.behind, ...ignored.map(({ incarnation }) => incarnation)].map(withTime);
  const isSeeded = state.isSeeded || behind.every(([, completeMs]) => completeMs !== null);
  return { ...state, roundMs: round.startedMs, behind: Object.fromEntries(behind), isSeeded };
}

function timesAfter(before: HistoryState, { number, stamp }: ObjectName): Partial<HistoryState> {
  const { sequence, uploadedMs = 0, earliestMs = 0, clockReset } = before;
  // Check `earliestMs` for a clock reset too, because 0.4.0 took it from the clock even if nothing was uploaded then.
  const fromMs = clockReset === undefined ? Math.max(uploadedMs, earliestMs) : uploadedMs;
  if (number <= sequence || fromMs - stamp < CLOCK_RESET_MS) return { uploadedMs: Math.max(uploadedMs, stamp) };
  return { uploadedMs: stamp, clockReset: { fromMs, toMs: stamp } };
}

/** Returns the same object if the stream lacks nothing, or already shows what it lacks. */
export function withEnd(stream: StreamState, { lastCounter, erasureIndex }: DeletedEnd): StreamState {
  const { index, nextCounter } = tailOfStream(stream);
  const marked = lastCounter < nextCounter || stream.isTruncated ? stream : { ...stream, isTruncated: true };
  if (erasureIndex <= index || stream.runs.every(({ lacksErasures }) => lacksErasures)) return marked;
  return { ...marked, runs: stream.runs.map((run) => ({ ...run, lacksErasures: true })) };
}

function withCatalogue(state: HistoryState, catalogue: DeltaCatalogue, object: string): HistoryState {
  const { content, index, takenMs, digest, listed } = catalogue;
  const earlier = new Set(state.listed);
  const current = new Set(listed);
  const created = listed.filter((each) => !earlier.has(each)).map((each) => [each, null] as const);
  return {
    ...state,
    catalogues: [...state.catalogues, { object, ...content, takenMs, digest }],
    catalogueIndex: index,
    listed,
    behind: { ...state.behind, ...Object.fromEntries(created) },
    streams: state.streams.map((stream) =>
      earlier.has(stream.incarnation) && !current.has(stream.incarnation) ? { deletedMs: takenMs, ...stream } : stream,
    ),
  };
}

function withEarlierCatalogue(
  state: HistoryState,
  { content, takenMs, digest }: DeltaCatalogue,
  object: string,
): HistoryState {
  const at = state.catalogues.findIndex((each) => each.takenMs > takenMs);
  if (at === -1 || takenMs < (state.earliestMs ?? 0)) return state;
  return { ...state, catalogues: state.catalogues.toSpliced(at, 0, { object, ...content, takenMs, digest }) };
}

/** Begins a run if the piece has a checkpoint beyond the stream's last record. */
function withStart(stream: StreamState | undefined, piece: Piece, source: ObjectName): StreamState | undefined {
  const { name, incarnation, before, start } = piece;
  if (start === undefined) return stream;
  const { version, forks, erasureIndex } = start;
  const checkpoint = { object: source.name, ...start.checkpoint };
  const run = { begin: before, checkpoint, chunks: [], lacksErasures: false };
  if (stream === undefined)
    return {
      name,
      incarnation,
      runs: [run],
      version,
      forks,
      uploadedMs: source.stamp,
      begins: [],
      erasures: [],
      purged: [],
      purgedThrough: 0,
      blanks: [],
      blanksThrough: 0,
      startIndex: start.commitIndex,
      lastStartBlank: 0,
    };
  const { index } = tailOfStream(stream);
  if (before.index <= index) return stream;
  const earlier = erasureIndex > index ? stream.runs.map((each) => ({ ...each, lacksErasures: true })) : stream.runs;
  return { ...stream, runs: [...earlier, run], version: Math.max(stream.version, version), forks };
}

/** Returns undefined if the piece does not continue the stream. */
async function withRecords(
  objects: HistoryObjects,
  stream: StreamState,
  piece: Piece,
  { name, stamp: uploadedMs }: ObjectName,
): Promise<StreamState | undefined> {
  const tail = tailOfStream(stream);
  if (piece.tail.index <= tail.index) return stream;
  let chunk: Chunk = { object: name, ...piece.records, before: piece.before, tail: piece.tail };
  const overlap = tail.index - piece.before.index;
  if (overlap > 0) chunk = chunkAfter(chunk, (await objects.records(chunk)).slice(0, overlap));
  const run = stream.runs.at(-1);
  if (run === undefined || !isSamePosition(tail, chunk.before)) return undefined;

  const { begin, erasures = [], forks = stream.forks } = piece;
  const added = erasures.filter(({ index }) => index > tail.index).map((erasure) => ({ uploadedMs, ...erasure }));
  const hasMoved = begin !== undefined && begin.firstCounter > (stream.begins.at(-1)?.firstCounter ?? 0);
  const purgedBy = piece.blanks?.purgedBy ?? 0;
  const ranges = without(piece.blanks?.ranges ?? [], [[0, tail.nextCounter - 1]]);
  return {
    ...stream,
    runs: stream.runs.with(-1, { ...run, chunks: [...run.chunks, chunk] }),
    version: Math.max(stream.version, piece.version),
    ...(piece.links && { links: withLinkExtent(stream.links, piece.links) }),
    forks,
    uploadedMs,
    begins: hasMoved ? [...stream.begins, { uploadedMs, ...begin }] : stream.begins,
    erasures: [...stream.erasures, ...added],
    blanks: unexplainedBlanks(stream.blanks, { ...piece, blanks: { ranges, purgedBy } }),
    blanksThrough: Math.max(stream.blanksThrough, purgedBy),
    lastStartBlank: (purgedBy <= stream.startIndex ? ranges.at(-1)?.[1] : undefined) ?? stream.lastStartBlank,
  };
}
