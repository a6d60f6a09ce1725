import { type ActorId, assert, type LogIndex, logIndex, type Seat, type Term } from '../base/index.js';
import {
  type Configuration,
  changeConfiguration,
  type IndexedConfiguration,
  type IndexedHistory,
  isOnlyVoter,
  type MemberChange,
} from './configuration.js';
import { type EventRefusal, refusalOfEvents } from './disk-pressure.js';
import { contradictedIndex } from './divergence.js';
import type { PersistStep } from './durability.js';
import { hardStatePersisted, startPreVote } from './election.js';
import { acknowledgeDurable, installSnapshot, isLeaderOverdue } from './follower.js';
import {
  type AppendPlan,
  addRead,
  advanceCommit,
  appendConfiguration,
  type ChangeRefusal,
  fillAppend,
  matchIndexOf,
  planAppend,
  refusalOfChange,
  type SnapshotPlan,
  sendCommitNotices,
  tickLeader,
} from './leader.js';
import type { TermStart } from './log-shape.js';
import type { Append, DiskPressure, EntryInfo, Message } from './messages.js';
import type { Progress } from './progress.js';
import { expectLeader, isQuiesced, peerPresenceChanged, wakeFollower, wakeLeader, watchedPeers } from './quiescence.js';
import { isQuorum } from './quorum.js';
import { type CoreOptions, type LeaderRole, Output, type Role, ServerState } from './server-state.js';
import { type LinkChange, linkChanged, requirePlausible, step } from './step.js';
import { startTransfer } from './transfer.js';

/**
 * Raft for one group, as a state machine without clock, entropy, disk or
 * network: it is given what happens and hands out what to do (Ongaro,
 * "Consensus: Bridging Theory and Practice", 2014).
 *
 * Inputs: {@link step} a message, {@link tick} the passing of time,
 * {@link propose} an entry, {@link persisted} a finished write, {@link linkChanged}, {@link peerPresence}.
 * Outputs: {@link takeOutput}, {@link takePersistStep}, {@link planAppend}.
 * The driver passes its monotonic clock along as `nowMs`.
 */
export class RaftCore {
  private readonly server: ServerState;
  readonly requirePlausible = (from: ActorId, message: Message): void => requirePlausible(this.server, from, message);

  constructor(options: CoreOptions) {
    this.server = new ServerState(options);
    const { settings, begin, commitIndex, lastIndex } = options;
    assert(commitIndex >= begin.index && commitIndex <= lastIndex, `commit index ${commitIndex} outside the log`);
    // No leader is known yet. A running leader is heard long before this, and pre-vote keeps an early campaign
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

  /** The leader of this term, where it is known. */
  get leader(): ActorId | undefined {
    return this.server.leader;
  }

  get commitIndex(): LogIndex {
    return this.server.commitIndex;
  }

  /** The log holds the entries after this one. */
  get beginIndex(): LogIndex {
    return this.server.log.beginIndex;
  }

  get lastIndex(): LogIndex {
    return this.server.log.lastIndex;
  }

  get durableIndex(): LogIndex {
    return this.server.durability.durableIndex;
  }

  /** The latest in the log, committed or not. */
  get configuration(): Configuration {
    return this.server.configuration;
  }

  /** Those that the log still tells of. */
  get configurations(): Pick<IndexedHistory<IndexedConfiguration>, 'all' | 'asOf' | 'latest'> {
    return this.server.configurations;
  }

  termAt(index: LogIndex): Term | undefined {
    return this.server.log.termAt(index);
  }

  /** A leader's first entry in its term: only when this is committed does it know what is. Others have none. */
  get noopIndex(): LogIndex | undefined {
    return this.leading?.noopIndex;
  }

  /** Whether the configurations mean another server by this one's name; see `ServerState.mayCampaign`. */
  set hasStaleIdentity(hasStaleIdentity: boolean) {
    this.server.hasStaleIdentity = hasStaleIdentity;
  }

  get mayCampaign(): boolean {
    return this.server.mayCampaign;
  }

  /** What the leader knows each other member to hold; undefined where this server does not lead. */
  matchIndexes(): Map<ActorId, LogIndex> | undefined {
    const { leading } = this;
    if (leading === undefined) return undefined;
    return new Map([...leading.progress.keys()].map((actor) => [actor, matchIndexOf(this.server, leading, actor)]));
  }

  /** The servers that get the log from this one now; none where it does not lead. */
  get followers(): ActorId[] {
    return [...(this.leading?.progress.keys() ?? [])];
  }

  get diskPressure(): DiskPressure {
    return this.server.diskPressure;
  }

  /** What this server knows of a follower; undefined where it does not lead one of that id. */
  progressOf(
    actor: ActorId,
  ): Readonly<Pick<Progress, 'matchIndex' | 'confirmedRound' | 'diskPressure' | 'lastHeardMs'>> | undefined {
    return this.leading?.progress.get(actor);
  }

  /** When {@link tick} has something to do next, unless other input comes before. */
  get nextDeadlineMs(): number {
    const { role } = this.server;
    if (this.isQuiesced) return Number.POSITIVE_INFINITY;
    if (role.name === 'leader')
      return Math.min(role.heartbeatDueMs, role.transfer?.untilMs ?? Number.POSITIVE_INFINITY);
    return this.server.mayCampaign ? this.server.campaignDueMs : Number.POSITIVE_INFINITY;
  }

  /** Nothing happens in the group: this server sends no heartbeats, and awaits none. */
  get isQuiesced(): boolean {
    return isQuiesced(this.server);
  }

  /** The peers whose nodes this server's node must hear, and be heard by, between rare heartbeats. */
  get watchedPeers(): ActorId[] {
    return watchedPeers(this.server);
  }

  /** The next {@link tick} begins a campaign that may be won. */
  isCampaignDue(nowMs: number): boolean {
    const { role, campaignDueMs } = this.server;
    return role.name !== 'leader' && !this.isQuiesced && nowMs >= campaignDueMs && this.mayWin;
  }

  /** This server stands for election and may win, or has won and not committed anything yet. */
  get isCampaigning(): boolean {
    const { role, commitIndex } = this.server;
    if (role.name === 'leader') return commitIndex < role.noopIndex;
    return role.name !== 'follower' && this.mayWin;
  }

  /** Lets time pass: heartbeats, elections, time-outs. Many `awakeGroups` on the node make heartbeats sparse. */
  tick(nowMs: number, awakeGroups = 0): void {
    this.observe(nowMs);
    this.server.awakeGroups = awakeGroups;
    const { role } = this.server;
    if (this.isQuiesced) return;
    if (role.name === 'leader') tickLeader(this.server, role);
    else if (this.server.mayCampaign && nowMs >= this.server.campaignDueMs) startPreVote(this.server);
  }

  /** See {@link contradictedIndex}. Stepping such a message in fails an assertion. */
  contradictedIndex(message: Message): LogIndex | undefined {
    return contradictedIndex(this.server, message);
  }

  /** Takes in a message of another member; {@link requirePlausible} has let it through before. */
  step(from: ActorId, message: Message, nowMs: number): void {
    this.observe(nowMs);
    step(this.server, from, message);
  }

  /** While this is so, nothing is proposed. */
  get isHandingOver(): boolean {
    return this.leading?.transfer !== undefined;
  }

  /**
   * Appends an entry to the leader's log. Undefined where this server does not lead, or is handing leadership over:
   * then nothing was proposed.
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
   * Begins to change the members: the first configuration of the change is appended (see the output's `ownEntries`);
   * what follows from it the leader does by itself. `introduced`: the seats of actors that were no members before.
   * Throws INVALID_ARGUMENT where the change makes no sense.
   */
  changeMembers(
    changes: readonly MemberChange[],
    nowMs: number,
    introduced: readonly Seat[] = [],
  ): LogIndex | 'not the leader' | ChangeRefusal {
    this.observe(nowMs);
    const { server } = this;
    const { role } = server;
    if (role.name !== 'leader') return 'not the leader';
    const refusal = refusalOfChange(server, role);
    if (refusal !== undefined) return refusal;
    const configuration = changeConfiguration(server.configuration, changes);
    wakeLeader(server, role);
    return appendConfiguration(server, role, configuration, introduced);
  }

  /** The leader is about to be sent a command: a follower that has quiesced counts on hearing it again. */
  expectLeader(nowMs: number): void {
    this.observe(nowMs);
    expectLeader(this.server);
  }

  /** The leader should have been heard by now. It may be gone, and with it what is sent there. */
  isLeaderOverdue(nowMs: number): boolean {
    return isLeaderOverdue(this.server, nowMs);
  }

  /** Asks for an index that is safe to read at, for the output's `reads`. False where no leader is known. */
  readIndex(requestId: number, nowMs: number): boolean {
    this.observe(nowMs);
    const { server } = this;
    if (server.role.name === 'follower') wakeFollower(server, server.role);
    if (server.role.name === 'leader') addRead(server, server.role, server.self, requestId);
    else if (server.leader !== undefined)
      server.send(server.leader, { type: 'read-index-request', term: server.term, requestId });
    else return false;
    return true;
  }

  /** The next write for the storage; none while one is under way. */
  takePersistStep(): PersistStep | undefined {
    return this.server.durability.takeStep(this.server.log.lastIndex, this.server.currentHardState);
  }

  /** The step is on disk. */
  persisted(step: PersistStep, nowMs: number): void {
    this.observe(nowMs);
    const { server } = this;
    server.durability.stepCompleted(step);
    // What was promised in a term that has passed since is kept back: its entries may have been cut off.
    const free = server.durability.release().filter(({ message }) => message.term >= server.term);
    server.output.messages.push(...free);
    if (step.hardState !== undefined && server.durability.hardStateIsDurable) hardStatePersisted(server);
    if (server.role.name === 'leader') advanceCommit(server, server.role);
    acknowledgeDurable(server);
  }

  /** The link to a peer opened or was lost. */
  linkChanged(peer: ActorId, state: LinkChange, nowMs: number): void {
    this.observe(nowMs);
    linkChanged(this.server, peer, state);
  }

  /** Nothing was heard of the peer's node for an election time-out, whatever the group; or something was again. */
  peerPresence(peer: ActorId, state: 'present' | 'silent', nowMs: number): void {
    this.observe(nowMs);
    peerPresenceChanged(this.server, peer, state);
  }

  /** How much this server's disk takes from now on. A leader whose disk runs low looks for a successor at once. */
  diskPressureChanged(level: DiskPressure, nowMs: number): void {
    this.observe(nowMs);
    const { server, leading } = this;
    if (level !== server.diskPressure && level !== 'ok' && leading !== undefined) wakeLeader(server, leading);
    server.diskPressure = level;
  }

  /** Why events may not be proposed, as far as disks go; undefined where they may. Wakes a leader that refuses. */
  refusalOfEvents(): EventRefusal | undefined {
    return refusalOfEvents(this.server);
  }

  /** The followers to which something may be sent now, with where to begin. */
  planAppend(to: ActorId): AppendPlan | undefined {
    return this.server.role.name === 'leader' ? planAppend(this.server, this.server.role, to) : undefined;
  }

  /** Turns a plan and the entries after its `previousIndex` into a message; undefined where it is out of date. */
  fillAppend(plan: AppendPlan, entries: readonly EntryInfo[], nowMs: number): Append | undefined {
    this.observe(nowMs);
    return this.server.role.name === 'leader' ? fillAppend(this.server, this.server.role, plan, entries) : undefined;
  }

  /** The snapshot that a follower needs, if it needs one and none is under way. From here on it is. */
  takeSnapshotPlan(to: ActorId): SnapshotPlan | undefined {
    const { log, term, nowMs } = this.server;
    const progress = this.leading?.progress.get(to);
    if (progress === undefined || !progress.needsSnapshot(log.beginIndex)) return undefined;
    progress.snapshotBegun(log.beginIndex, nowMs);
    return { to, term, index: log.beginIndex, indexTerm: log.termOrZero(log.beginIndex) };
  }

  /** Whether this follower still waits for the snapshot that ends with this entry. */
  isTakingSnapshot(to: ActorId, index: LogIndex): boolean {
    return this.leading?.progress.get(to)?.isTakingSnapshot(index) === true;
  }

  /** So much is here now of the snapshot whose piece was taken in: the leader goes on from there. */
  snapshotReceived(from: ActorId, index: LogIndex, receivedBytes: number): void {
    this.server.send(from, { type: 'snapshot-result', term: this.server.term, index, receivedBytes });
  }

  /**
   * All pieces of a snapshot have come (see the output's `snapshotChunk`): the log gives way to it. Call before any
   * other input.
   */
  installSnapshot(begin: TermStart, inForce: IndexedConfiguration): void {
    installSnapshot(this.server, begin, inForce);
  }

  /** The log begins after `index` from now on: it is committed, and the storage can tell what stands before it. */
  cutThrough(index: LogIndex): void {
    const { commitIndex, durability, log, configurations } = this.server;
    assert(
      index <= commitIndex && index <= durability.durableIndex,
      `cannot compact entry ${index} before it is committed and durable`,
    );
    log.cutThrough(index);
    configurations.cutThrough(index);
  }

  /** An append or a piece of a snapshot that was to be sent was dropped. */
  appendDropped(to: ActorId): void {
    this.leading?.progress.get(to)?.restart();
  }

  /** Whether some follower holds a committed entry and has not been told that it is. */
  get owesCommitNotices(): boolean {
    for (const { linkOpen, matchIndex, commitIndexSent } of this.leading?.progress.values() ?? [])
      if (linkOpen && Math.min(matchIndex, this.server.commitIndex) > commitIndexSent) return true;
    return false;
  }

  /** Tells the followers of commits that no append has told them of. */
  sendCommitNotices(): void {
    if (this.server.role.name === 'leader') sendCommitNotices(this.server, this.server.role);
  }

  /** The leader says that this entry is committed: if it is in this log, it is committed here (log matching). */
  learnCommitted(index: LogIndex, entryTerm: Term): void {
    if (this.server.log.matches(index, entryTerm))
      this.server.commitIndex = logIndex(Math.max(this.server.commitIndex, index));
  }

  /** Hands leadership over. False where this server does not lead or there is no one to take it. */
  transferLeadership(to: ActorId | undefined, nowMs: number): boolean {
    this.observe(nowMs);
    const { role } = this.server;
    if (role.name !== 'leader') return false;
    wakeLeader(this.server, role);
    return startTransfer(this.server, role, to);
  }

  takeOutput(): Output {
    const { output } = this.server;
    this.server.output = new Output();
    return output;
  }

  /** A quorum can hear this server, as far as the driver has told. */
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
