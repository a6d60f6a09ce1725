import {
  type ActorId,
  assert,
  FlotillaError,
  ignoreFailure,
  LIMITS,
  type LogIndex,
  logIndex,
  type NodeInstance,
} from '../base/index.ts';
import type { Membership } from '../codecs/index.ts';
import {
  type ChangeRejection,
  type Configuration,
  isJoint,
  type MemberChange,
  majorityOf,
  type TermStart,
} from '../raft/index.ts';
import type { GroupParts } from './group-parts.ts';
import { nothingProposed } from './requests/proposals.ts';

/**
 * The number of election timeouts without a response after which a follower counts as stalled. A node that has joined
 * creates its replicas one by one, which may take several timeouts.
 */
const STALLED_TIMEOUTS = 10;
/** A follower is often this many records behind its leader. */
const ROUTINE_BACKLOG = 16;

/** Reports the membership of one Raft group, and changes it while this node is the leader. */
export class Members {
  private readonly parts: Pick<
    GroupParts,
    | 'self'
    | 'instance'
    | 'core'
    | 'clock'
    | 'inbox'
    | 'committed'
    | 'roles'
    | 'stored'
    | 'settings'
    | 'ids'
    | 'state'
    | 'log'
  >;
  private seen: Membership;
  /** The leader's commit index in the first append that this replica received. */
  private backlogIndex: LogIndex | undefined;
  /** The leader's commit index when this replica last lacked most of the log, as a new one does. Otherwise 0. */
  initialBacklogEnd = 0;
  private lastLeaderCommit = 0;
  /** The index that a replica which started far behind, or had a full disk, must apply before it serves requests. */
  private catchUpIndex = 0;
  /** The last write whose result this node has relayed instead of using this replica. */
  private relayedIndex = 0;
  /** The commit index when such a result last waited in vain. No other one waits until it advances. */
  private stalledIndex: LogIndex | undefined;

  constructor(parts: Members['parts']) {
    this.parts = parts;
    this.seen = this.latest;
    this.checkIdentity();
  }

  /** The latest membership in this node's log, committed or not. */
  get latest(): Membership {
    return membershipOf(this.parts.core.configuration);
  }

  /** Every configuration that the log still has, oldest first. */
  get history(): Membership[] {
    return this.parts.core.configurations.all.map(({ configuration }) => membershipOf(configuration));
  }

  /** The latest membership that this node knows to be committed. */
  get committed(): Membership {
    const { configurations, commitIndex } = this.parts.core;
    return membershipOf(configurations.asOf(commitIndex).configuration);
  }

  /**
   * Returns the number of replicas that certainly held a committed entry when it was committed. The leader commits as
   * soon as a majority has acknowledged, so every node can derive this number from its log, even when it responds to a
   * later retry.
   */
  replicasAtCommit(index: LogIndex): number {
    const { configurations, commitIndex } = this.parts.core;
    const then = configurations.asOf(index);
    // The configuration that applied to the entry has been compacted away, so only one replica is certain.
    if (then.index > index) return 1;
    // Outgoing voters do not count, because the entry may have been committed after they left. A group that has shrunk
    // since then has fewer copies.
    const now = configurations.asOf(commitIndex);
    return majorityOf(Math.min(then.configuration.voters.length, now.configuration.voters.length));
  }

  /**
   * Returns the candidates, in order, that could take over leadership immediately and would keep it. They must be
   * voters, be up to date, and have reported free disk space, unless this node has none either.
   */
  successorsAmong(candidates: readonly ActorId[]): NodeInstance[] {
    const { core } = this.parts;
    const { members, voters } = this.latest;
    const isReady = (actor: ActorId): boolean => {
      const progress = core.progressOf(actor);
      if (progress === undefined || !voters.includes(actor)) return false;
      const wouldHandBack = progress.diskPressure !== 'ok' && core.isFitToLead;
      return core.isUpToDate(actor) && progress.confirmedRound > 0 && !wouldHandBack;
    };
    return candidates.filter(isReady).flatMap((ready) => members.filter(({ actor }) => actor === ready));
  }

  /** Whether a follower has reported a full disk or stopped responding. A node without a replica never responds. */
  isStalled(actor: ActorId): boolean {
    const { core, clock, settings } = this.parts;
    const progress = core.progressOf(actor);
    if (progress === undefined) return false;
    const silentMs = core.isQuiesced ? 0 : clock.nowMs() - progress.lastHeardMs;
    return progress.diskPressure === 'full' || silentMs > STALLED_TIMEOUTS * settings.electionTimeoutMs;
  }

  /** Whether the log added this replica and later removed it. The initial configuration at index 0 does not count. */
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

  /** Whether this replica has been removed or stopped, so that it will see no further leaders or commits. */
  get isOut(): boolean {
    return this.isStopped || this.hasLeft;
  }

  /** Whether this node is a voter. A new replica becomes a voter only after it has caught up. */
  get votes(): boolean {
    return this.parts.core.mayCampaign;
  }

  /**
   * Whether this replica is still catching up, after an earlier replica of the Raft group was moved off this node.
   * While it replays its predecessor's history, its log lists it as a voter.
   */
  get isReplaying(): boolean {
    const { core, stored } = this.parts;
    return stored.recovered.deletedLog !== undefined && core.commitIndex < (this.backlogIndex ?? 0);
  }

  /** Whether this replica has yet to apply {@link catchUpIndex}. False for a voter without a leader. */
  get isCatchingUp(): boolean {
    const { core, state } = this.parts;
    return state.appliedIndex < this.catchUpIndex && core.role !== 'leader' && (!this.votes || this.isParticipating);
  }

  /** Whether this replica has rejected a record because its disk is full. */
  get isBlockedByDisk(): boolean {
    return this.parts.core.isBlockedByDisk;
  }

  /** Whether a local read could miss a write that this node has acknowledged. */
  get lacksRelayedWrite(): boolean {
    const { core } = this.parts;
    return core.commitIndex < this.relayedIndex && core.role !== 'leader';
  }

  /**
   * Call this before relaying the result of a write at `index`. A replica that has nearly caught up gets time
   * to commit it, because it would otherwise stay one write behind a steady caller and never serve.
   */
  async observeRelayedWrite(index: LogIndex): Promise<void> {
    const { core, clock, committed } = this.parts;
    const missing = index - core.commitIndex;
    if (missing > 0 && missing <= LIMITS.spreadLagRecords && core.commitIndex !== this.stalledIndex) {
      const over = new AbortController();
      const timer = clock.after(LIMITS.relayedWriteMs, () => {
        this.stalledIndex = core.commitIndex;
        over.abort();
      });
      await committed.reached(index, over.signal).catch(ignoreFailure);
      timer.cancel();
    }
    this.relayedIndex = Math.max(this.relayedIndex, index);
  }

  /** Records the commit index of an append from the leader. */
  observeLeaderCommit(index: LogIndex): void {
    const { appliedIndex } = this.parts.state;
    const startsBehind = this.backlogIndex === undefined && index - appliedIndex > LIMITS.catchUpRecords;
    // Under load, a follower is always a few records behind, so the target stops moving once it is near.
    if (startsBehind || this.catchUpIndex - appliedIndex > LIMITS.spreadLagRecords) this.catchUpIndex = index;
    this.backlogIndex ??= index;
    this.lastLeaderCommit = index;
    const { core, log } = this.parts;
    if (index - core.commitIndex > Math.max(ROUTINE_BACKLOG, core.commitIndex - log.begin.index))
      this.initialBacklogEnd = index;
  }

  /** The commit index in the last append. 0 if this replica lacks the leader or the disk space to reach it. */
  get leaderCommitIndex(): number {
    const { commitIndex, isBlockedByDisk } = this.parts.core;
    if (this.lastLeaderCommit <= commitIndex) return this.lastLeaderCommit;
    return isBlockedByDisk || !this.isParticipating ? 0 : this.lastLeaderCommit;
  }

  /**
   * Whether this node is the leader or still hears from one. The log alone cannot show this, because a learner that is
   * removed while catching up never receives the record of its removal.
   */
  get isParticipating(): boolean {
    const { core, clock } = this.parts;
    return core.leader !== undefined && !core.isLeaderOverdue(clock.nowMs()) && !this.hasLeft;
  }

  /** See `ReplicaIds.configuredNode`. */
  configuredNode(actor: ActorId): NodeInstance | undefined {
    return this.parts.ids.configuredNode(actor);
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

  /** Wakes the waiters if the membership has changed. */
  onTurn(): void {
    // The leader's first append after the disk has recovered sets the real target.
    if (this.parts.core.isBlockedByDisk) this.catchUpIndex = Number.POSITIVE_INFINITY;
    if (this.parts.core.configuration === this.seen) return;
    this.seen = this.latest;
    this.checkIdentity();
    this.parts.roles.wake();
  }

  /**
   * Detects whether the configuration lists an earlier instance of this node, since a new data directory may reuse an
   * actor id.
   */
  private checkIdentity(): void {
    const { core, self, instance, ids } = this.parts;
    const configured = this.latest.members.find((member) => member.actor === self);
    const isOtherNode = instance !== undefined && configured !== undefined && configured.instance !== instance;
    core.hasStaleIdentity = isOtherNode || ids.configuredNode(self)?.replica !== ids.own;
  }

  /**
   * Changes the membership, using a joint configuration if needed. `introduced` identifies the nodes of new members.
   * Resolves when the whole change is committed. A learner is promoted later, once it has caught up. Rejects with
   * INVALID_ARGUMENT if the change is invalid, with OUTCOME_UNKNOWN if it does not finish in time, and with other codes
   * if it had no effect.
   */
  async change(changes: readonly MemberChange[], introduced: readonly NodeInstance[] = []): Promise<Membership> {
    const { core, clock, inbox } = this.parts;
    const begun = await new Promise<TermStart>((resolve, reject) => {
      const isTaken = inbox.post(() => {
        try {
          const index = core.changeMembers(changes, clock.nowMs(), introduced);
          if (typeof index === 'string') reject(changeError(index));
          else resolve({ index, term: core.term });
        } catch (error) {
          // An invalid change fails only its caller, not the Raft group.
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

  /** Returns the next index to wait for in an unfinished change. Another leader may append its next configuration. */
  private nextStep(): LogIndex {
    const { commitIndex, configurations } = this.parts.core;
    return logIndex(Math.max(configurations.latest.index, commitIndex + 1));
  }
}

/** Asserts that the configuration has member identities, which only tests of the consensus core omit. */
export function membershipOf(configuration: Configuration): Membership {
  assert(isMembership(configuration), 'the Raft configuration has no member identities');
  return configuration;
}

function isMembership(configuration: Configuration): configuration is Membership {
  return configuration.members !== undefined;
}

function changeError(why: ChangeRejection | 'not the leader'): FlotillaError {
  if (why === 'not the leader')
    return new FlotillaError('NOT_LEADER', 'this node is not the leader; the members were not changed');
  return new FlotillaError(
    'MEMBERSHIP_CHANGING',
    `the members can't be changed now (${why}); nothing was changed: try again`,
  );
}
