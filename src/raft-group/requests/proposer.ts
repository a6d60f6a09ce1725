import { CoalescedTask } from '../../async/index.ts';
import { counter, FlotillaError, LIMITS, type LogIndex, type Term } from '../../base/index.ts';
import { isVoter } from '../../raft/index.ts';
import {
  type Command,
  type Proposed,
  rejectionOfKind,
  type StateMachine,
  traitsOf,
} from '../../state-machines/index.ts';
import type { GroupParts } from '../group-parts.ts';
import type { Timer } from '../ports.ts';
import type { TimeStamp } from '../time/group-time.ts';
import type { AdmissionQueue } from './admission-queue.ts';
import { noLeader, nothingProposed, notLeader, PendingProposals, type Proposal } from './proposals.ts';

const BUSY_COMMANDS = 8;

export const DISK_SHORTAGES = {
  'own disk': "the leader's disk is nearly full, and no other node can take over",
  majority: 'the disks of a majority are nearly full',
} as const;

export function diskNearlyFull(shortage: string): FlotillaError {
  return new FlotillaError(
    'DISK_NEARLY_FULL',
    `${shortage}: nothing was proposed; appends resume automatically when you free disk space`,
  );
}

/**
 * Appends commands to the leader's log and reports their outcomes. If their kind allows it, commands that arrive in one
 * event loop iteration share an entry. There is no linger timer.
 */
export class Proposer<C extends Command, M extends StateMachine> {
  /** Whether many commands shared the last entry. */
  isBusy = false;
  /** When a command was last refused for lack of disk space. */
  diskRefusalMs = Number.NEGATIVE_INFINITY;
  private readonly parts: Pick<
    GroupParts<C, M>,
    'self' | 'kind' | 'core' | 'log' | 'clock' | 'inbox' | 'observer' | 'activeVersion' | 'time' | 'settings'
  >;
  private readonly queue: AdmissionQueue<C, M>;
  private readonly pending = new PendingProposals<C>();
  /** The number of unsettled commands, whether queued or in the log. */
  private openCommands = 0;
  private openBytes = 0;
  private readonly flushTask: CoalescedTask;
  private isTransferringLeadership = false;
  /** Set while local commands wait for the next leader, after a leadership transfer or while the leader is overdue. */
  private awaitsSuccessor = false;
  /** Rejects the commands that wait for the next leader if no leader appears in time. */
  private waitTimer: Timer | undefined;
  isLeaving = false;
  private stopped = false;

  constructor(parts: Proposer<C, M>['parts'], queue: AdmissionQueue<C, M>) {
    this.parts = parts;
    this.queue = queue;
    this.flushTask = new CoalescedTask(() => parts.inbox.post(), parts.clock);
  }

  /** Whether local commands should go to {@link propose} instead of being forwarded. */
  get acceptsLocalCommands(): boolean {
    return this.parts.core.role === 'leader' || this.awaitsSuccessor;
  }

  /**
   * Resolves when the command is committed. Rejects with NOT_LEADER, SHUTTING_DOWN, TOO_MANY_REQUESTS, DISK_NEARLY_FULL
   * or UPGRADE_NEEDED if it was definitely not proposed, with OUTCOME_UNKNOWN if that is uncertain, or with the state
   * machine's error.
   */
  propose(command: C): Promise<Proposed> {
    const refusal = this.rejectionOf(command);
    if (refusal !== undefined) return Promise.reject(refusal);
    const proposed = new Promise<Proposed>((resolve, reject) => {
      this.queue.push({ command, isConfirmed: false, arrivedMs: this.parts.clock.nowMs(), resolve, reject });
      this.flushTask.schedule();
    });
    const release = (): void => {
      this.openCommands--;
      this.openBytes -= command.payloadBytes;
    };
    this.openCommands++;
    this.openBytes += command.payloadBytes;
    proposed.then(release, release);
    return proposed;
  }

  private rejectionOf(command: C): FlotillaError | undefined {
    const { core, self, activeVersion } = this.parts;
    if (this.stopped) return nothingProposed();
    if (core.role !== 'leader' && !(this.awaitsSuccessor && command.actor === self)) return notLeader();
    const refusal = this.diskPressureError(command) ?? rejectionOfKind(command.kind, activeVersion.current);
    if (refusal !== undefined) return refusal;
    if (
      this.openCommands < LIMITS.pendingProposals &&
      this.openBytes + command.payloadBytes <= LIMITS.pendingProposalBytes
    )
      return undefined;
    return new FlotillaError(
      'TOO_MANY_REQUESTS',
      'too many proposals are waiting to commit; nothing was proposed: try again',
    );
  }

  /** Returns the error for a command that must be rejected because of disk pressure, if any. */
  private diskPressureError({ kind, isTakenUnderPressure, isProgress }: C): FlotillaError | undefined {
    if (traitsOf(kind).isTakenUnderPressure === true) return undefined;
    const refusal = this.parts.core.eventRejection(
      isTakenUnderPressure ? 'cleanup' : isProgress ? 'progress' : 'events',
    );
    if (refusal === undefined) return undefined;
    // Run a turn, because the check may have started a leadership transfer or woken the leader to poll the disks.
    this.flushTask.schedule();
    if (refusal === 'yielding') return notLeader();
    this.diskRefusalMs = this.parts.clock.nowMs();
    return diskNearlyFull(DISK_SHORTAGES[refusal]);
  }

  /**
   * Turns queued commands into entries while the disk keeps up. The remaining commands follow when a write completes.
   * During a leadership transfer, commands stay queued so that they can go to the successor instead of being rejected.
   */
  flush(): void {
    const { queue } = this;
    const { core, log, clock } = this.parts;
    if (core.role !== 'leader') return;
    const wasTransferring = this.isTransferringLeadership;
    this.isTransferringLeadership = core.isTransferringLeadership;
    if (this.isTransferringLeadership) return;
    if (wasTransferring && this.isLeaving) this.rejectQueued(nothingProposed());
    if (this.flushTask.isScheduled) return;
    // Records stay in memory until they are durable, so limit their total size.
    while (!queue.isEmpty && log.bytesAfter(core.durableIndex) < LIMITS.unpersistedBytes) {
      const first = queue.next();
      if (first === undefined) return;
      const refusal = this.diskPressureError(first.command);
      if (refusal !== undefined) {
        queue.reject(first, refusal);
        continue;
      }
      const { time } = traitsOf(first.command.kind);
      const stamp = time === undefined ? undefined : this.parts.time.stamp();
      // A new leader cannot assign timestamps until it has measured a majority's clocks, which takes a round trip.
      if (stamp === undefined && time === 'needed') return;
      const index = core.propose(clock.nowMs());
      if (index === undefined) this.rejectQueued(notLeader());
      else this.append(index, this.takeEntry(first, index), stamp);
    }
  }

  /** Dequeues the commands for one entry: `first`, plus as many as fit if their kind can share an entry. */
  private takeEntry(first: Proposal<C>, index: LogIndex): Proposal<C>[] {
    const { queue } = this;
    const { kind } = first.command;
    const taken: Proposal<C>[] = [];
    let { nextCounter: firstCounter } = this.parts.log.tail;
    let bytes = 0;
    let events = 0;
    for (let next: Proposal<C> | undefined = first; next !== undefined; next = queue.next()) {
      bytes += next.command.payloadBytes + (next.command.savedBytes ?? 0);
      // Empty events take almost no bytes, but indexing a record needs memory for each of its events.
      events += next.command.eventCount;
      const isFull = bytes > LIMITS.entryBytes || events > LIMITS.eventsPerBatch;
      if (taken.length > 0 && (next.command.kind !== kind || isFull)) break;
      taken.push(next);
      queue.appended(next, { index, firstCounter });
      firstCounter = counter(firstCounter + next.command.eventCount);
      if (traitsOf(kind).isShared !== true) break;
    }
    return taken;
  }

  /** Appends the proposals as one record. */
  private append(index: LogIndex, proposals: readonly Proposal<C>[], stamp: TimeStamp | undefined): void {
    const { core, log, kind: machine } = this.parts;
    const commands = proposals.map(({ command }) => command);
    const { kind, appendedMs = stamp?.appendedMs } = commands[0] as C;
    const header = { kind, term: core.term, eventCount: 0, payloadBytes: 0, appendedMs };
    for (const { eventCount, payloadBytes } of commands) {
      header.eventCount += eventCount;
      header.payloadBytes += payloadBytes;
    }
    const { firstCounter } = log.seal(header, (payload, { nextCounter }) =>
      machine.write(payload, commands, { firstCounter: nextCounter, timestampMs: stamp?.timestampMs ?? 0 }),
    );
    this.isBusy = proposals.length >= BUSY_COMMANDS;
    this.pending.add({ index, term: core.term, firstCounter, proposals });
  }

  /** Called when the log is applied up to `index`, which may unblock deferred commands. */
  applied(index: LogIndex): void {
    if (this.queue.applied(index)) this.flushTask.schedule();
  }

  committed(index: LogIndex): void {
    if (this.pending.isEmpty) return;
    const { core, clock, observer } = this.parts;
    const nowMs = clock.nowMs();
    const areAllCommitted = this.pending.settle(
      index,
      (place) => core.termAt(place),
      ({ command, arrivedMs }) => {
        if (command.eventCount > 0) observer.committed((nowMs - arrivedMs) / 1000);
      },
    );
    if (!areAllCommitted) this.rejectQueued(notLeader());
  }

  /** `lost` is set to this node's former term if it has just lost leadership. */
  roleChanged(lost: Term | undefined): void {
    if (lost !== undefined) this.leadershipLost(lost);
    if (this.parts.core.role === 'leader') this.endWait();
  }

  /**
   * Holds a command while the leader is overdue, because forwarding it to a dead leader would leave its outcome
   * unknown. It goes to the next leader, which may be this node, or to the same one if that responds again. Rejects
   * with NO_LEADER after two election timeouts.
   */
  awaitLeader(command: C): Promise<Proposed> {
    const { clock, settings } = this.parts;
    if (!this.awaitsSuccessor) {
      this.awaitsSuccessor = true;
      this.waitTimer = clock.after(2 * settings.electionTimeoutMs, () => {
        this.awaitsSuccessor = false;
        this.rejectQueued(noLeader());
      });
    }
    return this.propose(command);
  }

  /** Whether commands are held for the next leader, and there is one to forward them to. */
  get canForward(): boolean {
    const { core, clock } = this.parts;
    if (!this.awaitsSuccessor || core.role === 'leader') return false;
    return core.leader !== undefined && !core.isLeaderOverdue(clock.nowMs());
  }

  takeHeld(): readonly Proposal<C>[] {
    this.endWait();
    return this.queue.drain();
  }

  private endWait(): void {
    this.awaitsSuccessor = false;
    this.waitTimer?.cancel();
  }

  /**
   * Waits a while for the outcome of appended entries, which the next leader may still commit. Queued commands were
   * never proposed, so they can be rejected or kept for the successor.
   */
  private leadershipLost(lost: Term): void {
    const { core, self, clock } = this.parts;
    // Keep queued commands for the successor only if they cannot overtake an earlier unsettled command, and if this
    // node is still a voter. A removed voter never hears from the successor.
    const isAllSettled = this.pending.isEmpty && !this.queue.hasDeferred;
    this.awaitsSuccessor = this.isTransferringLeadership && isAllSettled && isVoter(core.configuration, self);
    this.isTransferringLeadership = false;
    this.rejectQueued(notLeader(), ({ command }) => !this.awaitsSuccessor || command.actor !== self);
    // If the term is unchanged, this node stepped down on its own and may not hear from another leader.
    const isHeard = core.term !== lost || this.awaitsSuccessor;
    clock.after(isHeard ? LIMITS.outcomeWaitMs : LIMITS.outcomeWaitNoQuorumMs, () => {
      if (this.stopped) return;
      this.awaitsSuccessor = false;
      if (core.role !== 'leader') this.rejectQueued(notLeader());
      this.abandonBefore(core.role === 'leader' ? core.term : Number.POSITIVE_INFINITY);
    });
  }

  /** Marks the node as shutting down, so that queued commands are rejected if the leadership transfer fails. */
  leave(): void {
    this.isLeaving = true;
  }

  stop(): void {
    this.stopped = true;
    this.waitTimer?.cancel();
    this.rejectQueued(nothingProposed());
    this.abandonBefore(Number.POSITIVE_INFINITY);
  }

  private abandonBefore(term: number): void {
    const unknown = this.pending.abandonBefore(term);
    if (unknown > 0) this.parts.observer.outcomeUnknown(unknown);
  }

  /** Rejects queued commands, none of which has been proposed. */
  private rejectQueued(why: FlotillaError, isRefused: (proposal: Proposal<C>) => boolean = () => true): void {
    for (const proposal of this.queue.drain()) {
      if (isRefused(proposal)) {
        proposal.reject(why);
        continue;
      }
      this.queue.push(proposal);
      this.flushTask.schedule();
    }
  }
}
