import { type ActorId, FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.js';
import type { AppendPlan, OwnEntry, PersistStep } from '../../raft/index.js';
import { encodeMembership, entryInfoOf, type LogRecord } from '../../wire/index.js';
import type { GroupParts } from '../group-parts.js';
import { membershipOf } from '../members.js';
import type { Deadline } from '../time/deadlines.js';
import type { Snapshots } from './snapshots.js';

/**
 * Brings the log to the disks: to this node's, one write at a time, and to each follower what it lacks, as far as its
 * window allows: from memory at once, from disk one read at a time.
 */
export class Replicator {
  private readonly parts: Pick<
    GroupParts,
    'group' | 'core' | 'log' | 'storage' | 'clock' | 'deadlines' | 'transport' | 'observer' | 'inbox' | 'noOpPayload'
  >;
  private readonly snapshots: Snapshots;
  private readonly reading = new Set<ActorId>();
  private readonly notices: Deadline;
  private areNoticesPlanned = false;

  constructor(parts: Replicator['parts'], snapshots: Snapshots) {
    this.parts = parts;
    this.snapshots = snapshots;
    this.notices = parts.deadlines.add(() => {
      this.areNoticesPlanned = false;
      parts.inbox.post(() => parts.core.sendCommitNotices());
    });
  }

  /** Makes the record of an entry that consensus has appended by itself. */
  sealOwn({ configuration }: OwnEntry): void {
    const { core, log, noOpPayload = Buffer.alloc(0) } = this.parts;
    const body = configuration === undefined ? noOpPayload : encodeMembership(membershipOf(configuration));
    const kind = configuration === undefined ? 'no-op' : 'configuration';
    log.seal({ kind, term: core.term, eventCount: 0, payloadBytes: body.byteLength }, (payload) => payload.set(body));
  }

  /** Takes over the leader's records from an index on, in place of whatever stood there. */
  accept(received: readonly LogRecord[], from: LogIndex): void {
    const { core, log } = this.parts;
    log.replaceFrom(received.filter(({ index }) => index >= from && index <= core.lastIndex));
  }

  sendAll(): void {
    for (const peer of this.parts.core.followers) this.sendTo(peer);
  }

  /** Begins the next write that consensus wants on disk, where one is due and none is under way. */
  persist(): void {
    const step = this.parts.core.takePersistStep();
    if (step !== undefined) void this.write(step);
  }

  /**
   * Followers learn of commits with the next append, which under load is at once. When none follows they are told a
   * little later: as much as a message to each for every entry would cost, and no receipt waits for it.
   */
  planCommitNotices(): void {
    const { core, clock, deadlines } = this.parts;
    if (this.areNoticesPlanned || !core.owesCommitNotices) return;
    this.areNoticesPlanned = true;
    this.notices.set(deadlines.gathered(clock.nowMs() + LIMITS.commitNoticeMs, LIMITS.commitNoticePeriodMs));
  }

  stop(): void {
    this.notices.cancel();
  }

  private async write(step: PersistStep): Promise<void> {
    const { group, core, log, storage, clock, observer, inbox } = this.parts;
    const { fromIndex, throughIndex, truncateAfter, hardState, snapshotIndex } = step;
    const snapshot = snapshotIndex === undefined ? undefined : this.snapshots.installed;
    const records = throughIndex < fromIndex ? [] : log.hot(fromIndex, throughIndex, Number.POSITIVE_INFINITY);
    const startMs = clock.nowMs();
    try {
      if (records === undefined)
        throw new Error(`records ${fromIndex} to ${throughIndex} left the cache before they were durable`);
      await storage.persist([{ group, records, snapshot, truncateAfter, hardState }]);
    } catch (error) {
      inbox.fail(error);
      return;
    }
    const nowMs = clock.nowMs();
    observer.persisted((nowMs - startMs) / 1000, records.length);
    inbox.post(() => core.persisted(step, nowMs));
  }

  private sendTo(peer: ActorId): void {
    const { core, log } = this.parts;
    const snapshot = core.takeSnapshotPlan(peer);
    if (snapshot !== undefined) void this.snapshots.begin(snapshot);
    while (!this.reading.has(peer)) {
      const plan = core.planAppend(peer);
      if (plan === undefined) return;
      const { previousIndex, lastIndex } = plan;
      const records =
        previousIndex === lastIndex ? [] : log.hot(logIndex(previousIndex + 1), lastIndex, LIMITS.appendMessageBytes);
      if (records === undefined) void this.sendFromDisk(plan);
      else if (!this.sendAppend(plan, records)) return;
    }
  }

  private async sendFromDisk(plan: AppendPlan): Promise<void> {
    const { core, log, clock, inbox } = this.parts;
    this.reading.add(plan.to);
    let dropped = false;
    let unreadable = false;
    try {
      const through = logIndex(Math.min(plan.lastIndex, core.durableIndex));
      const records = await log.read(logIndex(plan.previousIndex + 1), through, LIMITS.appendMessageBytes);
      dropped = !this.sendAppend(plan, records);
    } catch (error) {
      const code = error instanceof FlotillaError ? error.code : undefined;
      // What is damaged here may be had from another member, or may be repaired later, and a full disk may get space
      // again: the other followers go on meanwhile.
      unreadable = code === 'DATA_LOSS' || code === 'DISK_NEARLY_FULL';
      // The log was cut meanwhile: the follower gets a snapshot.
      if (!unreadable && code !== 'POSITION_REMOVED') inbox.fail(error);
    }
    if (unreadable) await new Promise<void>((resolve) => clock.after(LIMITS.repairRetryMs, resolve));
    this.reading.delete(plan.to);
    // Where the link takes nothing, the next input is soon enough: at once would read the same records over and over.
    if (!dropped) inbox.post();
  }

  /** False where nothing more can be sent to this follower for now. */
  private sendAppend(plan: AppendPlan, records: readonly LogRecord[]): boolean {
    const { group, core, clock, transport } = this.parts;
    const message = core.fillAppend(plan, records.map(entryInfoOf), clock.nowMs());
    if (message === undefined || transport.send(plan.to, group, message, records)) return true;
    core.appendDropped(plan.to);
    return false;
  }
}
