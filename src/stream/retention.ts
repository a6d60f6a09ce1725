import { FlotillaError, LIMITS, type LogIndex, logIndex, type RetentionHold } from '../base/index.js';
import type { LogRecord } from '../codecs/index.js';
import { formatEventId } from '../event/index.js';
import { FEATURES } from '../operations/index.js';
import type { Deadline } from '../raft-group/index.js';
import {
  changedSettings,
  hasRetention,
  type LogBeginContent,
  type RemovalBasis,
  type SettingsChanges,
  type StreamMachine,
  type StreamSettings,
  settingsCommand,
  withJobRules,
} from '../state-machines/stream/index.js';
import { DEFAULT_GROUP, firstOf, indexFrom } from './base/stream-group.js';
import type { UnfinishedEvent, UnfinishedEvents } from './consumers/backlog/unfinished-events.js';
import type { BackupHold, StreamOptions } from './context/stream-options.js';

/** The applied position at the start of a check. */
interface Applied {
  readonly index: LogIndex;
  readonly nextCounter: number;
}

interface Removal {
  /** Lowers the first retained counter, to keep pending scheduled events and to expire many jobs in steps. */
  firstToKeep(wanted: number): Promise<number>;
  /** The oldest pending scheduled event before `wanted`, if any. It does not report that retention is held. */
  oldestPendingBelow(wanted: number): Promise<number | undefined>;
  readonly unfinished: Pick<UnfinishedEvents, 'find'>;
  removeBefore(begin: LogBeginContent, basis: RemovalBasis): Promise<void>;
}

/** The events that a change of limits would delete, from `firstCounter` to `lastCounter`. */
interface PlannedRemoval {
  readonly firstCounter: number;
  readonly lastCounter: number;
  readonly deletedEvents: number;
  /** How many of the deleted events a pending scheduled event holds back for now. */
  readonly deferredEvents: number;
  readonly retainedEvents: number;
}

/**
 * Enforces a stream's retention settings. At most once per interval, the leader computes the new start of the log and
 * commits it in a record, so it takes effect at the same log position on every replica. This costs one lookup and one
 * record, however many events are removed. The leader does not wait for followers. A follower that needs deleted
 * records gets a snapshot. A removal that would drop many jobs is split into steps, which do not wait for the interval.
 *
 * Without new appends there are no checks, so the Raft group can quiesce. Expiry by age has a separate deadline.
 */
export class Retention {
  private readonly options: Omit<StreamOptions, 'random'>;
  private readonly deadline: Deadline;
  private readonly removal: Removal;
  private dueMs = Number.POSITIVE_INFINITY;
  private isChecking = false;
  /** The applied index and the time of the last check. */
  private checkedIndex = -1;
  private checkedMs = Number.NEGATIVE_INFINITY;
  /** When the oldest retained event expires, or a failed check is retried. */
  private nextCheckMs = Number.POSITIVE_INFINITY;
  private lastHold: RetentionHold | undefined;

  constructor(options: Omit<StreamOptions, 'random'>, removal: Removal) {
    this.options = options;
    this.removal = removal;
    this.deadline = options.deadlines.add(() => void this.check());
  }

  /** Reschedules the next check after a possible state change. Called frequently. */
  onTurn(): void {
    const dueMs = this.nextDueMs();
    if (dueMs === Number.POSITIVE_INFINITY ? this.dueMs === dueMs : this.dueMs <= dueMs) return;
    this.dueMs = dueMs;
    this.deadline.set(dueMs);
  }

  /** What `keepUnfinished` keeps beyond the other limits or half of max-bytes, as of this leader's last check. */
  get hold(): RetentionHold | undefined {
    const { settings } = this.state;
    const applies = this.options.group.role === 'leader' && settings?.keepUnfinished && hasRetention(settings);
    return applies ? this.lastHold : undefined;
  }

  /** Commits the initial settings, unless the stream already has settings. Must be called on the leader. */
  async initialize(): Promise<void> {
    const { group, initialSettings } = this.options;
    if (initialSettings === undefined || this.state.settings !== undefined) return;
    const { validation, ...given } = initialSettings;
    // The catalogue marks the settings of all other streams, because they may be older than this leader's version.
    const changes = group.id === DEFAULT_GROUP ? this.marked(given) : given;
    await group.execute(settingsCommand(group.self, { changes, validation, onlyFirst: true }));
  }

  /** Returns changes as they are stored under the active cluster version. */
  marked(changes: SettingsChanges): SettingsChanges {
    return this.options.activeVersion.has(FEATURES.keptJobs) ? withJobRules(changes) : changes;
  }

  stop(): void {
    this.deadline.cancel();
  }

  /**
   * Computes the effect of a change on the leader. Limits that keep their value are left out, because a busy stream
   * always exceeds them slightly between two checks.
   */
  async preview(changes: SettingsChanges): Promise<PlannedRemoval> {
    const { group, clock } = this.options;
    const { appliedIndex, nextCounter, settings, ancestry } = this.state;
    const { firstCounter } = firstOf(group);
    const current = new Map(Object.entries(settings ?? {}));
    const { keepUnfinished, ...limits } = changedSettings(settings, changes);
    const endsHold = settings?.keepUnfinished === true && !keepUnfinished;
    const changed: StreamSettings = Object.fromEntries(
      Object.entries(limits).filter(([name, limit]) => endsHold || limit !== current.get(name)),
    );
    const applied = { index: appliedIndex, nextCounter };
    // An unconfirmed clock only postpones expiry, so those events count too.
    const nowMs = group.time.now()?.latestMs ?? clock.utcMs();
    let wanted = await this.firstToKeep(changed, applied, () => nowMs);
    if (keepUnfinished && wanted > firstCounter) {
      const found =
        this.state.groups.size > 0 && (await this.removal.unfinished.find(wanted, Number.POSITIVE_INFINITY));
      wanted = Math.max(found ? found.finishedBefore : 1, await this.firstByBytes(changed.maxBytes, applied));
    }
    const firstKept = Math.max(firstCounter, wanted);
    return {
      firstCounter: ancestry.firstFrom(firstCounter),
      lastCounter: ancestry.lastThrough(firstKept - 1),
      deletedEvents: ancestry.count(firstCounter, firstKept - 1),
      deferredEvents: ancestry.count((await this.removal.oldestPendingBelow(firstKept)) ?? firstKept, firstKept - 1),
      retainedEvents: ancestry.count(firstKept, nextCounter - 1),
    };
  }

  private get state(): StreamMachine {
    return this.options.group.state.machine;
  }

  private get lacksSettings(): boolean {
    return this.state.settings === undefined && this.options.initialSettings !== undefined;
  }

  private nextDueMs(): number {
    const { group, clock, retentionCheckMs: intervalMs = LIMITS.retentionCheckMs } = this.options;
    const { state } = this;
    if (group.role !== 'leader' || this.isChecking) return Number.POSITIVE_INFINITY;
    const hasChanged = state.appliedIndex !== this.checkedIndex;
    if (this.lacksSettings) return hasChanged ? clock.nowMs() : this.nextCheckMs;
    const { maxEvents, maxBytes, maxAgeMs } = state.settings ?? {};
    if (maxEvents === undefined && maxBytes === undefined && maxAgeMs === undefined) return Number.POSITIVE_INFINITY;
    return hasChanged
      ? Math.max(clock.nowMs(), Math.min(this.checkedMs + intervalMs, this.nextCheckMs))
      : this.nextCheckMs;
  }

  private async check(): Promise<void> {
    const { group, clock } = this.options;
    this.dueMs = Number.POSITIVE_INFINITY;
    if (group.role !== 'leader' || this.isChecking) return;
    this.isChecking = true;
    this.checkedIndex = this.state.appliedIndex;
    this.checkedMs = clock.nowMs();
    this.nextCheckMs = Number.POSITIVE_INFINITY;
    try {
      await this.enforce();
    } catch (error) {
      this.failed(error);
    }
    this.isChecking = false;
    this.onTurn();
  }

  private failed(error: unknown): void {
    const { clock, streamObserver, onFatal } = this.options;
    if (!(error instanceof FlotillaError)) onFatal(error);
    else if (!EXPECTED.has(error.code)) streamObserver?.retentionFailed(error);
    this.nextCheckMs = clock.nowMs() + LIMITS.retentionRetryMs;
  }

  private async enforce(): Promise<void> {
    const { group, clock } = this.options;
    if (!group.isEstablishedLeader) return;
    const { appliedIndex, nextCounter, settings, ancestry } = this.state;
    if (settings === undefined) return await this.initialize();
    const applied = { index: appliedIndex, nextCounter };
    const basis = { term: group.term, index: appliedIndex };
    const wanted = await this.firstToKeep(settings, applied, (maxAgeMs) => group.time.reachedMs(maxAgeMs));
    const finished = settings.keepUnfinished ? await this.finishedBefore(wanted, settings, applied) : undefined;
    const unheld =
      finished === undefined ? wanted : Math.max(finished, await this.firstByBytes(settings.maxBytes, applied));
    const hold = this.options.backupHold?.();
    const allowed = await this.heldForBackup(Math.min(wanted, unheld), hold, applied);
    const firstCounter = ancestry.lowestStart(await this.removal.firstToKeep(allowed));
    if (firstCounter > firstOf(group).firstCounter) {
      const keepsNone = ancestry.firstFrom(firstCounter) >= applied.nextCounter;
      const index = keepsNone ? applied.index : await this.indexBefore(firstCounter);
      // The backup also needs the records without events that follow its last event.
      const limit = hold !== undefined && firstCounter <= this.firstAfter(hold) ? hold.index : applied.index;
      const isProved = finished !== undefined && finished > firstOf(group).firstCounter;
      const begin = { firstCounter, finishedBefore: isProved ? Math.min(finished, firstCounter) : undefined };
      if (index !== undefined)
        await this.removal.removeBefore({ ...begin, index: logIndex(Math.min(index, limit)) }, basis);
      if (firstCounter < allowed && firstOf(group).firstCounter >= firstCounter) this.nextCheckMs = clock.nowMs();
    }
    const { maxAgeMs } = this.state.settings ?? {};
    // No timer is needed if a pending scheduled event or an unfinished job is holding back retention. Its end appends a
    // record, which triggers the next check.
    if (maxAgeMs !== undefined && firstCounter === wanted) await this.scheduleExpiry(maxAgeMs);
  }

  /** Returns a counter before which no event is unfinished, and notes the hold. A failed search keeps all events. */
  private async finishedBefore(wanted: number, { maxBytes }: StreamSettings, applied: Applied): Promise<number> {
    const { group, clock } = this.options;
    const { firstCounter } = firstOf(group);
    // A hold must be visible before max-bytes ends it, even if no other limit is reached.
    const end = Math.max(wanted, await this.firstByBytes(maxBytes && Math.ceil(maxBytes / 2), applied));
    if (this.state.groups.size === 0) {
      this.lastHold = end > firstCounter ? await this.holdFrom(firstCounter, undefined) : undefined;
      return firstCounter;
    }
    try {
      const { finishedBefore, oldest } = await this.removal.unfinished.find(end);
      if (oldest === undefined && finishedBefore < end) this.nextCheckMs = clock.nowMs();
      else this.lastHold = oldest && (await this.holdFrom(oldest.counter, oldest));
      return finishedBefore;
    } catch (error) {
      this.failed(error);
      return firstCounter;
    }
  }

  private async holdFrom(first: number, oldest: UnfinishedEvent | undefined): Promise<RetentionHold> {
    const { group, stored } = this.options;
    const index = await indexFrom(group, first);
    const bytes = index === undefined ? 0 : await stored.eventBytesFrom(index);
    const events = this.state.ancestry.count(first, this.state.lastCounter);
    if (oldest === undefined) return { group: null, eventId: null, state: null, events, bytes };
    return { group: oldest.group, eventId: formatEventId(oldest.id), state: oldest.state, events, bytes };
  }

  /** Lowers the first retained counter to the end of the backup, as far as the hold's limit allows. */
  private async heldForBackup(wanted: number, hold: BackupHold | undefined, applied: Applied): Promise<number> {
    if (hold === undefined || wanted <= this.firstAfter(hold)) return wanted;
    const { clock, retentionCheckMs = LIMITS.retentionCheckMs } = this.options;
    const withinLimit = await this.firstByBytes(hold.maxBytes, applied);
    if (withinLimit >= wanted) return wanted;
    // An upload appends nothing to this log, so only a timer notices it.
    this.nextCheckMs = Math.min(this.nextCheckMs, clock.nowMs() + retentionCheckMs);
    return Math.max(this.firstAfter(hold), withinLimit);
  }

  private firstAfter({ lastCounter }: BackupHold): number {
    return this.state.ancestry.firstFrom(lastCounter + 1);
  }

  private async firstToKeep(
    { maxEvents, maxBytes, maxAgeMs }: StreamSettings,
    applied: Applied,
    reachedMs: (maxAgeMs: number) => number | undefined,
  ): Promise<number> {
    const { ancestry } = this.state;
    let first = await this.firstByBytes(maxBytes, applied);
    if (maxEvents !== undefined) first = Math.max(first, ancestry.firstOfLast(maxEvents, applied.nextCounter));
    if (maxAgeMs !== undefined)
      first = Math.max(first, await this.firstByAge(maxAgeMs, reachedMs(maxAgeMs), applied.index));
    return ancestry.lowestStart(Math.min(first, applied.nextCounter));
  }

  private async firstByBytes(maxBytes: number | undefined, applied: Applied): Promise<number> {
    const index = maxBytes === undefined ? undefined : await this.options.stored.indexOfBytes(maxBytes);
    return index === undefined ? 1 : this.state.ancestry.lowestStart(await this.counterAt(index, applied));
  }

  /**
   * Returns the counter after the last record that has certainly expired. Records are in append order, so all earlier
   * records have expired too.
   */
  private async firstByAge(maxAgeMs: number, reachedMs: number | undefined, appliedIndex: LogIndex): Promise<number> {
    const { group } = this.options;
    if (reachedMs === undefined) return 1;
    const keptMs = reachedMs - maxAgeMs;
    const kept = await group.indexOfTime(this.state.timeBound(keptMs));
    const lastOld = logIndex(Math.min(appliedIndex, (kept ?? Number.POSITIVE_INFINITY) - 1));
    const record = lastOld > group.begin.index ? await this.recordAt(lastOld) : undefined;
    return record === undefined || record.timeMs >= keptMs ? 1 : record.firstCounter + record.eventCount;
  }

  /** Returns the counter of the first event in or after a record. Unapplied records are ignored. */
  private async counterAt(index: LogIndex, applied: Applied): Promise<number> {
    return index > applied.index ? applied.nextCounter : ((await this.recordAt(index))?.firstCounter ?? 1);
  }

  private async recordAt(index: LogIndex): Promise<LogRecord | undefined> {
    return (await this.options.group.read(index, index, 1))[0];
  }

  private async indexBefore(firstCounter: number): Promise<LogIndex | undefined> {
    const index = await indexFrom(this.options.group, firstCounter);
    return index === undefined ? undefined : logIndex(index - 1);
  }

  /** Schedules a check for when the oldest event expires. The Raft group may quiesce until then. */
  private async scheduleExpiry(maxAgeMs: number): Promise<void> {
    const { group, clock, retentionCheckMs: intervalMs = LIMITS.retentionCheckMs } = this.options;
    const { time } = group;
    const { firstCounter } = firstOf(group);
    if (firstCounter > this.state.lastCounter) return;
    const index = await indexFrom(group, firstCounter);
    const oldest = index === undefined ? undefined : await this.recordAt(index);
    if (oldest === undefined) return;
    const reachedMs = time.reachedMs(maxAgeMs);
    // If the time is unknown or not confirmed by a majority, retry as after a failed check.
    const inMs =
      reachedMs === undefined
        ? Math.min(LIMITS.retentionRetryMs, maxAgeMs)
        : this.state.appendedByMs(oldest) + maxAgeMs + 1 - reachedMs;
    // Clocks that disagree may converge soon, which makes the confirmed time jump forward.
    const maxMs = time.verdict.kind === 'agreed' ? LIMITS.retentionAgeMs : LIMITS.retentionRetryMs;
    this.nextCheckMs = Math.min(this.nextCheckMs, clock.nowMs() + Math.min(Math.max(intervalMs, inMs), maxMs));
  }
}

/** Errors that are expected during elections and other concurrent changes. */
const EXPECTED: ReadonlySet<string> = new Set([
  'CONDITION_FAILED',
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'POSITION_REMOVED',
  'SHUTTING_DOWN',
]);
