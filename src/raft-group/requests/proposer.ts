import { counter, FlotillaError, LIMITS, type LogIndex, type Term } from '../../base/index.js';
import { type Command, type Proposed, refusalOfKind, type StateMachine, traitsOf } from '../../machine/index.js';
import { isVoter } from '../../raft/index.js';
import type { GroupParts } from '../group-parts.js';
import type { Timer } from '../ports.js';
import type { TimeStamp } from '../time/group-time.js';
import type { AdmissionQueue } from './admission-queue.js';
import { noLeader, nothingProposed, notLeader, PendingProposals, type Proposal } from './proposals.js';

/**
 * Takes commands into the leader's log, and tells what became of them. Those of a shared kind that arrive within one
 * turn of the event loop share an entry; nothing waits for more to come.
 */
export class Proposer<C extends Command, M extends StateMachine> {
  private readonly parts: Pick<
    GroupParts<C, M>,
    'self' | 'kind' | 'core' | 'log' | 'clock' | 'inbox' | 'observer' | 'activeVersion' | 'time' | 'settings'
  >;
  private readonly queue: AdmissionQueue<C, M>;
  private readonly pending = new PendingProposals<C>();
  /** Commands whose fate is open, in the log or on their way there. */
  private openCommands = 0;
  private openBytes = 0;
  private flushPlanned = false;
  private isHandingOver = false;
  /** Commands of this node wait for the next leader: leadership was handed over, or the last leader is not heard. */
  private awaitsSuccessor = false;
  /** Refuses them where no leader is heard. */
  private waitTimer: Timer | undefined;
  private isLeaving = false;
  private stopped = false;

  constructor(parts: Proposer<C, M>['parts'], queue: AdmissionQueue<C, M>) {
    this.parts = parts;
    this.queue = queue;
  }

  /** Whether a command of this node is for {@link propose}, rather than to be passed on. */
  get takesOwn(): boolean {
    return this.parts.core.role === 'leader' || this.awaitsSuccessor;
  }

  /**
   * Resolves when the command is committed. Rejects with NOT_LEADER, SHUTTING_DOWN, TOO_MANY_REQUESTS,
   * DISK_NEARLY_FULL or UPGRADE_NEEDED where it was certainly not proposed, with OUTCOME_UNKNOWN where that can't be
   * said, and as the state machine refuses it.
   */
  async propose(command: C): Promise<Proposed> {
    const refusal = this.refusalOf(command);
    if (refusal !== undefined) throw refusal;
    const { payloadBytes } = command;
    this.openCommands++;
    this.openBytes += payloadBytes;
    try {
      return await new Promise((resolve, reject) => {
        this.queue.push({ command, isConfirmed: false, arrivedMs: this.parts.clock.nowMs(), resolve, reject });
        this.planFlush();
      });
    } finally {
      this.openCommands--;
      this.openBytes -= payloadBytes;
    }
  }

  private refusalOf(command: C): FlotillaError | undefined {
    const { core, self, activeVersion } = this.parts;
    if (this.stopped) return nothingProposed();
    if (core.role !== 'leader' && !(this.awaitsSuccessor && command.actor === self)) return notLeader();
    const refusal = this.pressureRefusal(command) ?? refusalOfKind(command.kind, activeVersion.current);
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

  /** Why a command is not taken for want of disk space. */
  private pressureRefusal({ kind }: C): FlotillaError | undefined {
    if (traitsOf(kind).isTakenUnderPressure === true) return undefined;
    const refusal = this.parts.core.refusalOfEvents();
    if (refusal === undefined) return undefined;
    // Leadership may be on its way to a node with more space, and the other nodes are asked how their disks stand.
    this.planFlush();
    if (refusal === 'yielding') return notLeader();
    const disks =
      refusal === 'own disk'
        ? "the leader's disk is nearly full, and no other node can take over"
        : 'the disks of a majority are nearly full';
    return new FlotillaError(
      'DISK_NEARLY_FULL',
      `${disks}: nothing was proposed; appends resume automatically when you free disk space`,
    );
  }

  private planFlush(): void {
    if (this.flushPlanned) return;
    this.flushPlanned = true;
    this.parts.clock.soon(() => {
      this.flushPlanned = false;
      this.parts.inbox.post();
    });
  }

  /**
   * Turns what waits into entries, as long as the disk keeps up; the rest follows when a write has ended. While
   * leadership is handed over all of it waits, and then goes to the successor, so that none of it is refused.
   */
  flush(): void {
    const { queue } = this;
    const { core, log, clock } = this.parts;
    if (core.role !== 'leader') return;
    const wasHandingOver = this.isHandingOver;
    this.isHandingOver = core.isHandingOver;
    if (this.isHandingOver) return;
    if (wasHandingOver && this.isLeaving) this.refuseWaiting(nothingProposed());
    if (this.flushPlanned) return;
    // What is not durable yet waits in memory: more is taken in once it is little enough.
    while (!queue.isEmpty && log.bytesAfter(core.durableIndex) < LIMITS.unpersistedBytes) {
      const first = queue.next();
      if (first === undefined) return;
      const refusal = this.pressureRefusal(first.command);
      if (refusal !== undefined) {
        queue.refuse(first, refusal);
        continue;
      }
      const { time } = traitsOf(first.command.kind);
      const stamp = time === undefined ? undefined : this.parts.time.stamp();
      // A new leader that has not seen the clocks of a majority yet can't tell what time it is: it takes a round trip.
      if (stamp === undefined && time === 'needed') return;
      const index = core.propose(clock.nowMs());
      if (index === undefined) this.refuseWaiting(notLeader());
      else this.append(index, this.takeEntry(first, index), stamp);
    }
  }

  /** What fits into one entry: at least one command, and more where they share it. */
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

  /** All of them become one record. */
  private append(index: LogIndex, proposals: readonly Proposal<C>[], stamp: TimeStamp | undefined): void {
    const { core, log, kind: machine } = this.parts;
    const commands = proposals.map(({ command }) => command);
    const [{ kind, appendedMs = stamp?.appendedMs }] = commands as [C];
    const { firstCounter } = log.seal(
      {
        kind,
        term: core.term,
        eventCount: commands.reduce((sum, { eventCount }) => sum + eventCount, 0),
        payloadBytes: commands.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0),
        ...(appendedMs === undefined ? {} : { appendedMs }),
      },
      (payload, { nextCounter }) =>
        machine.write(payload, commands, { firstCounter: nextCounter, timestampMs: stamp?.timestampMs ?? 0 }),
    );
    this.pending.add({ index, term: core.term, firstCounter, proposals });
  }

  /** Records up to `index` have taken effect: more can be decided. */
  applied(index: LogIndex): void {
    if (this.queue.applied(index)) this.planFlush();
  }

  committed(index: LogIndex): void {
    const { core, clock, observer } = this.parts;
    const nowMs = clock.nowMs();
    const areAllCommitted = this.pending.settle(
      index,
      (place) => core.termAt(place),
      ({ command, arrivedMs }) => {
        if (command.eventCount > 0) observer.committed((nowMs - arrivedMs) / 1000);
      },
    );
    if (!areAllCommitted) this.refuseWaiting(notLeader());
  }

  /** `lost`: the term in which this node led, where that is over. */
  roleChanged(lost: Term | undefined): void {
    if (lost !== undefined) this.leadershipLost(lost);
    if (this.parts.core.role === 'leader') this.endWait();
  }

  /**
   * The leader is overdue: what it was sent might be lost with it, and nobody could say so. The next leader gets the
   * command, which may be this node, or the same one once it is heard again. Rejects with NO_LEADER where that takes
   * longer than an election.
   */
  awaitLeader(command: C): Promise<Proposed> {
    const { clock, settings } = this.parts;
    if (!this.awaitsSuccessor) {
      this.awaitsSuccessor = true;
      this.waitTimer = clock.after(2 * settings.electionTimeoutMs, () => {
        this.awaitsSuccessor = false;
        this.refuseWaiting(noLeader());
      });
    }
    return this.propose(command);
  }

  /** What has waited for a leader that is heard now. */
  passOn(): readonly Proposal<C>[] {
    const { core, clock } = this.parts;
    if (!this.awaitsSuccessor || core.role === 'leader') return [];
    if (core.leader === undefined || core.isLeaderOverdue(clock.nowMs())) return [];
    this.endWait();
    return this.queue.drain();
  }

  private endWait(): void {
    this.awaitsSuccessor = false;
    this.waitTimer?.cancel();
  }

  /**
   * What is in the log may still be committed by the next leader; for a while that is waited for. What is not, never
   * was proposed.
   */
  private leadershipLost(lost: Term): void {
    const { core, self, clock } = this.parts;
    // Nothing may overtake what came before it and is open. And a node that votes no more hears of no successor.
    const isAllSettled = this.pending.isEmpty && !this.queue.hasDeferred;
    this.awaitsSuccessor = this.isHandingOver && isAllSettled && isVoter(core.configuration, self);
    this.isHandingOver = false;
    this.refuseWaiting(notLeader(), ({ command }) => !this.awaitsSuccessor || command.actor !== self);
    // In the same term none but this node itself has ended it.
    const isHeard = core.term !== lost || this.awaitsSuccessor;
    clock.after(isHeard ? LIMITS.outcomeWaitMs : LIMITS.outcomeWaitUnheardMs, () => {
      if (this.stopped) return;
      this.awaitsSuccessor = false;
      if (core.role !== 'leader') this.refuseWaiting(notLeader());
      this.giveUpBefore(core.role === 'leader' ? core.term : Number.POSITIVE_INFINITY);
    });
  }

  /** The node is about to stop: what waits for a successor that does not come has no other chance here. */
  leave(): void {
    this.isLeaving = true;
  }

  stop(): void {
    this.stopped = true;
    this.waitTimer?.cancel();
    this.refuseWaiting(nothingProposed());
    this.giveUpBefore(Number.POSITIVE_INFINITY);
  }

  private giveUpBefore(term: number): void {
    const unknown = this.pending.giveUpBefore(term);
    if (unknown > 0) this.parts.observer.outcomeUnknown(unknown);
  }

  /** None of them was proposed. */
  private refuseWaiting(why: FlotillaError, isRefused: (proposal: Proposal<C>) => boolean = () => true): void {
    for (const proposal of this.queue.drain()) {
      if (isRefused(proposal)) {
        proposal.reject(why);
        continue;
      }
      this.queue.push(proposal);
      this.planFlush();
    }
  }
}
