import type { ClusterBackupSummary } from '../../backup/directory/index.ts';
import { type BackedUpRun, initialCheckpoint } from '../../backup/index.ts';
import { type CounterSet, FlotillaError, invalidArgument, present } from '../../base/index.ts';
import type { CatalogueCopy, Checkpoint, LogTail } from '../../codecs/index.ts';
import type { Erased, ExportedErasure, InitialSettings, Removal } from '../../state-machines/stream/index.ts';
import { isDataLoss } from '../../storage/disk/index.ts';
import type { BackupSummary } from '../backup/backup.ts';
import type { RecordChunks, RestorePoint } from './restore-point.ts';

/** Selects a backup, and what to restore from it. */
export interface RestoreSelection {
  /** The directory of a backup of one stream or of a whole cluster, or the URL of a continuous backup. */
  readonly backupDirectory: string;
  /** The key of an encrypted continuous backup, or the path of its file. */
  readonly backupKey?: string | undefined;
  /** The start of a history's id. Needed if several clusters have used the URL. */
  readonly history?: string | undefined;
  /** Restores only this stream of a whole cluster's backup, even if it was deleted. */
  readonly sourceStream?: string | undefined;
  /** Default: the end of the backup. */
  readonly point?: RestorePoint | undefined;
  /** If false, events that retention had deleted are readable again, and the limits are lifted. Default: true. */
  readonly retention?: boolean | undefined;
  /** Erasures made after the backup was taken. Their events are not restored. */
  readonly erasures?: readonly ExportedErasure[] | undefined;
  /** An erasure that a continuous backup has not purged yet, as `ID` or `STREAM:ID`. Its events are restored. */
  readonly skipErasure?: string | undefined;
  /** Ends each stream before its first corrupt or missing file, instead of rejecting with DATA_LOSS. */
  readonly intactOnly?: boolean | undefined;
  /** Called with the counter of the last restored event, and the progress over all streams. */
  readonly onProgress?: (lastCounter: number, progress: RestoreProgress) => void;
}

export interface RestoreProgress {
  readonly stream: string;
  readonly bytes: number;
  /** The size of the whole backup. A restore to an earlier point ends before it. */
  readonly of: number;
}

/** One stream of a backup, wherever it is stored. */
export interface SourceLog {
  readonly summary: BackupSummary;
  /** A cluster version that can apply the records. */
  readonly version?: number;
  readonly wantedReplicas?: number | undefined;
  readonly initialSettings?: InitialSettings | undefined;
  /** Erasures that are not yet applied to the records. */
  readonly pending?: Erased | undefined;
  /** Erasures whose records are not in this log. */
  readonly laterErasures?: readonly Removal[];
  /** Some of `laterErasures` ran in a stream that lacked the events after this counter. */
  readonly lastSearched?: number;
  /** The events of a skipped erasure. */
  readonly unerased?: CounterSet;
  /** Read on demand, because the states of thousands of streams may not fit in memory. */
  readonly checkpoint: () => Promise<Checkpoint>;
  /** Starts at the first record on each call. Throws DATA_LOSS when it reaches a corrupt file. */
  readonly records: () => RecordChunks;
}

/** The selected contents of a directory or a bucket. */
export interface RestoreSource {
  readonly logs: readonly SourceLog[];
  /** Absent if a single stream is restored. */
  readonly cluster?: {
    readonly summary: ClusterBackupSummary;
    readonly accounts: CatalogueCopy['accounts'] | undefined;
    /** Also true if the accounts of the restore point are unreadable, or have all been revoked since. */
    readonly mayHaveHadAccounts: boolean;
    readonly nodes: number;
  };
  /** Present for a continuous backup. `replaceWith` makes a new cluster the history's successor. */
  readonly history?: {
    readonly id: string;
    /** The bucket has everything up to this time. */
    readonly coveredMs: number;
    /** The clusters that earlier restores have already made its successors. */
    readonly successors: readonly string[];
    /** Describes the damaged objects whose data has been rebuilt from others so far. */
    readonly bypassed: ReadonlySet<string>;
    readonly checkWriting: () => Promise<void>;
    readonly replaceWith: (clusterId: string) => Promise<void>;
  };
}

/** Collects what the user must know about a restore, and decides whether it continues after corruption. */
export class RestoreWarnings {
  /** A set, because a log can be read more than once. */
  private readonly messages = new Set<string>();
  private readonly intactOnly: boolean;

  constructor(intactOnly = false) {
    this.intactOnly = intactOnly;
  }

  get all(): string[] {
    return [...this.messages];
  }

  add(message: string): void {
    this.messages.add(message);
  }

  /** Rethrows the error, unless it reports corruption that the user has accepted. */
  tolerate(error: unknown, consequence: string): undefined {
    if (!isDataLoss(error)) throw error;
    if (!this.intactOnly)
      throw new FlotillaError('DATA_LOSS', `${error.message}. With --intact-only, ${consequence}`, { cause: error });
    this.messages.delete(error.message);
    this.add(`${error.message}; ${consequence}`);
    return undefined;
  }
}

/** Stands in for a stream that every cluster needs, if nothing of it can be restored. */
export function emptyLog(stream: string): SourceLog {
  const unknown = '0'.repeat(32);
  const origin = { directory: '', stream, clusterId: unknown, incarnation: unknown, confirmed: true };
  const extent = { firstIndex: 1, lastIndex: 0, lastTerm: 0, firstCounter: 1, lastCounter: 0, files: 0, bytes: 0 };
  return {
    summary: { ...origin, ...extent, takenAt: new Date(0).toISOString() },
    checkpoint: async () => initialCheckpoint(unknown),
    async *records() {
      yield [];
    },
  };
}

/** Stream names ignore case. */
export function isNamed(stream: string, name: string): boolean {
  return stream.toLowerCase() === name.toLowerCase();
}

/** A log cannot span a gap in its backup, so only one run is restored. */
export function runAt<Run extends BackedUpRun>(runs: readonly Run[], point: RestorePoint | undefined): Run {
  const hasBegun = ({ begin }: Run): boolean =>
    point === undefined || (point.kind === 'time' ? begin.timeMs <= point.utcMs : begin.nextCounter <= point.counter);
  return present(runs.findLast(hasBegun) ?? runs[0], 'a backup has no runs');
}

/** Like {@link runAt}, and reports the effects of a gap after that run. */
export function selectRun<Run extends BackedUpRun>(
  stream: string,
  runs: readonly Run[],
  point: RestorePoint | undefined,
  warnings: RestoreWarnings,
): Run {
  const run = runAt(runs, point);
  const next = runs[runs.indexOf(run) + 1]?.begin;
  checkGap({ stream, tail: run.tail, next }, point, warnings);
  if (run.lacksErasures)
    warnings.add(
      `stream ${stream} may have erased events again, because an erasure never reached its backup. ` +
        'Repeat the erasures made since the restore point',
    );
  else if (next !== undefined)
    warnings.add(`stream ${stream} is restored from before a gap in its backup. Repeat any erasures made since then`);
  return run;
}

/** Reports a restore point in the gap between a run's `tail` and the `next` run's start. */
function checkGap(
  { stream, tail, next }: { readonly stream: string; readonly tail: LogTail; readonly next: LogTail | undefined },
  point: RestorePoint | undefined,
  warnings: RestoreWarnings,
): void {
  if (next === undefined || next.nextCounter <= tail.nextCounter) return;
  const cause = `retention deleted events ${tail.nextCounter} to ${next.nextCounter - 1} before their backup`;
  if (point?.kind === 'event' && point.counter >= tail.nextCounter)
    throw invalidArgument(`the backup has no event ${point.counter}: ${cause}`);
  if (point?.kind !== 'time' || point.utcMs < tail.timeMs) return;
  const [from, to] = [tail, next].map(({ timeMs }) => new Date(timeMs).toISOString());
  warnings.add(`stream ${stream} may lack events from before that time: ${cause}. The gap is from ${from} to ${to}`);
}

export function unknownStream(location: string, name: string, known: readonly string[]): FlotillaError {
  const names = [...new Set(known)].slice(0, 20).join(', ');
  return invalidArgument(`${location} has no backup of stream ${name}; select one with --source-stream: ${names}`);
}
