import { type ActorId, LIMITS, type LogIndex, logIndex, type Random, type Term } from '../base/index.ts';
import { type Configuration, type IndexedConfiguration, IndexedHistory, isMember, isVoter } from './configuration.ts';
import { Durability, type HardState, type Outbound } from './durability.ts';
import type { DiskPressure, Message, SnapshotChunk } from './messages.ts';
import type { Progress, ReplicationWindow } from './progress.ts';
import { isBehind, type LastEntry, TermIndex, type TermStart } from './term-index.ts';

export interface Settings {
  /** A follower campaigns after this long without a leader, plus up to 25% jitter. */
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  /** The limit on unacknowledged entries, which applies to each follower separately. */
  readonly replicationWindow: ReplicationWindow;
  /** Whether an idle Raft group quiesces. If so, the driver must report silent nodes. Default: false. */
  readonly quiescence?: boolean;
  /**
   * A node with more awake Raft groups than this sends heartbeats less often (sparse-heartbeats.ts). Default:
   * `LIMITS.awakeGroups`.
   */
  readonly sparseAbove?: number;
  /** How long after its last reader a follower becomes passive. Default: the election timeout. */
  readonly passiveAfterMs?: number | undefined;
}

export interface FollowerRole {
  readonly name: 'follower';
  readonly leader: ActorId | undefined;
  /** `quiesced`: expects no heartbeats. `waking`: was quiesced and has not heard from the leader since. */
  quiescence: 'awake' | 'quiesced' | 'waking';
  /** Whether the leader's last heartbeat round was sparse. */
  isSparse?: boolean;
}

export interface CandidateRole {
  readonly name: 'pre-candidate' | 'candidate';
  readonly votes: Map<ActorId, boolean>;
  /** For a pre-candidate, the votes of its unfinished election in this term. Late votes can still win it. */
  readonly undecided?: Map<ActorId, boolean> | undefined;
}

/**
 * A read that waits for confirmation that this server was the leader when it arrived (dissertation, section 6.4). All
 * waiting reads share the next heartbeat round.
 */
export interface WaitingRead {
  readonly from: ActorId;
  readonly requestId: number;
  /** The commit index when the read arrived; undefined until the leader's no-op is committed. */
  index: LogIndex | undefined;
  /** The read is confirmed when a quorum acknowledges this heartbeat round or a later one. */
  readonly round: number;
}

/** The result of a local read-index request. `index` is 0 if the read could not be confirmed. */
export interface ReadResult {
  readonly requestId: number;
  readonly index: LogIndex;
}

export interface LeaderRole {
  readonly name: 'leader';
  readonly progress: Map<ActorId, Progress>;
  /** The index of this term's no-op. Until it commits, the leader's commit index may be stale (section 6.4). */
  readonly noopIndex: LogIndex;
  reads: WaitingRead[];
  /** Number of the last heartbeat round that was started. */
  round: number;
  /** The latest round that a quorum has acknowledged, and the followers that formed that quorum. */
  confirmed: { readonly round: number; readonly by: readonly ActorId[] };
  /** Set while a round for reads is unconfirmed: the followers that it went to, and when it is late. */
  readRound: { readonly asked: readonly ActorId[] | 'all'; readonly dueMs: number } | undefined;
  /** The last regular round, which went to all followers. */
  fullRound: { readonly startedMs: number; readonly isSparse: boolean };
  /** The followers that formed the quorum of the last commit since that round. */
  committedBy: readonly ActorId[];
  /** Entries after `releasedIndex` may be held back from passive followers until `dueMs`. */
  readonly batch: { releasedIndex: LogIndex; dueMs: number };
  /** The batch is released early unless `index` commits by `dueMs`. */
  readonly awaitedCommit: { index: LogIndex; dueMs: number };
  heartbeatDueMs: number;
  /** When the last sparse round began. */
  sparseRoundMs: number;
  /** Set during a leadership transfer, which blocks proposals. */
  transfer: { readonly to: ActorId; readonly untilMs: number; sent: boolean } | undefined;
  quiescence: LeaderQuiescence;
}

/** `asking`: a heartbeat round has asked the followers to quiesce. `quiesced`: they agreed, and heartbeats stopped. */
export type LeaderQuiescence =
  | { readonly name: 'awake' }
  | { readonly name: 'asking'; readonly round: number; readonly agreed: Set<ActorId> }
  | { readonly name: 'quiesced' };

export type Role = FollowerRole | CandidateRole | LeaderRole;

/** An entry that the leader itself generates: a configuration, or the no-op that starts its term. */
export interface OwnEntry {
  readonly index: LogIndex;
  readonly configuration: Configuration | undefined;
}

/** The pending work for the driver, in the order it was produced. Collect it with `RaftCore.takeOutput`. */
export class RaftOutput {
  messages: Outbound[] = [];
  reads: ReadResult[] = [];
  /**
   * The first index of the last stepped message that must be appended. Existing entries from this index on are
   * truncated.
   */
  acceptedFrom: LogIndex | undefined;
  /** Entries that the core itself appended, in order. The driver must create their bodies immediately. */
  ownEntries: OwnEntry[] = [];
  /** A received snapshot chunk for the driver to assemble. See `RaftCore.snapshotReceived`. */
  snapshotChunk: { readonly from: ActorId; readonly message: SnapshotChunk } | undefined;
  /** Followers' progress on the snapshots in flight. */
  snapshotResults: { readonly from: ActorId; readonly index: LogIndex; readonly receivedBytes: number }[] = [];
  /** The number of elections and pre-votes started since the output was last collected. */
  campaigns = 0;

  get isEmpty(): boolean {
    const items = this.messages.length + this.reads.length + this.ownEntries.length + this.snapshotResults.length;
    return items + this.campaigns === 0 && this.acceptedFrom === undefined && this.snapshotChunk === undefined;
  }
}

export interface CoreOptions {
  readonly self: ActorId;
  readonly settings: Settings;
  readonly random: Random;
  readonly nowMs: number;
  /** The initial value, updated by {@link RaftCore.diskPressureChanged}. Default: `ok`. */
  readonly diskPressure?: DiskPressure;
  readonly hardState: HardState;
  readonly begin: { readonly index: LogIndex; readonly term: Term };
  readonly termStarts: readonly TermStart[];
  readonly lastIndex: LogIndex;
  readonly configurations: readonly IndexedConfiguration[];
  readonly commitIndex: LogIndex;
  /** The last entry of the log that this server deleted when it left the Raft group, if it ever did. */
  readonly deletedLog?: LastEntry | undefined;
}

/** This many leaderless terms are treated as split votes. Each further one doubles the election timeout. */
const SPLIT_TERMS = 2;
/** The maximum multiplier of the election timeout. */
const BACK_OFF_MAX = 8;

/** The state of one Raft server. Only the handlers in this directory modify it. */
export class ServerState {
  readonly self: ActorId;
  readonly settings: Settings;
  readonly random: Random;
  readonly log: TermIndex;
  /** The configurations in the log. A server uses the latest one, committed or not (dissertation, section 4.1). */
  readonly configurations: IndexedHistory<IndexedConfiguration>;
  readonly durability: Durability;
  /** Peers with an open link. A new leader initializes its progress from this. */
  readonly openLinks = new Set<ActorId>();
  /** Peers whose nodes have been silent for an election timeout, as reported by the driver. */
  readonly silentPeers = new Set<ActorId>();
  role: Role;
  /** This server's disk pressure, as reported by the driver. */
  diskPressure: DiskPressure;
  /** Whether this server has rejected an entry since its disk became full. */
  hasRejectedEvents = false;
  /** Whether this server would serve requests badly as the leader. See disk-pressure.ts. */
  avoidsLeading = false;
  /** See withdrawal.ts. */
  isWithdrawn = false;
  commitIndex: LogIndex;
  /** The highest index known to match the log of this term's leader. */
  matchedIndex: LogIndex;
  /** The highest index acknowledged as durable to this term's leader. */
  acknowledgedIndex: LogIndex;
  nowMs: number;
  /** When to campaign if no leader is heard from. */
  electionDeadlineMs: number;
  /** When the election deadline was last randomized. */
  private deadlineDrawnMs: number;
  /** When this term's leader was last heard from. */
  leaderHeardMs = Number.NEGATIVE_INFINITY;
  /** When the last append arrived. */
  appendHeardMs = Number.NEGATIVE_INFINITY;
  /** When this server becomes a passive follower (passive-followers.ts). */
  activeUntilMs = Number.POSITIVE_INFINITY;
  /** Whether the last acknowledgement in this term reported that. */
  hasReportedPassive = false;
  /** The number of terms since this server last was the leader or heard from one. */
  leaderlessTerms = 0;
  /** The number of awake Raft groups on this node, as of the last tick. */
  awakeGroups = 0;
  output = new RaftOutput();
  /** Whether the configurations list this server's actor id for a predecessor, an earlier instance with the same id. */
  hasStaleIdentity = false;
  /** Set while the driver copies committed entries. Appends and snapshots then only show that the leader is alive. */
  isCopying = false;
  private hardState: HardState;
  private readonly startTerm: Term;
  private readonly deletedLog: LastEntry | undefined;

  constructor(options: CoreOptions) {
    this.self = options.self;
    this.settings = options.settings;
    this.random = options.random;
    this.nowMs = options.nowMs;
    this.diskPressure = options.diskPressure ?? 'ok';
    this.hardState = options.hardState;
    this.startTerm = options.hardState.term;
    this.deletedLog = options.deletedLog;
    this.log = new TermIndex(options.begin, options.termStarts, options.lastIndex);
    this.configurations = new IndexedHistory(options.configurations);
    this.durability = new Durability(options.lastIndex);
    this.commitIndex = options.commitIndex;
    this.matchedIndex = options.commitIndex;
    this.acknowledgedIndex = options.commitIndex;
    this.role = { name: 'follower', leader: undefined, quiescence: 'awake' };
    this.electionDeadlineMs = options.nowMs;
    this.deadlineDrawnMs = options.nowMs;
  }

  get term(): Term {
    return this.hardState.term;
  }

  get vote(): ActorId | undefined {
    return this.hardState.vote;
  }

  get currentHardState(): HardState {
    return this.hardState;
  }

  get configuration(): Configuration {
    return this.configurations.latest.configuration;
  }

  /**
   * True for a voter, including one whose removal is not known to be committed, because it may be the only server whose
   * log can win (section 4.2.2, figure 4.6). False while this server is replaying the history of its predecessor (an
   * earlier instance with the same actor id), since two such servers could form a majority that has lost all data.
   */
  get mayCampaign(): boolean {
    if (this.hasLostEntries) return false;
    return (
      isVoter(this.configuration, this.self) ||
      isVoter(this.configurations.asOf(this.commitIndex).configuration, this.self)
    );
  }

  /**
   * True for a member of any configuration that a candidate may still be using. See `blocksElection`. A restart can
   * move the commit index back by several configurations.
   */
  get mayCampaignIfNeeded(): boolean {
    if (this.hasLostEntries) return false;
    return this.configurations.since(this.commitIndex).some(({ configuration }) => isMember(configuration, this.self));
  }

  private get hasLostEntries(): boolean {
    return this.hasStaleIdentity || this.isBehindDeletedLog(this.log);
  }

  /**
   * Whether `log` is less up to date than the log that this server deleted when it left the Raft group. The server
   * votes as if it still had the deleted log, even when voting for itself. It acknowledged those entries, and a
   * majority of an old configuration may depend on that (section 3.6.1; Kudu's "tombstoned voting").
   */
  isBehindDeletedLog(log: LastEntry): boolean {
    return this.deletedLog !== undefined && isBehind(log, this.deletedLog);
  }

  /**
   * The highest index that this server can have acknowledged in the current term. A term is durable before its first
   * acknowledgement, so if it is later than the stored one, all of them were sent since this server started.
   */
  get acknowledgedAtMost(): LogIndex {
    return this.term > this.startTerm && this.deletedLog === undefined ? this.matchedIndex : this.log.lastIndex;
  }

  get leader(): ActorId | undefined {
    if (this.role.name === 'leader') return this.self;
    return this.role.name === 'follower' ? this.role.leader : undefined;
  }

  /** Whether this is an awake follower that gets sparse heartbeats from a node that is not silent. */
  get followsSparsely(): boolean {
    const { role } = this;
    if (role.name !== 'follower' || role.leader === undefined) return false;
    return role.isSparse === true && role.quiescence === 'awake' && !this.silentPeers.has(role.leader);
  }

  /** How long this server waits for a message from its leader. */
  private get leaderTimeoutMs(): number {
    return (this.followsSparsely ? LIMITS.missedSparseHeartbeats : 1) * this.settings.electionTimeoutMs;
  }

  /** Returns the voters among this leader's followers whose progress satisfies `isSought`. */
  votingFollowers(isSought: (progress: Progress) => boolean): ActorId[] {
    const found: ActorId[] = [];
    if (this.role.name !== 'leader') return found;
    this.role.progress.forEach((progress, actor) => {
      if (isSought(progress) && isVoter(this.configuration, actor)) found.push(actor);
    });
    return found;
  }

  setHardState(next: HardState): void {
    if (next.term === this.hardState.term && next.vote === this.hardState.vote) return;
    if (next.term > this.hardState.term) {
      this.matchedIndex = this.commitIndex;
      this.acknowledgedIndex = this.commitIndex;
      this.hasReportedPassive = false;
      this.leaderlessTerms++;
    }
    this.hardState = next;
    this.durability.hardStateChanged();
  }

  send(to: ActorId, message: Message): void {
    const outbound = this.durability.hold({ to, message });
    if (outbound !== undefined) this.output.messages.push(outbound);
  }

  /** Whether this server keeps leadership even if another could take over. */
  get isFitToLead(): boolean {
    return this.diskPressure === 'ok' && !this.avoidsLeading;
  }

  /** Whether a leader was heard from so recently that an election would be disruptive (sections 4.2.3 and 9.6). */
  hasRecentLeader(): boolean {
    if (this.role.name === 'leader') return true;
    if (this.role.name === 'follower' && this.role.quiescence === 'quiesced') return true;
    return this.leader !== undefined && this.nowMs - this.leaderHeardMs < this.leaderTimeoutMs;
  }

  /**
   * Sets the election deadline to `baseMs` plus a random time of up to `spreadMs` (section 3.4). A server under disk
   * pressure waits longer, so that others campaign first. Repeated failed elections back off, because if messages take
   * longer than the timeout, each candidate would depose the previous one.
   */
  resetElectionDeadline(baseMs: number, spreadMs: number): void {
    const pressureMs = this.diskPressure === 'ok' ? 0 : this.settings.electionTimeoutMs;
    const backOff = Math.min(BACK_OFF_MAX, 2 ** Math.max(0, this.leaderlessTerms - SPLIT_TERMS));
    this.electionDeadlineMs = this.nowMs + pressureMs + backOff * (baseMs + Math.floor(this.random() * spreadMs));
    this.deadlineDrawnMs = this.nowMs;
  }

  /**
   * The election deadline. It is suspended until the term and vote are durable, since no message is sent until then.
   */
  get campaignDueMs(): number {
    return this.durability.hardStateIsDurable && !this.isWithdrawn ? this.electionDeadlineMs : Number.POSITIVE_INFINITY;
  }

  /**
   * Called when the term and vote become durable. Messages are sent only now, so the timer starts here. A candidate
   * also allows the voters as much time for their writes as its own write took.
   */
  restartElectionTimer(): void {
    const waitedMs = this.nowMs - this.deadlineDrawnMs;
    const forVotersMs = Math.min(waitedMs, BACK_OFF_MAX * this.settings.electionTimeoutMs);
    this.electionDeadlineMs += waitedMs + (this.role.name === 'candidate' ? forVotersMs : 0);
    this.deadlineDrawnMs = this.nowMs;
  }

  /** Steps down, or follows another leader. A new term has no vote yet. */
  becomeFollower(newTerm: Term, leader: ActorId | undefined): void {
    if (newTerm > this.term) this.setHardState({ term: newTerm, vote: undefined });
    if (this.role.name === 'leader') {
      // Fail the local reads, which can no longer be confirmed. Other servers retry their own reads.
      const own = this.role.reads.filter(({ from }) => from === this.self);
      this.output.reads.push(...own.map(({ requestId }) => ({ requestId, index: logIndex(0) })));
    }
    if (this.role.name !== 'follower' || this.role.leader !== leader) {
      this.role = { name: 'follower', leader, quiescence: 'awake' };
    } else {
      this.role.quiescence = 'awake';
    }
    this.awaitLeader();
  }

  /**
   * Restarts the election timer. The jitter is small because it delays every failover. If two servers still campaign at
   * once, one yields (`handleVoteRequest`).
   */
  awaitLeader(): void {
    this.resetElectionDeadline(this.leaderTimeoutMs, this.settings.electionTimeoutMs / 4);
  }

  /** Becomes a follower without a leader, in the same term. */
  forgetLeader(): void {
    this.becomeFollower(this.term, undefined);
  }
}
