import {
  type ActorId,
  type Counter,
  type GroupId,
  type LogIndex,
  logIndex,
  type Term,
  type TimeBound,
} from '../base/index.js';
import type { Command, Proposed, StateMachine } from '../machine/index.js';
import type { DiskPressure, Message, RaftCore, Role } from '../raft/index.js';
import type { Checkpoint, LogRecord, LogTail, Membership } from '../wire/index.js';
import { type GroupOptions, type GroupParts, partsOf } from './group-parts.js';
import type { AppliedState } from './log/applied-state.js';
import { LogCutter } from './log/log-cutter.js';
import { Replicator } from './log/replicator.js';
import { Snapshots } from './log/snapshots.js';
import { Members } from './members.js';
import type { Divergence, LinkState } from './ports.js';
import { AdmissionQueue } from './requests/admission-queue.js';
import { noLeader, nothingProposed, notLeader } from './requests/proposals.js';
import { Proposer } from './requests/proposer.js';
import type { Deadline } from './time/deadlines.js';
import type { GroupTime } from './time/group-time.js';

/** What runs on a group may want to know when to look again. Called often, within turns: it must be quick. */
export interface GroupListener {
  /** A turn ends: anything may have changed. */
  turned?(): void;
  /** The clocks of the nodes were compared, and this one leads. */
  clocksCompared?(): void;
  /** This node takes part no more. */
  stopped?(): void;
}

/**
 * This node's part in one Raft group: feeds consensus with what happens, and carries out what it decides — write,
 * send, commit, apply to the state machine that runs on the group. Everything here happens in the turns of one inbox,
 * so that no two decisions interleave; only the disk is waited for.
 */
export class Group<C extends Command, M extends StateMachine> {
  readonly id: GroupId;
  readonly self: ActorId;
  /** The members, and changes of what is known of them. */
  readonly members: Members;
  /** The time, as a majority's clocks say it. */
  readonly time: GroupTime;
  /** What the records that are committed and durable here have led to. */
  readonly state: AppliedState<M>;
  private readonly parts: GroupParts<C, M>;
  private readonly proposer: Proposer<C, M>;
  private readonly snapshots: Snapshots;
  private readonly cutter: LogCutter;
  private readonly replicator: Replicator;
  private readonly deadline: Deadline;
  private readonly listeners: GroupListener[] = [];
  private readonly unreachable = new Set<ActorId>();
  /** The records of the append that is being taken in. */
  private received: readonly LogRecord[] = [];
  private seenRole: { readonly role: Role['name']; readonly term: Term; readonly leader: ActorId | undefined };
  private stopped = false;
  private diverged: Divergence | undefined;

  constructor(options: GroupOptions<C, M>) {
    const parts = partsOf(options);
    const { self, group, time, state, core, inbox, clock, campaigns } = parts;
    this.id = group;
    this.self = self;
    this.parts = parts;
    this.time = time;
    this.state = state;
    this.members = new Members(parts);
    this.proposer = new Proposer(parts, new AdmissionQueue(parts));
    this.snapshots = new Snapshots(parts);
    this.cutter = new LogCutter(parts);
    this.replicator = new Replicator(parts, this.snapshots);
    const tick = (): boolean => inbox.post(() => core.tick(clock.nowMs(), parts.deadlines.awakeGroups));
    const onDue = (): void => campaigns.tick(group, core.isCampaignDue(clock.nowMs()), tick);
    this.deadline = parts.deadlines.add(onDue, { isOfGroup: true });
    this.seenRole = { role: core.role, term: core.term, leader: core.leader };
    inbox.open({
      turn: () => this.turn(),
      failed: (error) => {
        this.stop();
        parts.onFatal(error);
      },
    });
  }

  start(): void {
    this.parts.inbox.post();
  }

  /** Before {@link start}. */
  listen(listener: GroupListener): void {
    this.listeners.push(listener);
  }

  get incarnation(): string {
    return this.parts.stored.recovered.incarnation;
  }

  /** Set if the replica has stopped to protect committed records that its leader lacks. */
  get divergence(): Divergence | undefined {
    return this.diverged;
  }

  get role(): Role['name'] {
    return this.core.role;
  }

  get term(): Term {
    return this.core.term;
  }

  get leader(): ActorId | undefined {
    return this.core.leader;
  }

  /**
   * This node leads, or knows who does and has a way there, and has heard of a commit of this term. A leader tells of
   * commits only those that it hears: one that hears it and is not heard would miss them all.
   */
  get isInTouch(): boolean {
    const { leader, core } = this;
    if (leader === undefined || this.unreachable.has(leader)) return false;
    return core.termAt(core.commitIndex) === core.term;
  }

  /** This node leads, and knows all that was committed before it did. */
  get leadsWithCertainty(): boolean {
    const { role, commitIndex, noopIndex } = this.core;
    return role === 'leader' && commitIndex >= (noopIndex ?? Number.POSITIVE_INFINITY);
  }

  /** What stands before the first record. */
  get begin(): LogTail {
    return this.parts.log.begin;
  }

  get commitIndex(): LogIndex {
    return this.core.commitIndex;
  }

  get tail(): LogTail {
    return this.parts.log.tail;
  }

  get storedBytes(): number {
    return this.parts.stored.storedBytes;
  }

  get isQuiesced(): boolean {
    return this.core.isQuiesced;
  }

  /** While heartbeats are sparse or none: the nodes that this one must hear, and be heard by. */
  get watchedPeers(): ActorId[] {
    return this.core.watchedPeers;
  }

  /** The latest in this node's log, committed or not. */
  get membership(): Membership {
    return this.members.latest;
  }

  /** What the leader knows each other member to hold durably; undefined on the others. */
  matchIndexes(): Map<ActorId, LogIndex> | undefined {
    return this.core.matchIndexes();
  }

  // Proposing

  /**
   * Proposes a command from any node: it is passed on, once, to the leader. Resolves when it is committed and known to
   * be so here. Rejects with NO_LEADER, NOT_LEADER, SHUTTING_DOWN or TOO_MANY_REQUESTS where it was certainly not
   * proposed, with OUTCOME_UNKNOWN where that can't be said, and as the state machine refuses it.
   */
  submit(command: C): Promise<Proposed> {
    if (this.stopped) return Promise.reject(nothingProposed());
    return this.proposer.takesOwn ? this.proposer.propose(command) : this.forward(command);
  }

  /** Another node has said that this is committed; resolves when it is known here, and rejects with OUTCOME_UNKNOWN. */
  async hearCommitted({ index, term }: Pick<Proposed, 'index' | 'term'>): Promise<void> {
    const { core, inbox, committed } = this.parts;
    // The leader's answer is news of the commit, sooner than any other.
    inbox.post(() => core.learnCommitted(index, term));
    await committed.reachedByProposal(index);
  }

  private async forward(command: C): Promise<Proposed> {
    const { core, clock, inbox, toLeader } = this.parts;
    const { leader } = core;
    if (toLeader === undefined) throw notLeader();
    if (leader === undefined) throw noLeader();
    if (core.isLeaderOverdue(clock.nowMs())) return await this.proposer.awaitLeader(command);
    if (core.isQuiesced) inbox.post(() => core.expectLeader(clock.nowMs()));
    const proposed = await toLeader.forward(leader, this.id, command);
    await this.hearCommitted(proposed);
    return proposed;
  }

  /** As {@link submit}, on the leader only: the command is not passed on. */
  propose(command: C): Promise<Proposed> {
    return this.proposer.propose(command);
  }

  /** As {@link propose}; resolves when the command has taken effect here. */
  async execute(command: C): Promise<Proposed> {
    const proposed = await this.propose(command);
    await this.state.reachedByProposal(proposed.index);
    return proposed;
  }

  // Reading

  /** An index up to which a read sees everything acknowledged before this call; it has taken effect here. */
  async confirmReadIndex(): Promise<LogIndex> {
    const index = await this.parts.readIndexes.confirm();
    await this.parts.committed.reached(index);
    await this.state.reached(index);
    if (!this.members.isAdmitted) throw noLeader();
    return index;
  }

  /** Committed records from `from` on: what fits into `maxBytes`, at least one. POSITION_REMOVED: it was given up. */
  read(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | Promise<LogRecord[]> {
    return this.parts.log.read(from, logIndex(Math.min(to, this.core.commitIndex)), maxBytes);
  }

  /** Resolves when `index` is committed here; rejects with CANCELLED on `signal`, and with SHUTTING_DOWN. */
  waitCommitted(index: LogIndex, signal?: AbortSignal): Promise<void> {
    return this.parts.committed.reached(index, signal);
  }

  /** Index of the record that holds the event with this counter, committed or not; undefined where there is none. */
  indexOfCounter(counter: Counter): Promise<LogIndex | undefined> {
    return this.parts.log.indexOfCounter(counter);
  }

  /** That record itself, if it is in memory. */
  cachedRecordOf(counter: Counter): LogRecord | undefined {
    return this.parts.log.cachedRecordOf(counter);
  }

  /** Index of the first record at or behind a time, committed or not; undefined where there is none. */
  indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined> {
    return this.parts.log.indexOfTime(isLate);
  }

  /** Resolves at the next change of role, term, leader or members, on a stop, and when `signal` is aborted. */
  roleChanged(signal?: AbortSignal): Promise<void> {
    return this.parts.roles.changed(signal);
  }

  // What comes in

  /** Throws INVALID_ARGUMENT, and changes nothing, where no member can have sent it. */
  onMessage(from: ActorId, message: Message, records: readonly LogRecord[]): void {
    const { core, clock, inbox, ids } = this.parts;
    if (!ids.accepts(from, message)) return;
    core.requirePlausible(from, message);
    inbox.post(() => {
      if (this.stopsIfDiverged(from, message)) return;
      this.received = records;
      if (message.type === 'append') this.members.heardOfCommit(message.commitIndex);
      core.step(from, message, clock.nowMs());
    });
  }

  /** Following such a leader would overwrite committed records, and acknowledging would vouch for its history. */
  private stopsIfDiverged(leader: ActorId, message: Message): boolean {
    const { core, observer } = this.parts;
    const index = core.contradictedIndex(message);
    if (index === undefined || observer.diverged === undefined) return false;
    this.diverged = { leader, index, commitIndex: core.commitIndex };
    this.stop();
    observer.diverged(this.diverged);
    return true;
  }

  /** Starts the log at a checkpoint, if the log is still empty. All members must use the same checkpoint. */
  seed(checkpoint: Checkpoint): void {
    this.parts.inbox.post(() => this.snapshots.seed(checkpoint));
  }

  onLink(peer: ActorId, state: LinkState): void {
    const { core, clock, inbox } = this.parts;
    if (state === 'open') this.unreachable.delete(peer);
    else this.unreachable.add(peer);
    inbox.post(() => core.linkChanged(peer, state, clock.nowMs()));
  }

  /** Nothing was heard of a node for an election time-out, or something was again. */
  onPresence(peer: ActorId, state: 'present' | 'silent'): void {
    const { core, clock, inbox } = this.parts;
    inbox.post(() => core.peerPresence(peer, state, clock.nowMs()));
  }

  /** How much the disk of this node takes from now on. */
  onDiskPressure(level: DiskPressure): void {
    const { core, clock, inbox } = this.parts;
    inbox.post(() => core.diskPressureChanged(level, clock.nowMs()));
  }

  /** Clocks were compared: a leader that waited for that may stamp. */
  onClocks(): void {
    if (this.core.role !== 'leader') return;
    this.parts.inbox.post(() => {
      for (const listener of this.listeners) listener.clocksCompared?.();
    });
  }

  // Stopping

  /** Hands leadership over, to the member that can take it best or to `to`; resolves with whether that was in time. */
  async handOver(timeoutMs: number, to?: ActorId): Promise<boolean> {
    const { core, clock, inbox } = this.parts;
    if (this.stopped || !core.transferLeadership(to, clock.nowMs())) return false;
    const over = this.parts.roles.changed();
    inbox.post();
    const timer = clock.after(timeoutMs, () => this.parts.roles.wake());
    await over;
    timer.cancel();
    return core.role !== 'leader';
  }

  /** Before the last {@link handOver}, if any: what waits for a successor that does not come is refused. */
  leave(): void {
    this.proposer.leave();
  }

  /** Takes part no more. What waits is told so; what was proposed has an unknown outcome. */
  stop(): void {
    if (this.stopped) return;
    this.stopped = true;
    this.parts.inbox.close();
    this.deadline.cancel();
    this.parts.campaigns.end(this.id);
    this.replicator.stop();
    this.proposer.stop();
    this.cutter.stop();
    this.parts.readIndexes.stop();
    this.parts.committed.stop();
    this.parts.roles.wake();
    this.state.stop();
    for (const listener of this.listeners) listener.stopped?.();
  }

  /** Stops, and gives up the tail of the log: its records are about to go from the disk. */
  close(): void {
    this.stop();
    this.parts.log.close();
  }

  // The turn

  private get core(): RaftCore {
    return this.parts.core;
  }

  /** Carries out everything that an input has led to. */
  private turn(): void {
    this.carryOut();
    this.proposer.flush();
    this.replicator.sendAll();
    this.carryOut();
    this.replicator.persist();
    this.noticeCommit();
    this.noticeRole();
    if (!this.core.isCampaigning) this.parts.campaigns.end(this.id);
    for (const { command, resolve, reject } of this.proposer.passOn()) this.forward(command).then(resolve, reject);
    this.cutter.cut();
    this.members.notice();
    this.replicator.planCommitNotices();
    for (const listener of this.listeners) listener.turned?.();
    this.deadline.set(this.core.nextDeadlineMs);
  }

  private carryOut(): void {
    const { core, transport, observer } = this.parts;
    const output = core.takeOutput();
    this.snapshots.carryOut(output);
    if (output.acceptedFrom !== undefined) this.replicator.accept(this.received, output.acceptedFrom);
    this.received = [];
    for (const entry of output.ownEntries) this.replicator.sealOwn(entry);
    for (const { to, message } of output.messages) transport.send(to, this.id, message, []);
    for (let campaign = 0; campaign < output.campaigns; campaign++) observer.campaigned();
    for (const { requestId, index } of output.reads) this.parts.readIndexes.settled(requestId, index);
  }

  private noticeCommit(): void {
    const { core, log, stored } = this.parts;
    const { commitIndex, durableIndex } = core;
    // Above what is durable the storage may still hold another history, which it is about to truncate.
    const settledIndex = logIndex(Math.min(commitIndex, durableIndex));
    stored.noteCommitted(settledIndex);
    this.state.advance(settledIndex);
    this.proposer.applied(this.state.appliedIndex);
    log.evict(settledIndex);
    if (commitIndex === this.parts.committed.index) return;
    this.proposer.committed(commitIndex);
    this.parts.committed.advance(commitIndex);
  }

  private noticeRole(): void {
    const { role, term, leader } = this.core;
    const seen = this.seenRole;
    if (role === seen.role && term === seen.term && leader === seen.leader) return;
    this.seenRole = { role, term, leader };
    const isOver = seen.role === 'leader' && (role !== 'leader' || term !== seen.term);
    this.proposer.roleChanged(isOver ? seen.term : undefined);
    if (leader !== undefined) this.parts.readIndexes.leaderChanged();
    this.parts.roles.wake();
    this.parts.observer.roleChanged(role, term, leader);
  }
}
