import { FlotillaError, LIMITS, type LogIndex, logIndex, type RetentionHold, withHold } from '../base/index.ts';
import type { LogRecord } from '../codecs/index.ts';
import type { Deadline } from '../raft-group/index.ts';
import {
  changedSettings,
  hasRetention,
  LIMIT_NAMES,
  type LogBeginContent,
  lacksJobRules,
  mergeRanges,
  type RemovalBasis,
  type SettingsChanges,
  type StreamMachine,
  type StreamSettings,
  settingsCommand,
  waitsForJobs,
  withJobRules,
} from '../state-machines/stream/index.ts';
import { type Applied, LogSizes } from './base/log-sizes.ts';
import { firstOf, indexFrom } from './base/stream-group.ts';
import { Capacity } from './capacity.ts';
import type { LostJobs, Release } from './consumers/backlog/lost-jobs.ts';
import type { Consumers } from './consumers/consumers.ts';
import type { BackupHold, StreamOptions } from './context/stream-options.ts';
import { type Allowance, JobHolds } from './job-holds.ts';

interface Removal {
  /** Lowers the first retained counter, to keep pending scheduled events and to expire many jobs in steps. */
  firstToKeep(wanted: number): Promise<number>;
  /** Lowers it further, to keep the content of the large runs of tasks. */
  firstNeededBase(wanted: number): Promise<number>;
  /** The oldest pending scheduled event before `wanted`, if any. It does not report that retention is held. */
  oldestPendingBelow(wanted: number): Promise<number | undefined>;
  readonly consumers: Pick<Consumers, 'unfinished' | 'moves' | 'groups' | 'waitOf' | 'removals'>;
  removeBefore(begin: LogBeginContent, basis: RemovalBasis): Promise<void>;
}

/** The events that a change of limits would delete, from `firstCounter` to `lastCounter`. */
interface PlannedRemoval {
  readonly firstCounter: number;
  readonly lastCounter: number;
  readonly deletedEvents: number;
  /** How many of the deleted events a pending scheduled event holds back for now. */
  readonly deferredEvents: number;
  /** How many of the deleted events unfinished jobs hold back for now, and whose jobs those are. */
  readonly heldEvents: number;
  readonly heldBy: string[];
  readonly retainedEvents: number;
  readonly lostJobs: LostJobs[];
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
  readonly capacity: Capacity;
  private readonly sizes: LogSizes;
  private readonly holds: JobHolds;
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
    const { consumers } = removal;
    this.sizes = new LogSizes(options);
    this.holds = new JobHolds(options.group, this.sizes, consumers);
    this.capacity = new Capacity({ ...options, sizes: this.sizes, holds: this.holds, consumers });
    this.deadline = options.deadlines.add(() => void this.check());
  }

  /** Reschedules the next check after a possible state change. Called frequently. */
  onTurn(): void {
    const dueMs = this.nextDueMs();
    if (dueMs === Number.POSITIVE_INFINITY ? this.dueMs === dueMs : this.dueMs <= dueMs) return;
    this.dueMs = dueMs;
    this.deadline.set(dueMs);
  }

  /** What unfinished jobs keep beyond the limits or half of max-bytes, as of this leader's last check. */
  get hold(): RetentionHold | undefined {
    const { settings } = this.state;
    const applies = this.options.group.role === 'leader' && waitsForJobs(settings) && hasRetention(settings);
    return applies ? this.lastHold : undefined;
  }

  readonly withCause = (diskFull: FlotillaError): FlotillaError => {
    const { hold } = this;
    return hold === undefined ? diskFull : withHold(diskFull, hold);
  };

  /**
   * Commits the initial settings if the stream has none, or adds the marks that an earlier version lacked. Must be
   * called on the leader, before any other change of the settings, which the record could otherwise overwrite.
   */
  async initialize(): Promise<void> {
    const { group, initialSettings } = this.options;
    const { settings, nextCounter } = this.state;
    if (lacksJobRules(settings)) {
      const changes = withJobRules({ keepUnfinished: settings?.keepUnfinished ?? null });
      await group.execute(settingsCommand(group.self, { changes, onlyFirst: false }));
    } else if (settings === undefined && initialSettings !== undefined) {
      const { validation, historyUse, ...given } = initialSettings;
      const isNew = historyUse === 'none' || nextCounter === 1;
      const changes = withJobRules<SettingsChanges>(isNew ? { historyUse: 'none', ...given } : given);
      await group.execute(settingsCommand(group.self, { changes, validation, onlyFirst: true }));
    } else if (this.awaitsHistoryMark)
      await group.execute(settingsCommand(group.self, { changes: { historyUse: 'none' }, onlyFirst: false }));
  }

  stop(): void {
    this.deadline.cancel();
  }

  /**
   * Computes the effect of a change on the leader. Limits that keep their value are left out, because a busy stream
   * always exceeds them slightly between two checks.
   */
  async preview(changes: SettingsChanges): Promise<PlannedRemoval> {
    const { nextCounter, settings: before, ancestry } = this.state;
    const { firstCounter } = firstOf(this.options.group);
    const { applied } = this.sizes;
    const after = changedSettings(before, withJobRules(changes));
    const endsHold = waitsForJobs(before) && after.keepUnfinished !== before?.keepUnfinished;
    const unchanged = LIMIT_NAMES.filter((name) => !endsHold && after[name] === before?.[name]);
    const settings = { ...after, ...Object.fromEntries(unchanged.map((name) => [name, undefined])) };
    const firstKept = Math.max(firstCounter, await this.firstWithinLimits(settings, applied));
    let firstHeld = firstKept;
    let moved: readonly string[] = [];
    if (waitsForJobs(after) && firstKept > firstCounter) {
      const check = { settings, wanted: firstKept, applied, limitMs: Number.POSITIVE_INFINITY };
      const { firstToKeep } = await this.holds.allowance(check, rethrow);
      const move = await this.holds.planMove(check, firstToKeep);
      firstHeld = Math.max(firstCounter, move?.firstToKeep ?? firstToKeep);
      moved = move?.groups ?? [];
    }
    const { removals } = this.removal.consumers;
    const holders = firstHeld < firstKept ? await removals.lostJobs(firstKept, moved) : [];
    // If the limits wait for jobs, only max-bytes can delete one, and only that of a webhook.
    const mayLoseJobs = firstHeld > firstCounter && (!waitsForJobs(after) || settings.maxBytes !== undefined);
    return {
      firstCounter: ancestry.firstFrom(firstCounter),
      lastCounter: ancestry.lastThrough(firstKept - 1),
      deletedEvents: ancestry.count(firstCounter, firstKept - 1),
      deferredEvents: ancestry.count((await this.removal.oldestPendingBelow(firstKept)) ?? firstKept, firstKept - 1),
      heldEvents: ancestry.count(firstHeld, firstKept - 1),
      heldBy: holders.map(({ group }) => group),
      retainedEvents: ancestry.count(firstKept, nextCounter - 1),
      lostJobs: mayLoseJobs ? await removals.lostJobs(firstHeld, moved) : [],
    };
  }

  /** Rejects with CONDITION_FAILED if a change of a consumer group would let the limits delete its unfinished jobs. */
  async requireNoLoss(name: string, release: Release): Promise<void> {
    const { settings = {}, groups } = this.state;
    if (!hasRetention(settings) || !waitsForJobs(settings)) return;
    const waitsForNext = settings.keepUnfinished === true && release.action === 'delete' && groups.size === 1;
    const { maxBytes } = settings;
    const limits = waitsForNext ? { ...(maxBytes !== undefined && { maxBytes }) } : settings;
    await this.removal.consumers.removals.requireNoLoss(name, release, await this.firstWithinLimits(limits));
  }

  /** The first counter that the limits keep if nothing holds them. An unconfirmed clock only postpones expiry. */
  private firstWithinLimits(settings: StreamSettings, applied = this.sizes.applied): Promise<number> {
    const { group, clock } = this.options;
    const nowMs = group.time.now()?.latestMs ?? clock.utcMs();
    return this.firstToKeep(settings, applied, () => nowMs);
  }

  private get state(): StreamMachine {
    return this.options.group.state.machine;
  }

  /** The consumer groups whose parked copies have begun to move. That must end even if the limits are removed. */
  private get incompleteMoves(): readonly string[] {
    const { settings, groups } = this.state;
    if (settings?.jobRules === undefined) return [];
    return groups.all().flatMap(({ name, movingThrough }) => (movingThrough === undefined ? [] : [name]));
  }

  private get lacksSettings(): boolean {
    return this.state.settings === undefined && this.options.initialSettings !== undefined;
  }

  /**
   * Whether the stream was created with a mark that its settings could not take before cluster version 10. No calls
   * were recorded then, so only a stream without events is known to have served no command.
   */
  private get awaitsHistoryMark(): boolean {
    const { initialSettings: initial } = this.options;
    const { settings, nextCounter } = this.state;
    if (nextCounter > 1 || initial?.historyUse !== 'none') return false;
    return (settings?.historyUse ?? settings?.history ?? initial.history) === undefined;
  }

  private nextDueMs(): number {
    const { group, clock, retentionCheckMs: intervalMs = LIMITS.retentionCheckMs } = this.options;
    const { state } = this;
    if (group.role !== 'leader' || this.isChecking) return Number.POSITIVE_INFINITY;
    const hasChanged = state.appliedIndex !== this.checkedIndex;
    if (this.lacksSettings || this.awaitsHistoryMark) return hasChanged ? clock.nowMs() : this.nextCheckMs;
    if (!hasRetention(state.settings) && this.incompleteMoves.length === 0) return Number.POSITIVE_INFINITY;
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
    if (settings === undefined || lacksJobRules(settings) || this.awaitsHistoryMark) return await this.initialize();
    const applied = { index: appliedIndex, nextCounter };
    const basis = { term: group.term, index: appliedIndex };
    const wanted = await this.firstToKeep(settings, applied, (maxAgeMs) => group.time.reachedMs(maxAgeMs));
    const allowance = waitsForJobs(settings) ? await this.allowance(settings, wanted, applied) : undefined;
    const { finishedBefore, firstToKeep: unheld = wanted } = allowance ?? {};
    const hold = this.options.backupHold?.();
    const allowed = await this.heldForBackup(unheld, hold, applied);
    const reachable = ancestry.lowestStart(await this.removal.firstToKeep(allowed));
    const firstCounter = ancestry.lowestStart(await this.removal.firstNeededBase(reachable));
    if (firstCounter > firstOf(group).firstCounter) {
      const keepsNone = ancestry.firstFrom(firstCounter) >= applied.nextCounter;
      const index = keepsNone ? applied.index : await this.indexBefore(firstCounter);
      // The backup also needs the records without events that follow its last event.
      const limit = hold !== undefined && firstCounter <= this.firstAfter(hold) ? hold.index : applied.index;
      const begin = { firstCounter, index: logIndex(Math.min(index ?? 0, limit)), finishedBefore };
      if (index !== undefined) await this.removal.removeBefore(begin, basis);
      if (firstCounter < allowed && firstOf(group).firstCounter >= firstCounter) this.nextCheckMs = clock.nowMs();
    }
    await this.capacity.measure();
    const { maxAgeMs } = this.state.settings ?? {};
    // No timer is needed if a pending scheduled event or an unfinished job is holding back retention. Its end appends a
    // record, which triggers the next check. Parked copies, however, move once enough events have expired, and the base
    // of a run goes with the last event that names it.
    if (maxAgeMs !== undefined && (reachable === wanted || this.hold?.state === 'parked'))
      await this.scheduleExpiry(maxAgeMs, wanted);
    await this.moveParked(settings, wanted, unheld, applied);
  }

  private async allowance(settings: StreamSettings, wanted: number, applied: Applied): Promise<Allowance> {
    let hasFailed = false;
    const allowance = await this.holds.allowance({ settings, wanted, applied }, (error) => {
      hasFailed = true;
      this.failed(error);
    });
    if (!allowance.isPartial || allowance.hold !== undefined) this.lastHold = allowance.hold;
    if (allowance.isPartial && !hasFailed) this.nextCheckMs = this.options.clock.nowMs();
    return allowance;
  }

  private async moveParked(settings: StreamSettings, wanted: number, held: number, applied: Applied): Promise<void> {
    const { moves } = this.removal.consumers;
    const interrupted = this.incompleteMoves;
    let names = interrupted;
    if (names.length === 0 && held < wanted && waitsForJobs(settings)) {
      const reachable = (await this.removal.oldestPendingBelow(wanted)) ?? wanted;
      names = (await this.holds.planMove({ settings, wanted: reachable, applied }, held))?.groups ?? [];
    }
    for (const name of names) await (interrupted.length > 0 ? moves.complete(name) : moves.move(name));
    if (names.length > 0) this.nextCheckMs = this.options.clock.nowMs();
  }

  /** Lowers the first retained counter to the end of the backup, as far as the hold's limit allows. */
  private async heldForBackup(wanted: number, hold: BackupHold | undefined, applied: Applied): Promise<number> {
    if (hold === undefined || wanted <= this.firstAfter(hold)) return wanted;
    const { clock, retentionCheckMs = LIMITS.retentionCheckMs } = this.options;
    const withinLimit = await this.sizes.firstWithin(hold.maxBytes, applied);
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
    let first = await this.sizes.firstWithin(maxBytes, applied);
    if (maxEvents !== undefined) first = Math.max(first, this.firstByCount(maxEvents, applied));
    if (maxAgeMs !== undefined)
      first = Math.max(first, await this.firstByAge(maxAgeMs, reachedMs(maxAgeMs), applied.index));
    return ancestry.lowestStart(Math.min(first, applied.nextCounter));
  }

  /** Moved copies do not count, or they would push each other out for ever. */
  private firstByCount(maxEvents: number, { nextCounter }: Applied): number {
    const { ancestry, groups } = this.state;
    let count = maxEvents;
    for (const [first, last] of mergeRanges(groups.all().flatMap(({ moved = [] }) => moved)).toReversed())
      if (first < nextCounter && last >= ancestry.firstOfLast(count, nextCounter)) count += last - first + 1;
    return ancestry.firstOfLast(count, nextCounter);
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

  private async recordAt(index: LogIndex): Promise<LogRecord | undefined> {
    return (await this.options.group.read(index, index, 1))[0];
  }

  private async indexBefore(firstCounter: number): Promise<LogIndex | undefined> {
    const index = await indexFrom(this.options.group, firstCounter);
    return index === undefined ? undefined : logIndex(index - 1);
  }

  /** Schedules a check for when the oldest event from `first` on expires. The Raft group may quiesce until then. */
  private async scheduleExpiry(maxAgeMs: number, first: number): Promise<void> {
    const { group, clock, retentionCheckMs: intervalMs = LIMITS.retentionCheckMs } = this.options;
    const { time } = group;
    const firstCounter = Math.max(first, firstOf(group).firstCounter);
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

function rethrow(error: unknown): never {
  throw error;
}

/** Errors that are expected during elections and other concurrent changes. */
const EXPECTED: ReadonlySet<string> = new Set([
  'CONDITION_FAILED',
  'NOT_LEADER',
  'NOT_READY',
  'OUTCOME_UNKNOWN',
  'POSITION_REMOVED',
  'SHUTTING_DOWN',
]);
