import { type ActorId, assert, type LogIndex, logIndex, type NodeInstance, type Term } from '../base/index.ts';
import {
  type Configuration,
  changeConfiguration,
  type IndexedConfiguration,
  type IndexedHistory,
  isOnlyVoter,
  type MemberChange,
} from './configuration.ts';
import { diskShortage, type EventRejection, eventRejection, type SpaceNeed } from './disk-pressure.ts';
import { contradictedIndex } from './divergence.ts';
import type { PersistStep } from './durability.ts';
import { hardStatePersisted, startPreVote } from './election.ts';
import {
  acknowledgeDurable,
  appendCommitted,
  type CommittedEntries,
  expectCommits,
  installSnapshot,
  isLeaderOverdue,
} from './follower.ts';
import {
  type AppendPlan,
  advanceCommit,
  appendConfiguration,
  type ChangeRejection,
  changeRejection,
  fillAppend,
  leaderDeadlineMs,
  matchIndexOf,
  planAppend,
  type SnapshotPlan,
  sendCommitNotices,
  tickLeader,
} from './leader.ts';
import type { Append, DiskPressure, EntryInfo, Message } from './messages.ts';
import { needsCommitNotice } from './passive-followers.ts';
import type { Progress } from './progress.ts';
import { expectLeader, isQuiesced, peerPresenceChanged, wakeFollower, wakeLeader, watchedPeers } from './quiescence.ts';
import { isQuorum } from './quorum.ts';
import { addRead } from './reads.ts';
import { type CoreOptions, type LeaderRole, RaftOutput, type Role, ServerState } from './server-state.ts';
import { type LinkChange, linkChanged, requirePlausible, step } from './step.ts';
import type { TermStart } from './term-index.ts';
import { startTransfer } from './transfer.ts';
import { withdrawFor } from './withdrawal.ts';

/**
 * The Raft algorithm for one group, as a pure state machine with no clock, entropy source, disk or network. A driver
 * feeds it events and executes its output (Ongaro, "Consensus: Bridging Theory and Practice", 2014).
 *
 * Inputs: {@link step}, {@link tick}, {@link propose}, {@link persisted}, {@link linkChanged}, {@link peerPresence}.
 * Outputs: {@link takeOutput}, {@link takePersistStep}, {@link planAppend}.
 * The driver passes its monotonic clock as `nowMs`.
 */
export class RaftCore {
  private readonly server: ServerState;
  readonly requirePlausible = (from: ActorId, message: Message): void => requirePlausible(this.server, from, message);

  constructor(options: CoreOptions) {
    this.server = new ServerState(options);
    const { settings, begin, commitIndex, lastIndex } = options;
    assert(commitIndex >= begin.index && commitIndex <= lastIndex, `commit index ${commitIndex} outside the log`);
    // Use a short first timeout. A live leader makes contact well before it, and pre-vote makes an early campaign
    // harmless.
    this.server.resetElectionDeadline(settings.electionTimeoutMs / 4, settings.electionTimeoutMs / 2);
    if (this.server.mayCampaign && isOnlyVoter(this.configuration, this.server.self))
      this.server.electionDeadlineMs = options.nowMs;
  }

  get term(): Term {
    return this.server.term;
  }

  get role(): Role['name'] {
    return this.server.role.name;
  }

  /** The leader of the current term, if known. */
  get leader(): ActorId | undefined {
    return this.server.leader;
  }

  get commitIndex(): LogIndex {
    return this.server.commitIndex;
  }

  /** The index just before the first retained entry. */
  get beginIndex(): LogIndex {
    return this.server.log.beginIndex;
  }

  get lastIndex(): LogIndex {
    return this.server.log.lastIndex;
  }

  get durableIndex(): LogIndex {
    return this.server.durability.durableIndex;
  }

  /** Whether the whole log, the term and the vote are durable. */
  get isDurable(): boolean {
    return this.durableIndex === this.lastIndex && this.server.durability.hardStateIsDurable;
  }

  /** The latest configuration in the log, committed or not. */
  get configuration(): Configuration {
    return this.server.configuration;
  }

  /** The configurations of the retained log. */
  get configurations(): Pick<IndexedHistory<IndexedConfiguration>, 'all' | 'asOf' | 'latest'> {
    return this.server.configurations;
  }

  termAt(index: LogIndex): Term | undefined {
    return this.server.log.termAt(index);
  }

  /** The index of the leader's first entry in its term, which must commit first. Undefined on other servers. */
  get noopIndex(): LogIndex | undefined {
    return this.leading?.noopIndex;
  }

  /**
   * Whether the configurations list this actor id for an earlier instance of this node. See `ServerState.mayCampaign`.
   */
  set hasStaleIdentity(hasStaleIdentity: boolean) {
    this.server.hasStaleIdentity = hasStaleIdentity;
  }

  get mayCampaign(): boolean {
    return this.server.mayCampaign;
  }

  /** Returns the match index of each other member, or undefined if this server is not the leader. */
  matchIndexes(): Map<ActorId, LogIndex> | undefined {
    const { leading } = this;
    if (leading === undefined) return undefined;
    return new Map([...leading.progress.keys()].map((actor) => [actor, matchIndexOf(this.server, leading, actor)]));
  }

  /** The followers that may need entries or a snapshot. Empty if this server is not the leader. */
  get laggingFollowers(): ActorId[] {
    const { role, log } = this.server;
    const found: ActorId[] = [];
    if (role.name !== 'leader') return found;
    for (const actor of role.progress.keys()) if (role.progress.get(actor)?.lacks(log.lastIndex)) found.push(actor);
    return found;
  }

  get diskPressure(): DiskPressure {
    return this.server.diskPressure;
  }

  /** Returns a follower's progress, or undefined if this server is not its leader. */
  progressOf(
    actor: ActorId,
  ): Readonly<Pick<Progress, 'state' | 'matchIndex' | 'confirmedRound' | 'diskPressure' | 'lastHeardMs'>> | undefined {
    return this.leading?.progress.get(actor);
  }

  /** Whether a follower has all committed entries, except for those of a current batch (passive-followers.ts). */
  isUpToDate(actor: ActorId): boolean {
    const { commitIndex, nowMs, settings } = this.server;
    const progress = this.leading?.progress.get(actor);
    if (progress === undefined) return false;
    const getsBatches = progress.isPassive && progress.acknowledgedSentMs > nowMs - settings.heartbeatIntervalMs;
    return getsBatches || progress.matchIndex >= commitIndex;
  }

  /** When {@link tick} should next be called, unless other input arrives first. */
  get nextDeadlineMs(): number {
    const { role } = this.server;
    if (role.name === 'leader') return leaderDeadlineMs(this.server, role);
    return !this.isQuiesced && this.server.mayCampaign ? this.server.campaignDueMs : Number.POSITIVE_INFINITY;
  }

  /** Whether the Raft group is idle, so that this server neither sends nor expects heartbeats. */
  get isQuiesced(): boolean {
    return isQuiesced(this.server);
  }

  /** The peers that need node-level heartbeats while this Raft group sends its own heartbeats rarely or not at all. */
  get watchedPeers(): ActorId[] {
    return watchedPeers(this.server);
  }

  /** Whether the next {@link tick} would start a campaign that can be won. */
  isCampaignDue(nowMs: number): boolean {
    const { role, campaignDueMs } = this.server;
    return role.name !== 'leader' && !this.isQuiesced && nowMs >= campaignDueMs && this.mayWin;
  }

  /** Whether this server is in a winnable election, or has won one and not yet committed its no-op. */
  get isCampaigning(): boolean {
    const { role, commitIndex } = this.server;
    if (role.name === 'leader') return commitIndex < role.noopIndex;
    return role.name !== 'follower' && this.mayWin;
  }

  /**
   * Advances time for heartbeats, elections and timeouts. If `awakeGroups` is high, heartbeats are sent less often
   * (sparse-heartbeats.ts).
   */
  tick(nowMs: number, awakeGroups = 0): void {
    this.observe(nowMs);
    this.server.awakeGroups = awakeGroups;
    const { role } = this.server;
    if (role.name === 'leader') tickLeader(this.server, role);
    else if (nowMs >= this.nextDeadlineMs) startPreVote(this.server);
  }

  /** See {@link contradictedIndex}. Passing such a message to {@link step} fails an assertion. */
  contradictedIndex(message: Message): LogIndex | undefined {
    return contradictedIndex(this.server, message);
  }

  /** Processes a message from another member. It must have passed {@link requirePlausible}. */
  step(from: ActorId, message: Message, nowMs: number): void {
    this.observe(nowMs);
    if (!this.server.isWithdrawn) step(this.server, from, message);
  }

  /** Whether a leadership transfer is in progress, which blocks proposals. */
  get isTransferringLeadership(): boolean {
    return this.leading?.transfer !== undefined;
  }

  /**
   * Appends an entry to the leader's log and returns its index. Returns undefined, without proposing anything, if this
   * server is not the leader or is transferring leadership.
   */
  propose(nowMs: number): LogIndex | undefined {
    this.observe(nowMs);
    const { server } = this;
    if (server.role.name !== 'leader' || server.role.transfer !== undefined) return undefined;
    wakeLeader(server, server.role);
    const index = logIndex(server.log.lastIndex + 1);
    server.log.append(index, server.term);
    return index;
  }

  /**
   * Starts a membership change by appending its first configuration, which appears in the output's `ownEntries`. The
   * leader performs the remaining steps automatically. `introduced` identifies the nodes of new members. Throws
   * INVALID_ARGUMENT if the change is invalid.
   */
  changeMembers(
    changes: readonly MemberChange[],
    nowMs: number,
    introduced: readonly NodeInstance[] = [],
  ): LogIndex | 'not the leader' | ChangeRejection {
    this.observe(nowMs);
    const { server } = this;
    const { role } = server;
    if (role.name !== 'leader') return 'not the leader';
    const refusal = changeRejection(server, role);
    if (refusal !== undefined) return refusal;
    const configuration = changeConfiguration(server.configuration, changes);
    wakeLeader(server, role);
    return appendConfiguration(server, role, configuration, introduced);
  }

  /** Call before forwarding a command to the leader. A quiesced follower wakes and expects heartbeats again. */
  expectLeader(nowMs: number): void {
    this.observe(nowMs);
    expectLeader(this.server);
  }

  /** Whether the leader has been silent for so long that commands sent to it may be lost. */
  isLeaderOverdue(nowMs: number): boolean {
    return isLeaderOverdue(this.server, nowMs);
  }

  /** Requests a read index, which later appears in the output's `reads`. Returns false if no leader is known. */
  readIndex(requestId: number, nowMs: number): boolean {
    this.observe(nowMs);
    const { server } = this;
    expectCommits(server);
    if (server.role.name === 'follower') wakeFollower(server, server.role);
    if (server.role.name === 'leader') addRead(server, server.role, server.self, requestId);
    else if (server.leader !== undefined)
      server.send(server.leader, { type: 'read-index-request', term: server.term, requestId });
    else return false;
    return true;
  }

  /** Returns the next write for storage, or undefined if there is none or one is in progress. */
  takePersistStep(): PersistStep | undefined {
    return this.server.durability.takeStep(this.server.log.lastIndex, this.server.currentHardState);
  }

  /** Reports that `step` is durable. */
  persisted(step: PersistStep, nowMs: number): void {
    this.observe(nowMs);
    const { server } = this;
    server.durability.stepCompleted(step);
    // Drop held messages from an earlier term, because the entries that they refer to may have been truncated.
    for (const held of server.durability.release())
      if (held.message.term >= server.term) server.output.messages.push(held);
    if (step.hardState !== undefined && server.durability.hardStateIsDurable) hardStatePersisted(server);
    if (server.role.name === 'leader') advanceCommit(server, server.role);
    acknowledgeDurable(server);
  }

  /** Reports that the link to a peer has opened or was lost. */
  linkChanged(peer: ActorId, state: LinkChange, nowMs: number): void {
    this.observe(nowMs);
    linkChanged(this.server, peer, state);
  }

  /** Reports that a peer's node has been silent in all Raft groups for an election timeout, or is back. */
  peerPresence(peer: ActorId, state: 'present' | 'silent', nowMs: number): void {
    this.observe(nowMs);
    peerPresenceChanged(this.server, peer, state);
  }

  /** Reports this server's disk pressure. A leader that runs low on space immediately looks for a successor. */
  diskPressureChanged(level: DiskPressure, nowMs: number): void {
    this.observe(nowMs);
    const { server, leading } = this;
    if (level !== server.diskPressure && level !== 'ok' && leading !== undefined) wakeLeader(server, leading);
    server.diskPressure = level;
    if (level !== 'full') server.hasRejectedEvents = false;
  }

  get isFitToLead(): boolean {
    return this.server.isFitToLead;
  }

  /** While set, this server leads only if no other is fit to. Wakes the leader, which must learn of it. */
  avoidLeading(avoids: boolean, nowMs: number): void {
    this.observe(nowMs);
    const { server, leading } = this;
    server.avoidsLeading = avoids;
    if (leading === undefined) expectLeader(server);
    else wakeLeader(server, leading);
  }

  /** Whether this follower's log cannot grow until its disk has space, while the others may continue. */
  get isBlockedByDisk(): boolean {
    return this.server.hasRejectedEvents && this.role !== 'leader';
  }

  get isWithdrawn(): boolean {
    return this.server.isWithdrawn;
  }

  /** See {@link withdrawFor}. */
  withdrawFor(healthyPeers: ReadonlySet<ActorId>, nowMs: number): void {
    this.observe(nowMs);
    withdrawFor(this.server, healthyPeers);
  }

  /** Returns why disk pressure prevents proposing events, or undefined if it does not. A rejection wakes the leader. */
  eventRejection(need: SpaceNeed = 'events'): EventRejection | undefined {
    return eventRejection(this.server, need);
  }

  diskShortage(need: SpaceNeed): ReturnType<typeof diskShortage> {
    return diskShortage(this.server, need);
  }

  /** Returns where the next append to a follower starts, or undefined if none may be sent now. */
  planAppend(to: ActorId): AppendPlan | undefined {
    return this.server.role.name === 'leader' ? planAppend(this.server, this.server.role, to) : undefined;
  }

  /** Builds a message from a plan and the entries after its `previousIndex`. Returns undefined if the plan is stale. */
  fillAppend(plan: AppendPlan, entries: readonly EntryInfo[], nowMs: number): Append | undefined {
    this.observe(nowMs);
    return this.server.role.name === 'leader' ? fillAppend(this.server, this.server.role, plan, entries) : undefined;
  }

  /**
   * Returns the snapshot that a follower needs and marks it as in flight. Returns undefined if the follower needs no
   * snapshot or is already receiving one.
   */
  takeSnapshotPlan(to: ActorId): SnapshotPlan | undefined {
    const { log, term, nowMs } = this.server;
    const progress = this.leading?.progress.get(to);
    if (progress === undefined || !progress.needsSnapshot(log.beginIndex)) return undefined;
    progress.snapshotStarted(log.beginIndex, nowMs);
    return { to, term, index: log.beginIndex, indexTerm: log.termOrZero(log.beginIndex) };
  }

  /** Whether the snapshot with this index is still in flight to the follower. */
  isReceivingSnapshot(to: ActorId, index: LogIndex): boolean {
    return this.leading?.progress.get(to)?.isReceivingSnapshot(index) === true;
  }

  /** Reports how much of a snapshot has been received, so that the leader continues from that offset. */
  snapshotReceived(from: ActorId, index: LogIndex, receivedBytes: number): void {
    this.server.send(from, { type: 'snapshot-result', term: this.server.term, index, receivedBytes });
  }

  /**
   * Replaces the log with a fully received snapshot (see the output's `snapshotChunk`). Must be called before any other
   * input.
   */
  installSnapshot(begin: TermStart, configuration: IndexedConfiguration): void {
    installSnapshot(this.server, begin, configuration);
  }

  /** See `ServerState.isCopying`. */
  set isCopying(isCopying: boolean) {
    this.server.isCopying = isCopying;
  }

  /** See {@link appendCommitted}. */
  appendCommitted(entries: CommittedEntries, nowMs: number): void {
    this.observe(nowMs);
    appendCommitted(this.server, entries);
  }

  /** Compacts the log up to `index`, which must be committed, durable and covered by a checkpoint. */
  compactThrough(index: LogIndex): void {
    const { commitIndex, durability, log, configurations } = this.server;
    assert(
      index <= commitIndex && index <= durability.durableIndex,
      `cannot compact entry ${index} before it is committed and durable`,
    );
    log.compactThrough(index);
    configurations.compactThrough(index);
  }

  /** Reports that an append or snapshot chunk could not be sent. */
  appendDropped(to: ActorId): void {
    this.leading?.progress.get(to)?.restart();
  }

  /**
   * Probes a follower with the last entry, after it has acknowledged an index beyond it. If it has committed entries
   * that a majority lost, earlier entries may all match, and it would never detect the divergence.
   */
  probeAtLogEnd(to: ActorId): void {
    this.leading?.progress.get(to)?.probeFrom(this.server.log.lastIndex);
  }

  /** Whether any follower waits for a commit index that it has not been sent. */
  get owesCommitNotices(): boolean {
    const { server, leading } = this;
    if (leading === undefined) return false;
    for (const progress of leading.progress.values()) if (needsCommitNotice(server, leading, progress)) return true;
    return false;
  }

  /** Reports that something on this node waits for new commits. Returns whether that may have produced output. */
  expectCommits(nowMs: number): boolean {
    this.observe(nowMs);
    return expectCommits(this.server);
  }

  /** Sends the commit index to followers that have not received it with an append. */
  sendCommitNotices(): void {
    if (this.server.role.name === 'leader') sendCommitNotices(this.server, this.server.role);
  }

  /** Commits an entry that the leader reported as committed, if it is in this log. Log matching makes this safe. */
  learnCommitted(index: LogIndex, entryTerm: Term): void {
    if (this.server.log.matches(index, entryTerm))
      this.server.commitIndex = logIndex(Math.max(this.server.commitIndex, index));
  }

  /** Starts a leadership transfer. Returns false if this server is not the leader or there is no successor. */
  transferLeadership(to: ActorId | undefined, nowMs: number): boolean {
    this.observe(nowMs);
    const { role } = this.server;
    if (role.name !== 'leader') return false;
    wakeLeader(this.server, role);
    return startTransfer(this.server, role, to);
  }

  get hasOutput(): boolean {
    return !this.server.output.isEmpty;
  }

  takeOutput(): RaftOutput {
    const { output } = this.server;
    this.server.output = new RaftOutput();
    return output;
  }

  /** Whether this server may campaign and can reach a quorum, according to the driver. */
  private get mayWin(): boolean {
    const { mayCampaign, configuration, self, openLinks, silentPeers } = this.server;
    const hears = (actor: ActorId): boolean => actor === self || (openLinks.has(actor) && !silentPeers.has(actor));
    return mayCampaign && isQuorum(configuration, hears);
  }

  private get leading(): LeaderRole | undefined {
    return this.server.role.name === 'leader' ? this.server.role : undefined;
  }

  private observe(nowMs: number): void {
    assert(nowMs >= this.server.nowMs, 'the monotonic clock went backwards');
    this.server.nowMs = nowMs;
  }
}
