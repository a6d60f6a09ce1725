import { type ActorId, FlotillaError, LIMITS, type LogIndex, logIndex } from '../../base/index.ts';
import { encodeMembership, entryInfoOf, type LogRecord } from '../../codecs/index.ts';
import type { AppendPlan, OwnEntry, PersistStep } from '../../raft/index.ts';
import type { GroupParts } from '../group-parts.ts';
import { membershipOf } from '../members.ts';
import type { Deadline } from '../time/deadlines.ts';
import type { SnapshotTransfers } from './snapshot-transfers.ts';

/**
 * Writes the log to the local disk, one write at a time, and sends each follower its missing records within its
 * replication window. Cached records are sent immediately, and other records are read from disk, one read at a time per
 * follower.
 */
export class Replicator {
  private readonly parts: Pick<
    GroupParts,
    'group' | 'core' | 'log' | 'storage' | 'clock' | 'deadlines' | 'transport' | 'observer' | 'inbox' | 'noOpPayload'
  >;
  private readonly snapshots: SnapshotTransfers;
  private readonly reading = new Set<ActorId>();
  private readonly notices: Deadline;
  private areNoticesPlanned = false;

  constructor(parts: Replicator['parts'], snapshots: SnapshotTransfers) {
    this.parts = parts;
    this.snapshots = snapshots;
    this.notices = parts.deadlines.add(() => {
      this.areNoticesPlanned = false;
      parts.inbox.post(() => parts.core.sendCommitNotices());
    });
  }

  /** Builds the record for an entry that the consensus core generated. */
  sealOwn({ configuration }: OwnEntry): void {
    const { core, log, noOpPayload = Buffer.alloc(0) } = this.parts;
    const body = configuration === undefined ? noOpPayload : encodeMembership(membershipOf(configuration));
    const kind = configuration === undefined ? 'no-op' : 'configuration';
    log.seal({ kind, term: core.term, eventCount: 0, payloadBytes: body.byteLength }, (payload) => payload.set(body));
  }

  /** Appends the leader's records starting at `from`, replacing any conflicting ones. */
  accept(received: readonly LogRecord[], from: LogIndex): void {
    const { core, log } = this.parts;
    log.replaceFrom(received.filter(({ index }) => index >= from && index <= core.lastIndex));
  }

  sendAll(): void {
    for (const peer of this.parts.core.laggingFollowers) this.sendTo(peer);
  }

  /** Starts the next write, if there is something to persist and no write is in progress. */
  persist(): void {
    const step = this.parts.core.takePersistStep();
    if (step !== undefined) void this.write(step);
  }

  /**
   * Followers learn of commits from the next append, which under load follows immediately. If there is none, they get a
   * commit notice after a short delay. A message per entry would be expensive, and no response to a producer waits for
   * the notice.
   */
  planCommitNotices(isBusy: boolean): void {
    const { core, clock, deadlines } = this.parts;
    if (this.areNoticesPlanned === core.owesCommitNotices) return;
    this.areNoticesPlanned = !this.areNoticesPlanned;
    const dueMs = clock.nowMs() + (isBusy ? LIMITS.busyCommitNoticeMs : LIMITS.commitNoticeMs);
    this.notices.set(
      this.areNoticesPlanned ? deadlines.coalesced(dueMs, LIMITS.commitNoticePeriodMs) : Number.POSITIVE_INFINITY,
    );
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
      // A probe never reads the disk. If a node was replaced, every Raft group probes its old replica in vain, at each
      // heartbeat, until that replica is removed.
      if (records === undefined && core.progressOf(peer)?.state !== 'probe') void this.sendFromDisk(plan);
      else if (!this.sendAppend(plan, records ?? [])) return;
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
      // Corrupt records may be repaired and space may be freed on a full disk, so retry later. Other followers are not
      // affected.
      unreadable = code === 'DATA_LOSS' || code === 'DISK_NEARLY_FULL';
      // POSITION_REMOVED means that the log was compacted meanwhile, so the follower will get a snapshot.
      if (!unreadable && code !== 'POSITION_REMOVED') inbox.fail(error);
    }
    if (unreadable) await new Promise<void>((resolve) => clock.after(LIMITS.repairRetryMs, resolve));
    this.reading.delete(plan.to);
    // If the link dropped the message, wait for the next input. Retrying now would reread the same records in a loop.
    if (!dropped) inbox.post();
  }

  /** Returns false if nothing more can be sent to this follower for now. */
  private sendAppend(plan: AppendPlan, records: readonly LogRecord[]): boolean {
    const { group, core, clock, transport } = this.parts;
    const message = core.fillAppend(plan, records.map(entryInfoOf), clock.nowMs());
    if (message === undefined || transport.send(plan.to, group, message, records)) return true;
    core.appendDropped(plan.to);
    return false;
  }
}
