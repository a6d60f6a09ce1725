import { type ActorId, assert, FlotillaError, LIMITS, type LogIndex, logIndex, type Seat } from '../base/index.js';
import {
  type ChangeRefusal,
  type Configuration,
  isJoint,
  type MemberChange,
  majorityOf,
  type TermStart,
} from '../raft/index.js';
import type { Membership } from '../wire/index.js';
import type { GroupParts } from './group-parts.js';
import { nothingProposed } from './requests/proposals.js';

/** A node that has joined makes its replicas one after another, which may take some election time-outs. */
const STALLED_TIMEOUTS = 10;

/** The members of one group, and the changes of them while this node leads. */
export class Members {
  private readonly parts: Pick<
    GroupParts,
    'self' | 'instance' | 'core' | 'clock' | 'inbox' | 'committed' | 'roles' | 'stored' | 'settings' | 'ids' | 'state'
  >;
  private seen: Membership;
  /** What was committed when a leader first sent this node records. */
  private backlogIndex: LogIndex | undefined;

  constructor(parts: Members['parts']) {
    this.parts = parts;
    this.seen = this.latest;
    this.findSeat();
  }

  /** In this node's log, committed or not. */
  get latest(): Membership {
    return membershipOf(this.parts.core.configuration);
  }

  /** Every configuration that the log still has, oldest first. */
  get history(): Membership[] {
    return this.parts.core.configurations.all.map(({ configuration }) => membershipOf(configuration));
  }

  /** The latest that is committed, as far as this node knows. */
  get committed(): Membership {
    const { configurations, commitIndex } = this.parts.core;
    return membershipOf(configurations.asOf(commitIndex).configuration);
  }

  /**
   * The number of replicas that certainly held a committed entry when it was committed. The leader commits at the
   * acknowledgement that completes a majority, so every node can derive this from its log, also for a later retry.
   */
  replicasAtCommit(index: LogIndex): number {
    const { configurations, commitIndex } = this.parts.core;
    const then = configurations.asOf(index);
    // Retention has removed the entry's configuration.
    if (then.index > index) return 1;
    // Outgoing voters do not count, because the entry may have been committed after they left. A group that has shrunk
    // since then has fewer copies.
    const now = configurations.asOf(commitIndex);
    return majorityOf(Math.min(then.configuration.voters.length, now.configuration.voters.length));
  }

  /**
   * Those of `candidates`, in their order, that would take over from this leader at once and not hand back: they vote,
   * hold what is committed, and have said that they have disk space, unless this node lacks it as well.
   */
  successorsAmong(candidates: readonly ActorId[]): Seat[] {
    const { core } = this.parts;
    const { members, voters } = this.latest;
    const isReady = (actor: ActorId): boolean => {
      const progress = core.progressOf(actor);
      if (progress === undefined || !voters.includes(actor)) return false;
      const wouldHandBack = progress.diskPressure !== 'ok' && core.diskPressure === 'ok';
      return progress.matchIndex >= core.commitIndex && progress.confirmedRound > 0 && !wouldHandBack;
    };
    return candidates.filter(isReady).flatMap((ready) => members.filter(({ actor }) => actor === ready));
  }

  /** A follower has told this leader that its disk is full, or has long been silent, as one that has no replica is. */
  isStalled(actor: ActorId): boolean {
    const { core, clock, settings } = this.parts;
    const progress = core.progressOf(actor);
    if (progress === undefined) return false;
    const silentMs = core.isQuiesced ? 0 : clock.nowMs() - progress.lastHeardMs;
    return progress.diskPressure === 'full' || silentMs > STALLED_TIMEOUTS * settings.electionTimeoutMs;
  }

  /** The log has taken this node in and, later, out again. Before the log's first record nobody was taken in. */
  get hasLeft(): boolean {
    const { core, instance, ids } = this.parts;
    const names = (configuration: Configuration): boolean =>
      membershipOf(configuration).members.some((member) => member.instance === instance && member.replica === ids.own);
    if (instance === undefined || names(core.configuration)) return false;
    return core.configurations.all.some(({ index, configuration }) => index > 0 && names(configuration));
  }

  get isStopped(): boolean {
    return !this.parts.inbox.isOpen;
  }

  /** This node will hear of no further leader or commit: it has left the group, or stopped its part in it. */
  get isOut(): boolean {
    return this.isStopped || this.hasLeft;
  }

  /** This node is a voter. A new replica is none until it has caught up. */
  get votes(): boolean {
    return this.parts.core.mayCampaign;
  }

  /**
   * This replica came after one that had moved away, and has yet to catch up. Its log names it as a voter for as long
   * as it replays the time of the former one.
   */
  get isReplaying(): boolean {
    const { core, stored } = this.parts;
    return stored.recovered.deletedLog !== undefined && core.commitIndex < (this.backlogIndex ?? 0);
  }

  /** A leader has sent records, and said what is committed. */
  heardOfCommit(index: LogIndex): void {
    this.backlogIndex ??= index;
  }

  /** This node leads, or a leader still speaks to it. A learner that is removed half-way never reads of its removal. */
  get takesPart(): boolean {
    const { core, clock } = this.parts;
    return core.leader !== undefined && !core.isLeaderOverdue(clock.nowMs()) && !this.hasLeft;
  }

  /** See `ReplicaIds.seatOf`. */
  seatOf(actor: ActorId): Seat | undefined {
    return this.parts.ids.seatOf(actor);
  }

  get ids(): GroupParts['ids'] {
    return this.parts.ids;
  }

  /**
   * False while a replacement for a quarantined replica has not applied its own admission. Until then, its state may be
   * older than the state that its predecessor served.
   */
  get isAdmitted(): boolean {
    return this.parts.ids.isAdmittedAt(this.parts.state.appliedIndex);
  }

  /** Wakes those that wait for another membership, where there is one. */
  notice(): void {
    if (this.latest === this.seen) return;
    this.seen = this.latest;
    this.findSeat();
    this.parts.roles.wake();
  }

  /** An actor id may be given to another data directory, which then catches up on the time of the one before. */
  private findSeat(): void {
    const { core, self, instance, ids } = this.parts;
    const seat = this.latest.members.find((member) => member.actor === self);
    const isOtherNode = instance !== undefined && seat !== undefined && seat.instance !== instance;
    core.hasStaleIdentity = isOtherNode || ids.seatOf(self)?.replica !== ids.own;
  }

  /**
   * Changes the members, through a joint configuration where that is needed. `introduced`: the seats of actors that
   * were no members before. Resolves when all of the change is committed; a learner votes later, once it has caught up.
   * Rejects with INVALID_ARGUMENT where the change makes no sense, with OUTCOME_UNKNOWN where it has not ended in time,
   * and with other codes where it was not begun.
   */
  async change(changes: readonly MemberChange[], introduced: readonly Seat[] = []): Promise<Membership> {
    const { core, clock, inbox } = this.parts;
    const begun = await new Promise<TermStart>((resolve, reject) => {
      const isTaken = inbox.post(() => {
        try {
          const index = core.changeMembers(changes, clock.nowMs(), introduced);
          if (typeof index === 'string') reject(refusedChange(index));
          else resolve({ index, term: core.term });
        } catch (error) {
          // A change that makes no sense is its caller's failure, and none of the group.
          reject(error);
        }
      });
      if (!isTaken) reject(nothingProposed());
    });
    await this.ended(begun);
    return this.latest;
  }

  private async ended(begun: TermStart): Promise<void> {
    const { core, clock, committed } = this.parts;
    const late = new AbortController();
    const timer = clock.after(LIMITS.memberChangeMs, () => late.abort());
    try {
      for (let awaited = begun.index; ; awaited = this.nextStep()) {
        await committed.reached(awaited, late.signal);
        if (core.termAt(begun.index) !== begun.term) break;
        if (!isJoint(core.configuration) && core.configurations.latest.index <= core.commitIndex) return;
      }
    } catch (cause) {
      throw new FlotillaError(
        'OUTCOME_UNKNOWN',
        'the membership change is still in progress; check "flotilla cluster status"',
        { cause },
      );
    } finally {
      timer.cancel();
    }
    throw new FlotillaError('NOT_LEADER', 'another leader took over; the members were not changed');
  }

  /**
   * What to wait for where a change has not ended: its next configuration, which another leader may be the one to
   * append.
   */
  private nextStep(): LogIndex {
    const { commitIndex, configurations } = this.parts.core;
    return logIndex(Math.max(configurations.latest.index, commitIndex + 1));
  }
}

/** Only tests of consensus alone leave out the nodes. */
export function membershipOf(configuration: Configuration): Membership {
  assert(isMembership(configuration), 'the Raft configuration has no member identities');
  return configuration;
}

function isMembership(configuration: Configuration): configuration is Membership {
  return configuration.members !== undefined;
}

function refusedChange(why: ChangeRefusal | 'not the leader'): FlotillaError {
  if (why === 'not the leader')
    return new FlotillaError('NOT_LEADER', 'this node is not the leader; the members were not changed');
  return new FlotillaError(
    'MEMBERSHIP_CHANGING',
    `the members can't be changed now (${why}); nothing was changed: try again`,
  );
}
