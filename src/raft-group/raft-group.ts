import {
  type ActorId,
  type Counter,
  type GroupId,
  LIMITS,
  type LogIndex,
  logIndex,
  type Term,
  type TimeBound,
} from '../base/index.ts';
import type { Checkpoint, LogRecord, LogTail, Membership } from '../codecs/index.ts';
import type { AppendResult, DiskPressure, Message, RaftCore, Role, SpaceNeed } from '../raft/index.ts';
import { type Command, type Proposed, type StateMachine, traitsOf } from '../state-machines/index.ts';
import { type GroupOptions, type GroupParts, partsOf } from './group-parts.ts';
import type { AppliedState } from './log/applied-state.ts';
import { EarlyBlanks } from './log/early-blanks.ts';
import { LogCompactor } from './log/log-compactor.ts';
import { LogCopier } from './log/log-copier.ts';
import { partsOfRound } from './log/log-parts.ts';
import { Replicator } from './log/replicator.ts';
import { SnapshotTransfers } from './log/snapshot-transfers.ts';
import { Members } from './members.ts';
import type { CurrentRedaction, Divergence, LinkState, LogPart } from './ports.ts';
import { AdmissionQueue } from './requests/admission-queue.ts';
import { noLeader, nothingProposed, notLeader } from './requests/proposals.ts';
import { DISK_SHORTAGES, diskNearlyFull, Proposer } from './requests/proposer.ts';
import type { Deadline } from './time/deadlines.ts';
import type { GroupTime } from './time/group-time.ts';

/** A node needs leaders for group 0 and the stream `default` to become ready, so their campaigns never queue. */
const LAST_URGENT_GROUP = 1;

const NO_RECORDS: readonly LogRecord[] = [];

/** Hooks for code that runs on top of a Raft group. They are called often and within turns, so they must be fast. */
export interface GroupListener {
  /** Called at the end of each turn, when any state may have changed. */
  turned?(): void;
  /**
   * Called after {@link turned} if the commit index, the applied state, the start of the log, the role, the term, the
   * leader or a link has changed, and while a lack of disk space blocks this replica. Most turns change none of these.
   */
  changed?(): void;
  /** Called on the leader after the nodes' clocks were compared. */
  clocksCompared?(): void;
  /**
   * Called before a leadership transfer, which waits for the returned promise. It must resolve soon. `ended` is aborted
   * after the attempt, unless the node is shutting down.
   */
  yielding?(ended: AbortSignal): Promise<unknown> | undefined;
  /** Called when this replica stops. */
  stopped?(): void;
}

/**
 * This node's replica of one Raft group. It feeds events to the consensus core and executes its output: it writes,
 * sends, commits and applies to the state machine. All work runs in the turns of one inbox, so decisions never
 * interleave. Only disk I/O is asynchronous.
 */
export class RaftGroup<C extends Command, M extends StateMachine> {
  readonly id: GroupId;
  readonly self: ActorId;
  /** The membership, and operations to change it. */
  readonly members: Members;
  /** The current time according to a majority of the voters' clocks. */
  readonly time: GroupTime;
  /** The state after applying the records that are committed and locally durable. */
  readonly state: AppliedState<M>;
  /** Returns the erased data that reads must hide. A stream replaces this function before the Raft group starts. */
  redaction: () => CurrentRedaction = () => undefined;
  private readonly parts: GroupParts<C, M>;
  private readonly core: RaftCore;
  private readonly proposer: Proposer<C, M>;
  private readonly snapshots: SnapshotTransfers;
  private readonly compactor: LogCompactor;
  private readonly copier: LogCopier;
  private readonly earlyBlanks: EarlyBlanks;
  private readonly replicator: Replicator;
  private readonly deadline: Deadline;
  private readonly listeners: GroupListener[] = [];
  private readonly unreachable = new Set<ActorId>();
  /** The records of the append message being processed. */
  private received = NO_RECORDS;
  /** A learner's acknowledgements, which wait until the turn has applied what it can. */
  private readonly learnerResults: { readonly to: ActorId; readonly message: AppendResult }[] = [];
  private seenRole: { readonly role: Role['name']; readonly term: Term; readonly leader: ActorId | undefined };
  /** The sum of the indexes that {@link GroupListener.changed} reports. Each of them only grows. */
  private seenProgress = -1;
  /** Whether the next turn must report a change that the indexes and the role do not show. */
  private owesChange = false;
  private stopped = false;
  private diverged: Divergence | undefined;

  constructor(options: GroupOptions<C, M>) {
    const parts = partsOf(options);
    const { self, group, time, state, core, inbox, clock, campaigns } = parts;
    this.id = group;
    this.self = self;
    this.parts = parts;
    this.core = core;
    this.time = time;
    this.state = state;
    this.members = new Members(parts);
    this.proposer = new Proposer(parts, new AdmissionQueue(parts));
    this.snapshots = new SnapshotTransfers(parts);
    this.compactor = new LogCompactor(parts);
    this.copier = new LogCopier(parts);
    this.earlyBlanks = new EarlyBlanks(parts);
    this.replicator = new Replicator(parts, this.snapshots);
    const tick = (): boolean => inbox.post(() => core.tick(clock.nowMs(), parts.deadlines.awakeGroups));
    const onDue = (): void =>
      campaigns.tick(group, group > LAST_URGENT_GROUP && core.isCampaignDue(clock.nowMs()), tick);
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

  /** Must be called before {@link start}. */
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
   * Whether this node is the leader or can reach it, and has seen a commit in the current term. The second check
   * catches one-way links: a leader reports commits only to followers that it hears from. Nor does it send anything
   * new to a follower whose disk is full.
   */
  get hasLeaderContact(): boolean {
    const { leader, core } = this;
    if (leader === undefined || this.unreachable.has(leader) || core.isBlockedByDisk) return false;
    return core.termAt(core.commitIndex) === core.term;
  }

  /** Whether this node is the leader and has applied its no-op, so that its state includes all earlier commits. */
  get isEstablishedLeader(): boolean {
    const { role, noopIndex } = this.core;
    return role === 'leader' && this.state.appliedIndex >= (noopIndex ?? Number.POSITIVE_INFINITY);
  }

  /** The position just before the first retained record. */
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

  /** Whether this replica is copying committed records from a peer, so that its log and state advance in jumps. */
  get isCopyingLog(): boolean {
    return this.copier.isActive;
  }

  get isQuiesced(): boolean {
    return this.core.isQuiesced;
  }

  /** The nodes that this one must exchange node heartbeats with while Raft heartbeats are sparse or stopped. */
  get watchedPeers(): ActorId[] {
    return this.core.watchedPeers;
  }

  /** The latest membership in this node's log, committed or not. */
  get membership(): Membership {
    return this.members.latest;
  }

  /** Returns the match index of each other member, or undefined if this node is not the leader. */
  matchIndexes(): Map<ActorId, LogIndex> | undefined {
    return this.core.matchIndexes();
  }

  // Proposing

  /**
   * Proposes a command from any node, forwarding it to the leader at most once. Resolves when this node knows that it
   * is committed. Rejects with NO_LEADER, NOT_LEADER, SHUTTING_DOWN or TOO_MANY_REQUESTS if it was definitely not
   * proposed, with OUTCOME_UNKNOWN if that is uncertain, or with the state machine's error.
   */
  submit(command: C): Promise<Proposed> {
    if (this.stopped) return Promise.reject(nothingProposed());
    return this.proposer.acceptsLocalCommands ? this.proposer.propose(command) : this.forward(command);
  }

  /** Waits until a commit that another node reported is also known locally. Rejects with OUTCOME_UNKNOWN. */
  async observeCommit({ index, term }: Pick<Proposed, 'index' | 'term'>): Promise<void> {
    const { core, inbox, committed } = this.parts;
    this.expectCommits();
    // The leader's response is the earliest evidence of the commit.
    inbox.post(() => core.learnCommitted(index, term));
    try {
      await committed.reachedByProposal(index);
    } catch (error) {
      if (!core.isBlockedByDisk) throw error;
      // The result is still valid, and this node forwards reads until it has caught up.
      await this.members.observeRelayedWrite(index);
    }
  }

  private async forward(command: C): Promise<Proposed> {
    const { core, clock, inbox, toLeader } = this.parts;
    const { leader } = core;
    if (toLeader === undefined) throw notLeader();
    if (leader === undefined) throw noLeader();
    if (core.isLeaderOverdue(clock.nowMs())) return await this.proposer.awaitLeader(command);
    this.expectCommits();
    if (core.isQuiesced) inbox.post(() => core.expectLeader(clock.nowMs()));
    const proposed = await toLeader.forward(leader, this.id, command);
    await this.observeCommit(proposed);
    return proposed;
  }

  /** Like {@link submit}, but only on the leader. The command is not forwarded. */
  propose(command: C): Promise<Proposed> {
    return this.proposer.propose(command);
  }

  /** Like {@link propose}, but resolves when the command has been applied locally. */
  async execute(command: C): Promise<Proposed> {
    const proposed = await this.propose(command);
    await this.state.reachedByProposal(proposed.index);
    return proposed;
  }

  // Reading

  /** Returns a read index that covers every write acknowledged before this call, once it is applied locally. */
  async confirmReadIndex(electionWaitMs?: number): Promise<LogIndex> {
    const index = await this.parts.readIndexes.confirm(electionWaitMs);
    if (index > this.state.appliedIndex) await this.state.reached(index);
    if (!this.members.isAdmitted) throw noLeader();
    return index;
  }

  /**
   * Reads committed records up to `maxBytes`, at least one. Throws POSITION_REMOVED if `from` was deleted, and
   * NO_LEADER if they were purged for an erasure that is not applied here yet.
   */
  read(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | Promise<LogRecord[]> {
    // Get the redaction before reading, because a purge can finish while unpurged records are being read.
    const redaction = this.redaction();
    if (redaction instanceof Promise) return redaction.then(() => this.read(from, to, maxBytes));
    const { requireNone } = this.earlyBlanks;
    const stored = this.readUnredacted(from, to, maxBytes);
    const records = stored instanceof Promise ? stored.then(requireNone) : requireNone(stored);
    if (redaction === undefined) return records;
    return records instanceof Promise ? records.then((read) => redaction.apply(read)) : redaction.apply(records);
  }

  /** Returns a committed record if it is cached and holds no hidden event. */
  cachedRecordAt(index: LogIndex): LogRecord | undefined {
    const { log, core } = this.parts;
    const redaction = this.redaction();
    if (this.stopped || index <= log.begin.index || index > core.commitIndex) return undefined;
    if (redaction instanceof Promise || (redaction !== undefined && index <= redaction.through)) return undefined;
    const record = log.hot(index, index, 1)?.[0];
    return record === undefined || this.earlyBlanks.areIn(record) ? undefined : record;
  }

  /** Like {@link read}, but the records may still hold erased events. */
  readUnredacted(from: LogIndex, to: LogIndex, maxBytes: number): LogRecord[] | Promise<LogRecord[]> {
    return this.parts.log.read(from, logIndex(Math.min(to, this.core.commitIndex)), maxBytes);
  }

  /** See `GroupsEvents.onCopy`. The records may still hold erased events, like those of an append. */
  serveCopy(after: LogIndex, through: LogIndex): AsyncIterable<LogPart> | undefined {
    const { copies } = this.parts.stored;
    if (copies === undefined || this.stopped || after < this.begin.index) return undefined;
    return partsOfRound(copies, after, logIndex(Math.min(through, this.commitIndex)));
  }

  /** Drops the cached records up to an applied index, after they were purged on disk. */
  evictThrough(index: LogIndex): void {
    this.parts.log.evictThrough(index);
  }

  /** Resolves when `index` is known to be committed. Rejects with CANCELLED on `signal`, or with SHUTTING_DOWN. */
  waitCommitted(index: LogIndex, signal?: AbortSignal): Promise<void> {
    this.expectCommits();
    return this.parts.committed.reached(index, signal);
  }

  /** Throws if this replica has stopped, or its disk is too full to store the next commit. */
  requireFurtherCommits(): void {
    this.parts.committed.requireReachable(logIndex(this.commitIndex + 1));
  }

  /**
   * Call this before waiting for a commit or serving the local state. For the next election timeout, a follower then
   * learns of commits within milliseconds instead of a heartbeat interval.
   */
  expectCommits(): void {
    const { core, clock, inbox } = this.parts;
    if (core.role !== 'leader' && core.expectCommits(clock.nowMs())) inbox.post();
  }

  /** Returns the index of the record that contains this event counter, committed or not, or undefined if none does. */
  indexOfCounter(counter: Counter): Promise<LogIndex | undefined> {
    return this.parts.log.indexOfCounter(counter);
  }

  /** Returns the record that contains this event counter, if it is cached and holds no hidden event. */
  cachedRecordOf(counter: Counter): LogRecord | undefined {
    const redaction = this.redaction();
    if (redaction instanceof Promise) return undefined;
    const record = this.parts.log.cachedRecordOf(counter);
    if (record === undefined || this.earlyBlanks.areIn(record)) return undefined;
    if (redaction === undefined) return record;
    return redaction.counters.overlaps(record.firstCounter, record.firstCounter + record.eventCount - 1)
      ? undefined
      : record;
  }

  /** Returns the index of the first record at or after a time, committed or not, or undefined if there is none. */
  indexOfTime(isLate: TimeBound): Promise<LogIndex | undefined> {
    return this.parts.log.indexOfTime(isLate);
  }

  /**
   * Resolves at the next change of role, term, leader or members, when the replica stops, and when `signal` is aborted.
   */
  roleChanged(signal?: AbortSignal): Promise<void> {
    return this.parts.roles.changed(signal);
  }

  /** Describes why this leader has no disk space for a record. Undefined if it has. */
  diskShortage(need: SpaceNeed): string | undefined {
    const shortage = this.core.diskShortage(need);
    return shortage && DISK_SHORTAGES[shortage];
  }

  /** Throws DISK_NEARLY_FULL if this leader has no disk space for a record. */
  requireSpace(need: SpaceNeed): void {
    const shortage = this.diskShortage(need);
    if (shortage !== undefined) throw diskNearlyFull(shortage);
  }

  /** When a proposal was last refused for lack of disk space. */
  get diskRefusalMs(): number {
    return this.proposer.diskRefusalMs;
  }

  // Inputs

  /** Throws INVALID_ARGUMENT instead of processing a message that no correct member could have sent. */
  onMessage(from: ActorId, message: Message, records: readonly LogRecord[]): void {
    const { core, clock, inbox, ids } = this.parts;
    if (!ids.accepts(from, message)) return;
    try {
      core.requirePlausible(from, message);
    } catch (error) {
      if (message.type === 'append-result') inbox.post(() => core.probeAtLogEnd(from));
      throw error;
    }
    inbox.post(() => {
      if (this.stopsIfDiverged(from, message)) return;
      this.received = records;
      if (message.type === 'append') this.members.observeLeaderCommit(message.commitIndex);
      const nowMs = clock.nowMs();
      core.step(from, message, nowMs);
      if (message.type === 'append') this.copier.consider(message, records);
      if (!records.every(isRoutine)) core.expectCommits(nowMs);
    });
  }

  /**
   * Stops this replica if the leader's message contradicts a committed record. Following such a leader would overwrite
   * committed records, and an acknowledgement would wrongly confirm its log.
   */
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
    this.owesChange = true;
    inbox.post(() => core.linkChanged(peer, state, clock.nowMs()));
  }

  /** Called when a node has been silent for an election timeout, or is heard from again. */
  onPresence(peer: ActorId, state: 'present' | 'silent'): void {
    const { core, clock, inbox } = this.parts;
    inbox.post(() => core.peerPresence(peer, state, clock.nowMs()));
  }

  /** Called when this node's disk pressure changes. */
  onDiskPressure(level: DiskPressure): void {
    const { core, clock, inbox } = this.parts;
    inbox.post(() => core.diskPressureChanged(level, clock.nowMs()));
  }

  /** While set, this replica leads only if no other is fit to. */
  avoidLeading(avoids: boolean): void {
    const { core, clock, inbox } = this.parts;
    inbox.post(() => core.avoidLeading(avoids, clock.nowMs()));
  }

  /** Whether this replica takes no part in its Raft group, because the disk hangs. */
  get isWithdrawn(): boolean {
    return this.core.isWithdrawn;
  }

  /** Withdraws this replica if `healthyPeers` form a quorum, and otherwise lets it take part again. */
  withdrawFor(healthyPeers: ReadonlySet<ActorId>): void {
    const { core, clock, inbox } = this.parts;
    inbox.post(() => core.withdrawFor(healthyPeers, clock.nowMs()));
  }

  /** Called after clocks were compared. A leader that was waiting for that can now assign timestamps. */
  onClocks(): void {
    if (this.core.role !== 'leader') return;
    this.parts.inbox.post(() => {
      for (const listener of this.listeners) listener.clocksCompared?.();
    });
  }

  // Stopping

  /** Transfers leadership to `to` or to the best successor. Resolves to whether this node stepped down in time. */
  async transferLeadership(timeoutMs: number, to?: ActorId): Promise<boolean> {
    const ended = new AbortController();
    try {
      const preparing = this.listeners.flatMap((listener) => listener.yielding?.(ended.signal) ?? []);
      if (preparing.length > 0) await Promise.all(preparing);
      return await this.transfer(timeoutMs, to);
    } finally {
      if (!this.proposer.isLeaving) ended.abort();
    }
  }

  private async transfer(timeoutMs: number, to: ActorId | undefined): Promise<boolean> {
    const { core, clock, inbox } = this.parts;
    if (this.stopped || !core.transferLeadership(to, clock.nowMs())) return false;
    const over = this.parts.roles.changed();
    inbox.post();
    const timer = clock.after(timeoutMs, () => this.parts.roles.wake());
    await over;
    timer.cancel();
    return core.role !== 'leader';
  }

  /** Call before the final leadership transfer at shutdown. Queued commands are rejected if that transfer fails. */
  leave(): void {
    this.proposer.leave();
  }

  /** Stops this replica and rejects all waiters. Commands that were already proposed fail with OUTCOME_UNKNOWN. */
  stop(): void {
    if (this.stopped) return;
    this.stopped = true;
    this.parts.inbox.close();
    this.deadline.cancel();
    this.parts.campaigns.end(this.id);
    this.replicator.stop();
    this.proposer.stop();
    this.compactor.stop();
    this.copier.stop();
    this.parts.readIndexes.stop();
    this.parts.committed.stop();
    this.parts.roles.wake();
    this.state.stop();
    for (const listener of this.listeners) listener.stopped?.();
  }

  /** Stops this replica and frees its cache. Call it before its log is deleted from disk. */
  close(): void {
    this.stop();
    this.parts.log.close();
  }

  // Turn processing

  /** Executes all work that results from an input. */
  private turn(): void {
    if (this.core.hasOutput) this.processOutput();
    this.received = NO_RECORDS;
    this.proposer.flush();
    this.replicator.sendAll();
    if (this.core.hasOutput) this.processOutput();
    this.replicator.persist();
    this.handleCommit();
    if (this.learnerResults.length > 0) this.sendLearnerResults();
    const hasNewRole = this.handleRoleChange();
    if (!this.core.isCampaigning) this.parts.campaigns.end(this.id);
    if (this.proposer.canForward)
      for (const { command, resolve, reject } of this.proposer.takeHeld()) this.forward(command).then(resolve, reject);
    this.compactor.cut();
    this.copier.onTurn();
    this.members.onTurn();
    this.replicator.planCommitNotices(this.proposer.isBusy);
    this.notifyListeners(hasNewRole);
    this.deadline.set(this.core.nextDeadlineMs);
  }

  private notifyListeners(hasNewRole: boolean): void {
    const progress = this.core.commitIndex + this.state.appliedIndex + this.parts.log.begin.index;
    const isShortOfSpace = this.core.isBlockedByDisk || this.core.diskShortage('events') !== undefined;
    const hasChanged = hasNewRole || progress !== this.seenProgress || isShortOfSpace || this.owesChange;
    this.seenProgress = progress;
    this.owesChange = isShortOfSpace;
    for (const listener of this.listeners) {
      listener.turned?.();
      if (hasChanged) listener.changed?.();
    }
  }

  private processOutput(): void {
    const { core, transport, observer } = this.parts;
    const output = core.takeOutput();
    this.snapshots.processOutput(output);
    if (output.acceptedFrom !== undefined) this.replicator.accept(this.received, output.acceptedFrom);
    for (const entry of output.ownEntries) this.replicator.sealOwn(entry);
    for (const { to, message } of output.messages) {
      // A new learner's own log does not list it until it has received all earlier records.
      if (message.type === 'append-result' && message.accepted && !core.mayCampaign)
        this.learnerResults.push({ to, message });
      else transport.send(to, this.id, message, NO_RECORDS);
    }
    for (let campaign = 0; campaign < output.campaigns; campaign++) observer.campaigned();
    for (const { requestId, index } of output.reads) this.parts.readIndexes.settled(requestId, index);
  }

  private sendLearnerResults(): void {
    for (const { to, message } of this.learnerResults.splice(0)) {
      const unapplied = Math.min(message.index, this.commitIndex) - this.state.appliedIndex;
      this.parts.transport.send(to, this.id, unapplied > 0 ? { unapplied, ...message } : message, []);
    }
  }

  private handleCommit(): void {
    const { core, log, stored } = this.parts;
    const { commitIndex, durableIndex } = core;
    // Above the durable index, storage may still hold conflicting entries that it is about to truncate.
    const settledIndex = logIndex(Math.min(commitIndex, durableIndex));
    stored.recordCommitIndex(settledIndex);
    // A leader's own proposals are limited in number, and a proposer may read the state as soon as it has its result.
    if (settledIndex > this.state.appliedIndex) this.state.advance(settledIndex, !this.isEstablishedLeader);
    this.proposer.applied(this.state.appliedIndex);
    log.evict(settledIndex);
    const limit = core.isBlockedByDisk ? commitIndex : undefined;
    this.state.limitWaitsTo(limit);
    this.parts.committed.limitTo(limit);
    if (commitIndex === this.parts.committed.index) return;
    this.proposer.committed(commitIndex);
    this.parts.committed.advance(commitIndex);
  }

  /** Returns whether the role, the term or the leader has changed. */
  private handleRoleChange(): boolean {
    const { role, term, leader } = this.core;
    const seen = this.seenRole;
    if (role === seen.role && term === seen.term && leader === seen.leader) return false;
    this.seenRole = { role, term, leader };
    const isOver = seen.role === 'leader' && (role !== 'leader' || term !== seen.term);
    this.proposer.roleChanged(isOver ? seen.term : undefined);
    this.parts.readIndexes.leaderChanged();
    this.parts.roles.wake();
    this.parts.observer.roleChanged(role, term, leader);
    return true;
  }
}

/** Whether a follower can stay passive after this record. Collecting large records would save nothing. */
function isRoutine({ kind, bytes }: LogRecord): boolean {
  return traitsOf(kind).isRoutine === true && bytes.byteLength <= LIMITS.routineRecordBytes;
}
