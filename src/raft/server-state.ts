import { type ActorId, LIMITS, type LogIndex, logIndex, type Random, type Term } from '../base/index.js';
import { type Configuration, type IndexedConfiguration, IndexedHistory, isMember, isVoter } from './configuration.js';
import { Durability, type HardState, type Outbound } from './durability.js';
import { isBehind, type LastEntry, LogShape, type TermStart } from './log-shape.js';
import type { DiskPressure, Message, SnapshotChunk } from './messages.js';
import type { Progress, ReplicationWindow } from './progress.js';

export interface Settings {
  /** A follower campaigns after one of these without a leader, and up to a quarter more. */
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  /** Per follower. */
  readonly replicationWindow: ReplicationWindow;
  /**
   * Whether a group in which nothing happens quiesces. The driver then has to report nodes that fall silent.
   * Default: no.
   */
  readonly quiescence?: boolean;
  /** Heartbeats are sparse on a node with more groups awake than this. Default: `LIMITS.awakeGroups`. */
  readonly sparseAbove?: number;
}

export interface FollowerRole {
  readonly name: 'follower';
  readonly leader: ActorId | undefined;
  /** `quiesced`: it waits for no heartbeats; `waking`: it was quiesced, and has not heard the leader since. */
  quiescence: 'awake' | 'quiesced' | 'waking';
  /** The leader's last heartbeat round was sparse. */
  isSparse?: boolean;
}

export interface CandidateRole {
  readonly name: 'pre-candidate' | 'candidate';
  readonly votes: Map<ActorId, boolean>;
  /** A pre-candidate's votes of the election that it began in this term, if any: the missing ones may still come. */
  readonly undecided?: Map<ActorId, boolean> | undefined;
}

/**
 * A read that waits for proof that this server still led when it arrived (dissertation, section 6.4). All that wait
 * share the next heartbeat round.
 */
export interface WaitingRead {
  readonly from: ActorId;
  readonly requestId: number;
  /** The commit index when the read arrived; undefined until the leader's no-op is committed. */
  index: LogIndex | undefined;
  /** A quorum's answer to this heartbeat round or a later one confirms the read. */
  readonly round: number;
}

/** A read that was asked for here and is settled: safe at `index`, or not confirmed (0). */
export interface ReadResult {
  readonly requestId: number;
  readonly index: LogIndex;
}

export interface LeaderRole {
  readonly name: 'leader';
  readonly progress: Map<ActorId, Progress>;
  /** Index of the no-op that opened the term: until it is committed nothing is known to be (section 6.4). */
  readonly noopIndex: LogIndex;
  reads: WaitingRead[];
  /** Number of the last heartbeat round that was started. */
  round: number;
  heartbeatDueMs: number;
  /** When the last sparse round began. */
  sparseRoundMs: number;
  /** Set while leadership is being handed over: no proposals are taken. */
  transfer: { readonly to: ActorId; readonly untilMs: number; sent: boolean } | undefined;
  quiescence: LeaderQuiescence;
}

/** `asking`: a heartbeat round asks the followers to quiesce; `quiesced`: they have, and no heartbeats are sent. */
export type LeaderQuiescence =
  | { readonly name: 'awake' }
  | { readonly name: 'asking'; readonly round: number; readonly agreed: Set<ActorId> }
  | { readonly name: 'quiesced' };

export type Role = FollowerRole | CandidateRole | LeaderRole;

/** An entry of the leader's own making: a configuration, or the no-op that opens its term. */
export interface OwnEntry {
  readonly index: LogIndex;
  readonly configuration: Configuration | undefined;
}

/** What the driver has to do, in the order in which it came up. Taken with `RaftCore.takeOutput`. */
export class Output {
  messages: Outbound[] = [];
  reads: ReadResult[] = [];
  /**
   * Entries of the message just stepped in that belong into the log now: those from this index on; anything above it in
   * the log is gone.
   */
  acceptedFrom: LogIndex | undefined;
  /** What the core has appended by itself, in order: each needs a body at once. */
  ownEntries: OwnEntry[] = [];
  /** A piece of a snapshot that this server needs, to be put with those before it: see `RaftCore.snapshotReceived`. */
  snapshotChunk: { readonly from: ActorId; readonly message: SnapshotChunk } | undefined;
  /** What followers have taken in of the snapshots under way. */
  snapshotResults: { readonly from: ActorId; readonly index: LogIndex; readonly receivedBytes: number }[] = [];
  /** Elections begun since the output was last taken, pre-votes included. */
  campaigns = 0;
}

export interface CoreOptions {
  readonly self: ActorId;
  readonly settings: Settings;
  readonly random: Random;
  readonly nowMs: number;
  /** Holds until {@link RaftCore.diskPressureChanged} tells another. Default: ok. */
  readonly diskPressure?: DiskPressure;
  readonly hardState: HardState;
  readonly begin: { readonly index: LogIndex; readonly term: Term };
  readonly termStarts: readonly TermStart[];
  readonly lastIndex: LogIndex;
  readonly configurations: readonly IndexedConfiguration[];
  readonly commitIndex: LogIndex;
  /** Where this server's log ended when it left the group and deleted it. Absent: it never did. */
  readonly deletedLog?: LastEntry | undefined;
}

/** So many terms without a leader are taken for split votes; with each further one a server waits twice as long … */
const SPLIT_TERMS = 2;
/** … up to so many times. */
const BACK_OFF_MAX = 8;

/** What a server knows. Only the handlers in the neighbouring files change it. */
export class ServerState {
  readonly self: ActorId;
  readonly settings: Settings;
  readonly random: Random;
  readonly log: LogShape;
  /** A server uses the latest one in its log, committed or not (dissertation, section 4.1). */
  readonly configurations: IndexedHistory<IndexedConfiguration>;
  readonly durability: Durability;
  /** Peers whose link is open; a new leader starts from it. */
  readonly openLinks = new Set<ActorId>();
  /** Peers whose nodes have not been heard for an election time-out, as far as the driver has told. */
  readonly silentPeers = new Set<ActorId>();
  role: Role;
  /** How this server's disk stands, as far as the driver has told. */
  diskPressure: DiskPressure;
  commitIndex: LogIndex;
  /** The log is known to match that of this term's leader up to here. */
  matchedIndex: LogIndex;
  /** This term's leader was told that everything up to here is durable. */
  acknowledgedIndex: LogIndex;
  nowMs: number;
  /** When a server that hears of no leader campaigns. */
  electionDeadlineMs: number;
  /** When that deadline was drawn. */
  private deadlineDrawnMs: number;
  /** When the leader of this term was last heard. */
  leaderHeardMs = Number.NEGATIVE_INFINITY;
  /** Terms that this server has entered since it last led, or heard a leader. */
  leaderlessTerms = 0;
  /** On this node, as of the last tick. */
  awakeGroups = 0;
  output = new Output();
  /** The configurations mean another server by this one's name: one that had the name before it. */
  hasStaleIdentity = false;
  private hardState: HardState;
  private readonly deletedLog: LastEntry | undefined;

  constructor(options: CoreOptions) {
    this.self = options.self;
    this.settings = options.settings;
    this.random = options.random;
    this.nowMs = options.nowMs;
    this.diskPressure = options.diskPressure ?? 'ok';
    this.hardState = options.hardState;
    this.deletedLog = options.deletedLog;
    this.log = new LogShape(options.begin, options.termStarts, options.lastIndex);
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
   * Also a voter that the latest configuration leaves out, until it knows that to
   * be committed: where no other has the entries that it has, no other can
   * be elected (section 4.2.2, figure 4.6). Never one that catches up on the time
   * of another server of its name: two such could make up a majority that has
   * forgotten everything.
   */
  get mayCampaign(): boolean {
    if (this.hasForgotten) return false;
    return (
      isVoter(this.configuration, this.self) ||
      isVoter(this.configurations.asOf(this.commitIndex).configuration, this.self)
    );
  }

  /**
   * Any member of a configuration that a candidate may still count by: see `blocksElection`. A restart can take the
   * commit index back by several configurations.
   */
  get mayCampaignIfNeeded(): boolean {
    if (this.hasForgotten) return false;
    return this.configurations.since(this.commitIndex).some(({ configuration }) => isMember(configuration, this.self));
  }

  private get hasForgotten(): boolean {
    return this.hasStaleIdentity || this.isBehindDeletedLog(this.log);
  }

  /**
   * A server that has deleted its log votes as if it still had it, for others and for itself: it has acknowledged those
   * entries, and a majority of an old configuration may count on that (section 3.6.1; Kudu's "tombstoned voting").
   */
  isBehindDeletedLog(log: LastEntry): boolean {
    return this.deletedLog !== undefined && isBehind(log, this.deletedLog);
  }

  get leader(): ActorId | undefined {
    if (this.role.name === 'leader') return this.self;
    return this.role.name === 'follower' ? this.role.leader : undefined;
  }

  /** This server is a follower that is awake, gets sparse heartbeats, and hears the node that they come from. */
  get followsSparsely(): boolean {
    const { role } = this;
    if (role.name !== 'follower' || role.leader === undefined) return false;
    return role.isSparse === true && role.quiescence === 'awake' && !this.silentPeers.has(role.leader);
  }

  /** How long this server waits for a word of its leader. */
  private get leaderTimeoutMs(): number {
    return (this.followsSparsely ? LIMITS.missedSparseHeartbeats : 1) * this.settings.electionTimeoutMs;
  }

  setHardState(next: HardState): void {
    if (next.term === this.hardState.term && next.vote === this.hardState.vote) return;
    if (next.term > this.hardState.term) {
      this.matchedIndex = this.commitIndex;
      this.acknowledgedIndex = this.commitIndex;
      this.leaderlessTerms++;
    }
    this.hardState = next;
    this.durability.hardStateChanged();
  }

  send(to: ActorId, message: Message): void {
    const outbound = this.durability.hold({ to, message });
    if (outbound !== undefined) this.output.messages.push(outbound);
  }

  /** Whether a leader was heard so recently that an election would only disturb it (sections 4.2.3 and 9.6). */
  hearsLeader(): boolean {
    if (this.role.name === 'leader') return true;
    if (this.role.name === 'follower' && this.role.quiescence === 'quiesced') return true;
    return this.leader !== undefined && this.nowMs - this.leaderHeardMs < this.leaderTimeoutMs;
  }

  /**
   * Draws the next election deadline: after `base` and, at random, up to `spread` more (section 3.4). A server under
   * disk pressure lets the other servers stand first. Where one election after another fails, all wait longer: messages
   * may take more time than a server waits, and then each candidate would depose the one before it.
   */
  resetElectionDeadline(baseMs: number, spreadMs: number): void {
    const pressureMs = this.diskPressure === 'ok' ? 0 : this.settings.electionTimeoutMs;
    const backOff = Math.min(BACK_OFF_MAX, 2 ** Math.max(0, this.leaderlessTerms - SPLIT_TERMS));
    this.electionDeadlineMs = this.nowMs + pressureMs + backOff * (baseMs + Math.floor(this.random() * spreadMs));
    this.deadlineDrawnMs = this.nowMs;
  }

  /** The election deadline; none while term or vote wait for the disk, because no message leaves meanwhile. */
  get campaignDueMs(): number {
    return this.durability.hardStateIsDurable ? this.electionDeadlineMs : Number.POSITIVE_INFINITY;
  }

  /**
   * Term and vote are durable, and the other servers hear of them now: the wait for an answer begins only here. A
   * candidate also gives the disks of the voters as long as its own has taken.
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
      // None of them can be confirmed any more; the other servers ask again by themselves.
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
   * Gives a leader its time to be heard. All that wait for the next leader lose what is added at random, so
   * that is little: of two that campaign at once even so, one stands back (`handleVoteRequest`).
   */
  awaitLeader(): void {
    this.resetElectionDeadline(this.leaderTimeoutMs, this.settings.electionTimeoutMs / 4);
  }

  /** Nothing is heard of the leader any more; the role and the term stay. */
  forgetLeader(): void {
    this.becomeFollower(this.term, undefined);
  }
}
