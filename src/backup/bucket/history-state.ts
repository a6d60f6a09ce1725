import type { LogIndex } from '../../base/index.ts';
import {
  type CatalogueCopy,
  EMPTY_LOG_TAIL,
  type LogRecord,
  type LogTail,
  sha256Hex,
  tailAfter,
} from '../../codecs/index.ts';
import {
  Ancestry,
  type CounterRange,
  type LinkExtent,
  type LogBegin,
  mergeRanges,
  type RecurringErasure,
} from '../../state-machines/stream/index.ts';
import { type BackupGap, gapOf } from '../model/chunk-builder.ts';
import type { Span } from '../model/chunks.ts';

/* These types are stored as JSON. Times are UTC milliseconds on the writer's clock. */

/** A part of an object's body. */
export interface Extent {
  readonly object: string;
  readonly offset: number;
  readonly bytes: number;
}

export interface Chunk extends Extent, Span {}

/** A checkpoint and the records that follow it without a gap. */
export interface Run {
  readonly begin: LogTail;
  readonly checkpoint: Extent;
  readonly chunks: readonly Chunk[];
  /** Whether an erasure record was lost in a later gap, or with its deleted stream. */
  readonly lacksErasures: boolean;
}

export interface StoredErasure {
  readonly id: string;
  /** The index of its record. Absent if it was made only in the bucket. */
  readonly index?: LogIndex;
  readonly ranges: readonly CounterRange[];
  readonly recurring?: RecurringErasure;
  readonly uploadedMs: number;
  /** The first generation whose manifest no longer refers to the events. */
  readonly purgedIn?: number;
}

export interface StreamState {
  readonly name: string;
  readonly incarnation: string;
  /** Oldest first, and never empty. */
  readonly runs: readonly Run[];
  /** A cluster version that can apply the records. */
  readonly version: number;
  /** Where a purge finds the tags that were added to events. */
  readonly links?: readonly LinkExtent[];
  readonly forks: Ancestry['counterGaps'];
  readonly uploadedMs: number;
  readonly deletedMs?: number;
  /** Whether it was deleted before its last events were uploaded. */
  readonly isTruncated?: boolean;
  /** When retention moved the start of the log, oldest first. */
  readonly begins: readonly (LogBegin & { readonly uploadedMs: number })[];
  /** The erasures whose events may still be in some object. */
  readonly erasures: readonly StoredErasure[];
  /** The purged events that an ancestor also has, or that a successor erased. No others need to be remembered. */
  readonly purged: readonly CounterRange[];
  /** The indexes of the `recurring` records whose events were purged for a successor's erasure. */
  readonly purgedSchedules?: readonly CounterRange[];
  /** The index up to which records have lost their derived data. */
  readonly purgedThrough: number;
  /** Blanks that no erasure explains. The list is final once the log reaches `blanksThrough`. */
  readonly blanks: readonly CounterRange[];
  readonly blanksThrough: number;
  /** The commit index when the backup began, and the last event that was a blank by then. */
  readonly startIndex: number;
  readonly lastStartBlank: number;
}

/** A version of the list of streams and the accounts. */
export interface StoredCatalogue extends Extent {
  readonly takenMs: number;
  readonly digest: string;
}

export interface HistoryState {
  /** The highest sequence number of any applied delta. */
  readonly sequence: number;
  readonly streams: readonly StreamState[];
  /** Oldest first. */
  readonly catalogues: readonly StoredCatalogue[];
  /** The newest catalogue's index in group 0, and the incarnations of its streams. */
  readonly catalogueIndex: number;
  readonly listed: readonly string[];
  readonly uploadedMs?: number;
  /** When the last round began. It copied all committed records, except of the streams in `behind`. */
  readonly roundMs?: number;
  /** By incarnation, when each of those streams was last complete, or null if it never was. */
  readonly behind: Readonly<Record<string, number | null>>;
  /** Whether any round has copied all streams. */
  readonly isSeeded: boolean;
  /** Expiry has removed data that a restore to an earlier time needs. */
  readonly earliestMs?: number;
  /** The last time that the writer's clock went back. */
  readonly clockReset?: { readonly fromMs: number; readonly toMs: number };
  /** The missing or corrupt deltas whose records no writer has uploaded again. */
  readonly lost: readonly string[];
  /** The details of those, and the losses that no upload could repair. Release 0.4.0 ignores them. */
  readonly losses?: readonly Loss[];
}

/** A delta that cannot be read, or a gap in the sequence. */
export interface Loss {
  readonly name: string;
  readonly gap?: readonly [first: number, last: number];
  readonly noticedMs: number;
  /** The incarnations of the streams that may lack records. */
  readonly streams: readonly string[];
  /** The deltas that could not be applied in full, and the erasures in them. */
  readonly held: readonly string[];
  readonly erasures: readonly (StoredErasure & { readonly incarnation: string })[];
}

export const EMPTY_STATE: HistoryState = {
  sequence: 0,
  streams: [],
  catalogues: [],
  catalogueIndex: -1,
  listed: [],
  behind: {},
  isSeeded: false,
  lost: [],
};

export interface Manifest {
  readonly state: HistoryState;
  /** The deltas that the state includes, as far as they still existed. */
  readonly absorbed: readonly string[];
  /** True if it only repeats the previous manifest, which allows deleting the objects that that one replaced. */
  readonly isRepeat: boolean;
}

export interface Origin {
  /** The history that this one succeeds. */
  readonly replaces?: string;
  /** The last upload to that history which the restore saw. Release 0.4.0 did not record it. */
  readonly seenUploadMs?: number;
  /** The histories with the same cluster id that existed before this one. */
  readonly divergedFrom: readonly string[];
}

export function tailOfRun({ begin, chunks }: Run): LogTail {
  return chunks.at(-1)?.tail ?? begin;
}

export function tailOfStream({ runs }: StreamState): LogTail {
  const last = runs.at(-1);
  return last === undefined ? EMPTY_LOG_TAIL : tailOfRun(last);
}

export function byIncarnation({ streams }: HistoryState): Map<string, StreamState> {
  return new Map(streams.map((stream) => [stream.incarnation, stream]));
}

export function streamIn({ streams }: HistoryState, incarnation: string): StreamState | undefined {
  return streams.find((each) => each.incarnation === incarnation);
}

export function runAt({ runs }: StreamState, { index }: LogTail): Run | undefined {
  return runs.findLast(({ begin }) => begin.index <= index);
}

export function digestOf({ streams, accounts }: CatalogueCopy): string {
  return sha256Hex(Buffer.from(JSON.stringify([streams, accounts])));
}

export function extentsOfStream({ runs }: StreamState): Extent[] {
  return runs.flatMap(({ checkpoint, chunks }) => [checkpoint, ...chunks]);
}

export function extentsOf({ streams, catalogues }: HistoryState): Extent[] {
  return [...catalogues, ...streams.flatMap(extentsOfStream)];
}

/** The time before which all of a stream's committed records are in the backup. */
export function completeMsOf({ behind, roundMs }: HistoryState, incarnation: string): number | undefined {
  return incarnation in behind ? (behind[incarnation] ?? undefined) : roundMs;
}

/** A time in the future comes from a clock that was ahead. The true time was before that clock was reset. */
export function correctedMs({ clockReset }: HistoryState, timeMs: number, nowMs: number): number {
  return clockReset !== undefined && timeMs > nowMs && timeMs <= clockReset.fromMs ? clockReset.toMs : timeMs;
}

/** The earliest restore point. Expiry never removes the state of the last round, whatever the clock showed. */
export function earliestMsOf(state: HistoryState, nowMs: number): number | undefined {
  const { earliestMs, roundMs = nowMs } = state;
  if (earliestMs === undefined || earliestMs <= nowMs) return earliestMs;
  return Math.min(correctedMs(state, earliestMs, nowMs), roundMs, nowMs);
}

/** Returns the rest of a chunk after its first records. */
export function chunkAfter(chunk: Chunk, skipped: readonly LogRecord[]): Chunk {
  const last = skipped.at(-1);
  if (last === undefined) return chunk;
  const bytes = skipped.reduce((sum, record) => sum + record.bytes.byteLength, 0);
  return { ...chunk, offset: chunk.offset + bytes, bytes: chunk.bytes - bytes, before: tailAfter(last) };
}

/** The events between a stream's runs, together with the given blanks. */
export function gapsOfStream({ runs, forks }: StreamState, blanks: readonly CounterRange[]): BackupGap[] {
  const ancestry = new Ancestry(forks);
  const between = runs.flatMap((run, at): CounterRange[] => {
    const first = ancestry.firstFrom(tailOfRun(run).nextCounter);
    const last = ancestry.lastThrough((runs[at + 1]?.begin.nextCounter ?? 1) - 1);
    return first <= last ? [[first, last]] : [];
  });
  return mergeRanges([...between, ...blanks]).map(gapOf);
}
