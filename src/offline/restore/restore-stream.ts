import { invalidArgument, LIMITS, present } from '../../base/index.ts';
import { warnIfRejected } from '../../client/options/index.ts';
import type { Checkpoint, LogRecord } from '../../codecs/index.ts';
import { decodeErasure, type Lineage, lastUnsearched, type StreamMachine } from '../../state-machines/stream/index.ts';
import { isDataLoss } from '../../storage/disk/index.ts';
import type { BackupSummary } from '../backup/backup.ts';
import { Inheritance } from './inheritance.ts';
import { RestoreCensus, type RestoredEvents } from './restore-census.ts';
import { LogCut, type RecordChunks, requireWithin, timeOf } from './restore-point.ts';
import { withoutLimits, withoutRetention } from './restore-rewrite.ts';
import type { RestoreSelection, RestoreWarnings, SourceLog } from './restore-source.ts';

/** The result of restoring one stream, or of a dry run. */
export interface RestoredContents extends RestoredEvents {
  readonly backup: BackupSummary;
  /** The number of events and copies left out because of `erasures`, or of an unfinished purge of the backup. */
  readonly erasedEvents: number;
  /** The names of the webhooks that were active. They send nothing until they are resumed. */
  readonly pausedWebhooks: readonly string[];
  /** The names of the recurring schedules that the restore has paused. */
  readonly pausedSchedules: readonly string[];
  readonly projections: readonly string[];
}

export interface StreamOutcome extends Lineage {
  readonly contents: RestoredContents;
  readonly hasLaterBatch: boolean;
  readonly hasEvents: boolean;
}

/** The state that all streams of one restore share. */
export interface RestoreRun {
  readonly selection: RestoreSelection & { readonly segmentBytes?: number };
  readonly warnings: RestoreWarnings;
  readonly progress: { bytes: number; readonly of: number };
}

/** Turns a backed-up log into the log of a new stream. Every kind of restore and the dry run use it. */
export class StreamRestore {
  readonly inheritance: Inheritance;
  private readonly reader: SourceReader;
  private readonly run: RestoreRun;
  private readonly earlierBytes: number;
  /** The state before the chunk that {@link records} has yielded last. */
  private state: StreamMachine | undefined;

  private constructor(reader: SourceReader, inheritance: Inheritance, run: RestoreRun) {
    this.reader = reader;
    this.inheritance = inheritance;
    this.run = run;
    this.earlierBytes = run.progress.bytes;
  }

  static async prepare(log: SourceLog, run: RestoreRun): Promise<StreamRestore> {
    const { point, retention, erasures = [] } = run.selection;
    requireWithin(log.summary, point);
    const stored = await log.checkpoint();
    const checkpoint = retention === false ? withoutLimits(stored) : stored;
    const reader = new SourceReader(log, run.warnings);
    const inheritance = await Inheritance.of(
      { incarnation: log.summary.incarnation, checkpoint, pending: log.pending, records: () => reader.scan() },
      { erasures, later: log.laterErasures, isPartial: point !== undefined },
    );
    return new StreamRestore(reader, inheritance, run);
  }

  get lastTerm(): number {
    return this.reader.log.summary.lastTerm;
  }

  /** The size of the backed-up records that {@link records} has not passed yet. */
  get remainingBytes(): number {
    return this.reader.log.summary.bytes - (this.run.progress.bytes - this.earlierBytes);
  }

  get checkpoint(): Checkpoint {
    return this.inheritance.checkpoint;
  }

  /** Yields the new stream's records in chunks sized for one write. It can be called again to start over. */
  async *records(): AsyncGenerator<readonly LogRecord[], StreamOutcome> {
    const { reader, inheritance, checkpoint } = this;
    const { selection, progress } = this.run;
    const { summary: backup } = reader.log;
    const begin = checkpoint.before;
    const uncut = { begin, takenMs: Date.parse(backup.takenAt), records: () => reader.read() };
    const cut = new LogCut(uncut, selection.point);
    const kept = selection.retention === false ? withoutRetention(cut.records(), begin) : cut.records();
    const copy = inheritance.begin();
    const census = new RestoreCensus(checkpoint);
    const { machine } = census;
    this.state = machine;
    progress.bytes = this.earlierBytes;
    for await (const chunk of sizedForWrites(kept, selection.segmentBytes)) {
      const records = chunk.map((record) => copy.take(record));
      yield records;
      for (const record of records) census.add(record);
      progress.bytes += chunk.reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
      warnIfRejected('onProgress', selection.onProgress?.(machine.lastCounter, { stream: backup.stream, ...progress }));
    }
    const { schedules = [] } = machine.recurring ?? {};
    const closing = copy.closingRecords(census.tail, schedules);
    if (closing.length > 0) yield closing;
    const contents = {
      backup,
      ...census.result(Date.now()),
      erasedEvents: copy.erasedEvents,
      pausedWebhooks: machine.groups.webhooks().flatMap(({ name, webhook }) => (webhook.pausedFor === '' ? name : [])),
      pausedSchedules: schedules.flatMap(({ name, isPaused, event }) => (isPaused || event === undefined ? [] : name)),
      projections: machine.projections.map(({ name }) => name),
    };
    for (const warning of this.warningsOf(contents, cut, census))
      this.run.warnings.add(`stream ${backup.stream} ${warning}`);
    const { incarnation, ancestors } = inheritance;
    const hasEvents = machine.lastCounter >= begin.nextCounter;
    return { incarnation, ancestors, contents, hasEvents, hasLaterBatch: cut.hasLaterBatch };
  }

  /** Passes each chunk to `write`, with the state before it. */
  async copy(
    write?: (records: readonly LogRecord[], state: StreamMachine) => Promise<unknown>,
  ): Promise<StreamOutcome> {
    const chunks = this.records();
    for (;;) {
      const next = await chunks.next();
      if (next.done === true) return next.value;
      await write?.(next.value, present(this.state, 'the restore has not started'));
    }
  }

  private *warningsOf(contents: RestoredContents, cut: LogCut, census: RestoreCensus): Generator<string> {
    const { firstCounter, lastCounter, backup } = contents;
    const { timeMs: beginMs } = this.checkpoint.before;
    if (beginMs > (timeOf(this.run.selection.point) ?? beginMs))
      yield `has the settings of ${new Date(beginMs).toISOString()}, because its backup begins then`;
    else if (cut.hasLaterBatch && lastCounter === 0) yield 'had no events at that time, and is restored empty';
    if (cut.undatedChanges > 0)
      yield 'lacks changes to settings, consumer groups, channels or projections after its last restored event, ' +
        'because the backup does not record their time';
    for (const gap of backup.gaps ?? [])
      if (gap.firstCounter <= lastCounter)
        yield `has a gap: retention deleted events ${gap.firstCounter} to ${gap.lastCounter} before their backup` +
          (gap.firstCounter > 1 && gap.lastCounter < backup.firstCounter
            ? `. Restore earlier events separately, with --source-stream and --through ${gap.firstCounter - 1}`
            : '');
    for (const { name, skipped, webhook } of this.run.selection.retention === false
      ? census.machine.groups.all()
      : []) {
      const [kind, command] = webhook === undefined ? ['consumer group', 'group'] : ['webhook', 'webhook'];
      if (skipped > 0)
        yield `has the ${kind} "${name}", which skipped ${skipped} of the events that retention deleted. ` +
          `To deliver them, move it back with "flotilla ${command} reset"`;
    }
    const lost = census.blanksAmong(this.reader.log.unerased);
    if (lost > 0) yield `lacks ${lost} of the skipped erasure's events: they were erased before their upload, or again`;
    const { lastSearched = lastCounter } = this.reader.log;
    if (lastSearched < lastCounter)
      yield `was later replaced by a restore, whose erasures did not search its events after ${lastSearched}. ` +
        'Repeat them, unless you also ran them with --backup';
    const listed = lastUnsearched(this.inheritance, this.run.selection.erasures);
    const unsearched = Math.min(Math.max(this.reader.firstSearched - 1, listed), lastCounter);
    if (census.count(firstCounter, unsearched) > 0)
      yield `has events ${firstCounter} to ${unsearched} again, which an erasure may not have searched because ` +
        'retention had deleted them. Repeat your erasures, unless they also covered this backup';
  }
}

/** A time before the first event is almost certainly a mistake. */
export function requireEvents(outcomes: readonly StreamOutcome[]): void {
  if (outcomes.some(({ hasLaterBatch }) => hasLaterBatch) && !outcomes.some(({ hasEvents }) => hasEvents))
    throw invalidArgument('the backup has no event at or before that time');
}

/** Reads a backed-up log up to its first corrupt file. */
class SourceReader {
  readonly log: SourceLog;
  /** All erasures that were read have searched the events from this counter on. */
  firstSearched = 1;
  private readonly warnings: RestoreWarnings;

  constructor(log: SourceLog, warnings: RestoreWarnings) {
    this.log = log;
    this.warnings = warnings;
  }

  async *read(): RecordChunks {
    const { stream } = this.log.summary;
    let last: LogRecord | undefined;
    try {
      for await (const chunk of this.observed()) {
        last = chunk.findLast(({ eventCount }) => eventCount > 0) ?? last;
        yield chunk;
      }
    } catch (error) {
      const end = last && `event ${last.firstCounter + last.eventCount - 1} of ${new Date(last.timeMs).toISOString()}`;
      this.warnings.tolerate(error, `stream ${stream} is restored ${end ? `through ${end}` : 'without events'}`);
    }
  }

  /** Corruption after the restore point does not prevent a restore. If it is earlier, {@link read} reports it. */
  async *scan(): RecordChunks {
    try {
      yield* this.observed();
    } catch (error) {
      if (!isDataLoss(error)) throw error;
      this.warnings.add(error.message);
    }
  }

  private async *observed(): RecordChunks {
    for await (const chunk of this.log.records()) {
      for (const { kind, payload } of chunk)
        if (kind === 'erasure') this.firstSearched = Math.max(this.firstSearched, decodeErasure(payload).firstCounter);
      yield chunk;
    }
  }
}

/** Limits the memory of a write of small records. */
const RECORDS_PER_WRITE = 1024;

/** Joins small uploads, because each write is synced. A segment can end only between two writes. */
async function* sizedForWrites(chunks: RecordChunks, segmentBytes = Number.POSITIVE_INFINITY): RecordChunks {
  let waiting: LogRecord[] = [];
  let bytes = 0;
  for await (const chunk of chunks)
    for (const record of chunk) {
      waiting.push(record);
      bytes += record.bytes.byteLength;
      if (bytes < Math.min(LIMITS.writeGroupBytes, segmentBytes) && waiting.length < RECORDS_PER_WRITE) continue;
      yield waiting;
      [waiting, bytes] = [[], 0];
    }
  if (waiting.length > 0) yield waiting;
}
