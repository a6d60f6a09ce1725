import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import {
  type ActorId,
  actorId,
  type GroupId,
  groupId,
  LIMITS,
  logIndex,
  present,
  type Random,
} from '../../../src/base/index.ts';
import { CLUSTER_GROUP, type Cluster, MACHINES, type MemberReport } from '../../../src/cluster/index.ts';
import {
  batchesOf,
  type LogRecord,
  type Membership,
  type PackedBody,
  packBody,
  SUPPORTED_VERSIONS,
} from '../../../src/codecs/index.ts';
import type { Settings } from '../../../src/raft/index.ts';
import { CLOCK_CHECKS, type GroupHost } from '../../../src/raft-group/index.ts';
import { Links } from '../../../src/sim/runtime/links.ts';
import { Host, type NodeMessage, Process, ProcessScheduler } from '../../../src/sim/runtime/process.ts';
import { EventQueue } from '../../../src/sim/runtime/time.ts';
import { CLUSTER_KIND } from '../../../src/state-machines/cluster/index.ts';
import { STREAM_KIND } from '../../../src/state-machines/stream/index.ts';
import type { IndexRequest, IndexResponse, Stream, StreamHost, WebhookTransport } from '../../../src/stream/index.ts';
import { memberOf, RecordingObserver } from './group-parts.ts';
import { MemoryStreamStorage } from './memory-index-files.ts';
import { emptyGroupDisk, type GroupDisk } from './memory-storage.ts';
import { TestClock } from './test-clock.ts';

export const CLUSTER_ID = 'c'.repeat(32);
export const GROUP: GroupId = groupId(1);
export const SETTINGS: Settings = {
  electionTimeoutMs: 1000,
  heartbeatIntervalMs: 100,
  replicationWindow: { bytes: 1024 * 1024, messages: 16 },
};
const EMPTY_MEMBERSHIP: Membership = { voters: [], outgoing: [], learners: [], members: [] };

export interface TestClusterOptions {
  /** The actor ids of the founding members. Default: 1, 2 and 3. */
  readonly founders?: readonly number[];
  /** Nodes that are in no Raft configuration. The test must start them. */
  readonly spares?: readonly number[];
  /** The number of streams. Default: 1, whose Raft group is GROUP. */
  readonly streams?: number;
  readonly cacheBytes?: number;
  readonly segmentBytes?: number | undefined;
  /** Whether idle Raft groups quiesce. Default: false. */
  readonly quiescence?: boolean;
  /** Whether all Raft configurations are reconciled with the member list in group 0. Default: false. */
  readonly reconciles?: boolean;
  /** Records per segment of the group 0 log. Default: 1, so the log is compacted as soon as a record is applied. */
  readonly segmentRecords?: number;
  /** How long a member may be unreachable before its replicas are replaced. Default: never. */
  readonly replaceAfterMs?: number;
  /** Whether replicas copy their indexes from peers. Default: false. */
  readonly copiesIndexes?: boolean;
  /** The webhook transport of every node. Default: none. */
  readonly webhooks?: WebhookTransport;
  /** Randomizes election timeouts. By default, the node with the lowest actor id campaigns first. */
  readonly random?: Random;
}

/**
 * A cluster on the simulator's hosts and links, without random faults. Messages arrive immediately and in order. The
 * test advances time and injects any faults.
 */
export class TestCluster {
  readonly nodes = new Map<ActorId, TestNode>();
  readonly streams: readonly GroupId[];
  /** The messages that nodes have sent to each other. Tests may clear this list. */
  said: NodeMessage[] = [];
  /** Selects messages to drop silently. */
  loses: (letter: NodeMessage) => boolean = () => false;
  /** Selects messages to hold until {@link deliver} is called. */
  holds: (letter: NodeMessage) => boolean = () => false;
  /** Whether clock check messages can reach a node. */
  receivesClockChecks: (actor: ActorId) => boolean = () => true;
  /** Sends a request of a replica that copies an index. */
  fetchesIndex = (_from: ActorId, _request: IndexRequest, send: () => Promise<IndexResponse>) => send();
  private readonly options: TestClusterOptions;
  private readonly founders: Membership;
  private readonly disks = new Map<ActorId, Map<GroupId, GroupDisk>>();
  private readonly queue = new EventQueue();
  private readonly scheduler = new ProcessScheduler(this.queue);
  private readonly links: Links;
  private held: (() => void)[] = [];

  constructor(options: TestClusterOptions = {}) {
    this.options = options;
    const members = (options.founders ?? [1, 2, 3]).map((actor) => memberOf(actorId(actor)));
    this.founders = { voters: members.map(({ actor }) => actor), outgoing: [], learners: [], members };
    this.streams = Array.from({ length: options.streams ?? 1 }, (_, position) => groupId(position + 1));
    this.links = new Links({
      queue: this.queue,
      scheduler: this.scheduler,
      hosts: this.nodes,
      answerMs: LIMITS.outcomeWaitMs,
      notifyDelayMs: () => 0,
      network: {
        carry: (letter, deliver) => this.carry(letter, () => deliver(letter, 0)),
        loses: () => false,
        delayMs: () => 0,
      },
    });
    for (const actor of this.founders.voters) this.disks.set(actor, this.newDisks(this.founders));
    for (const spare of options.spares ?? []) this.emptyDisk(spare);
    for (const actor of this.founders.voters) this.start(actor);
  }

  // Nodes

  node(actor: number): TestNode {
    return present(this.nodes.get(actorId(actor)), `node ${actor} is not running`);
  }

  stream(actor: number, group: number = GROUP): Stream {
    return present(this.node(actor).streams.get(groupId(group)), `node ${actor} has no stream ${group}`);
  }

  /** Starts a node from its disk. Pass `identity` to start a different instance under the same actor id. */
  start(actor: number, identity: Partial<MemberReport> = {}): TestNode {
    const { random, quiescence = false, reconciles, cacheBytes = 1024 * 1024 } = this.options;
    const storage = new MemoryStreamStorage(
      present(this.disks.get(actorId(actor)), `there is no node ${actor}`),
      MACHINES,
    );
    storage.segmentBytes = this.options.segmentBytes ?? storage.segmentBytes;
    const node = new TestNode({ ...memberOf(actorId(actor)), versions: SUPPORTED_VERSIONS, ...identity }, storage);
    let drawn = 0;
    const process: Process = new Process({
      host: node,
      scheduler: this.scheduler,
      clockOn: (schedule) => new TestClock({ queue: this.queue, schedule, rate: 1, offsetMs: () => 0 }),
      clockChecks: CLOCK_CHECKS,
      random: random ?? (() => (actor % 10) / 10 + ++drawn / 2 ** 30),
      settings: { ...SETTINGS, quiescence },
      cacheBytes,
      founding:
        reconciles === true
          ? { clusterId: CLUSTER_ID, members: this.founders.members.map(({ actor: founder }) => memberOf(founder)) }
          : undefined,
      replaceAfterMs: this.options.replaceAfterMs,
      hosted: (group) => ({
        group,
        observer: group === GROUP ? node.observed : new RecordingObserver(),
        ...(this.options.webhooks && { webhooks: this.options.webhooks }),
      }),
      links: {
        send: (letter) => this.links.send(letter),
        sendClockMessage: (to, message) =>
          this.receivesClockChecks(to) && this.links.sendClockMessage(node.actor, to, message),
        forward: (to, batch) => this.links.forward(process, to, batch),
        fetchIndex: this.options.copiesIndexes
          ? (from, request) => this.fetchesIndex(from, request, () => this.links.fetchIndex(process, from, request))
          : undefined,
        confirmsRemoval: async (to, node, group) =>
          (await this.nodes.get(to)?.running.part?.confirmsRemoval(node, group)) === true,
      },
      onUnknownGroup: (group) => node.unknownGroups.push(group),
      onFailed: (error) => node.fatal.push(error),
    });
    node.process = process;
    this.nodes.set(node.actor, node);
    process.loadGroups(storage);
    process.start();
    this.links.open(node);
    return node;
  }

  /**
   * Kills a node. Unconfirmed writes are lost, and its pending calls never settle. With `news` set to 'refused', the
   * peers' links report that the process is gone.
   */
  crash(actor: number, news: 'refused' | 'none' = 'none'): void {
    const node = this.node(actor);
    node.running.kill();
    node.process = undefined;
    this.nodes.delete(node.actor);
    if (news === 'refused') for (const peer of this.nodes.values()) this.links.notify(peer, node, 'refused');
  }

  /** Gives a node an empty disk. It should then be started as a new instance. */
  emptyDisk(actor: number): void {
    this.disks.set(actorId(actor), this.newDisks(EMPTY_MEMBERSHIP));
  }

  // Links

  /** Isolates a node in both directions, without any link reporting a failure. */
  cut(actor: number): void {
    for (const peer of this.disks.keys()) {
      this.links.cut(actorId(actor), peer);
      this.links.cut(peer, actorId(actor));
    }
  }

  heal(): void {
    this.links.heal();
  }

  /** Delivers the held messages and stops holding new ones. */
  deliver(): void {
    this.holds = () => false;
    for (const deliver of this.held.splice(0)) deliver();
  }

  // Time

  /** Runs all due work and its follow-up work until the cluster is idle. Time does not advance. */
  async settle(): Promise<void> {
    for (let quiet = 0, turns = 0; quiet < 3; turns++) {
      if (turns > 5000) throw new Error('the cluster is still active after 5,000 iterations');
      quiet = (await this.turn()) ? 0 : quiet + 1;
    }
  }

  /** Runs the work that is due now, but not its follow-up work. Returns whether there was any. */
  async turn(): Promise<boolean> {
    const isDue = this.queue.nextMs <= this.queue.nowMs;
    let isOver = false;
    this.queue.after(0, () => {
      isOver = true;
    });
    while (!isOver) this.queue.runNext();
    await turn();
    return isDue;
  }

  /** Advances time. If `actors` are given, the timers of all other nodes stay suspended until a later call. */
  async advance(ms: number, ...actors: number[]): Promise<void> {
    const untilMs = this.queue.nowMs + ms;
    for (const { actor, clock } of this.nodes.values()) clock.ignore(actors.length > 0 && !actors.includes(actor));
    await this.settle();
    while (this.queue.nextMs <= untilMs) {
      this.queue.nowMs = this.queue.nextMs;
      await this.settle();
    }
    this.queue.nowMs = untilMs;
  }

  /** Advances time until `holds` returns true, and returns the elapsed milliseconds. Throws after `withinMs`. */
  async advanceUntil(what: string, withinMs: number, holds: () => boolean, ...actors: number[]): Promise<number> {
    for (let passed = 0; ; passed += 10) {
      if (holds()) return passed;
      if (passed >= withinMs) throw new Error(`not within ${withinMs} ms: ${what}`);
      await this.advance(10, ...actors);
    }
  }

  async elect(actor: number): Promise<void> {
    const { group } = this.stream(actor);
    await this.advanceUntil(`node ${actor} is elected`, 5000, () => group.role === 'leader', actor);
    await this.propagateCommit();
  }

  /** Waits for the delayed commit notice that the leader sends if no append follows a commit. */
  async propagateCommit(): Promise<void> {
    for (const { streams } of this.nodes.values())
      for (const id of this.streams) streams.get(id)?.group.expectCommits();
    await this.settle();
    await this.advance(LIMITS.commitNoticeMs);
  }

  // Inspection

  /** Returns each stream's leader, or undefined if the running nodes disagree or name a node that is not leader. */
  leaders(): (ActorId | undefined)[] {
    return this.streams.map((id) => {
      const groups = [...this.nodes.keys()].map((actor) => this.stream(actor, id).group);
      const [leader, ...others] = new Set(groups.map((group) => group.leader));
      return others.length === 0 && groups.some(({ role, self }) => role === 'leader' && self === leader)
        ? leader
        : undefined;
    });
  }

  get allHaveLeaders(): boolean {
    return this.leaders().every((leader) => leader !== undefined);
  }

  get allQuiesced(): boolean {
    return [...this.nodes.values()].every(({ groups }) => [...groups.all].every(({ isQuiesced }) => isQuiesced));
  }

  /** Returns the ids of a node's committed events in order. `1.2` is counter 1, received by node 2. */
  async eventsOf(actor: number): Promise<string[]> {
    const records = await this.recordsOf(actor, this.stream(actor).group.commitIndex);
    return records
      .filter(({ kind }) => kind === 'events')
      .flatMap((record) => batchesOf(record))
      .flatMap(({ header }) =>
        Array.from({ length: header.count }, (_, at) => `${header.baseCounter + at}.${header.actor}`),
      );
  }

  /** Returns a node's records from the start of its log through the given index. */
  async recordsOf(actor: number, through: number): Promise<LogRecord[]> {
    const { group } = this.stream(actor);
    const records: LogRecord[] = [];
    for (let next = group.begin.index + 1; next <= through;) {
      const part = await group.read(logIndex(next), logIndex(through), 4096);
      if (part.length === 0) throw new Error(`node ${actor} returns no records at ${next}`);
      records.push(...part);
      next += part.length;
    }
    return records;
  }

  private carry(letter: NodeMessage, deliver: () => void): boolean {
    // A real link would soon detect that the peer is down.
    if (!this.nodes.has(letter.to)) return false;
    this.said.push(letter);
    if (this.holds(letter)) this.held.push(deliver);
    else if (!this.loses(letter)) deliver();
    return true;
  }

  private newDisks(membership: Membership): Map<GroupId, GroupDisk> {
    return new Map([
      [CLUSTER_GROUP, { ...emptyGroupDisk(membership, CLUSTER_KIND), segmentRecords: this.options.segmentRecords }],
      ...this.streams.map((group) => [group, emptyGroupDisk(membership, STREAM_KIND)] as const),
    ]);
  }
}

/** One run of a node, from start to crash. */
export class TestNode extends Host {
  readonly storage: MemoryStreamStorage;
  /** Records the notifications of the first stream's Raft group. */
  readonly observed = new RecordingObserver();
  readonly unknownGroups: GroupId[] = [];
  /** The fatal errors that the node reported. */
  readonly fatal: unknown[] = [];

  constructor(identity: MemberReport, storage: MemoryStreamStorage) {
    super(identity);
    this.storage = storage;
  }

  get clock(): TestClock {
    const { clock } = this.running;
    assert(clock instanceof TestClock);
    return clock;
  }

  get groups(): GroupHost {
    return present(this.running.groups, 'the node has joined');
  }

  get cluster(): Cluster {
    return present(this.running.cluster, 'the node has joined');
  }

  get streams(): StreamHost {
    return present(this.running.streams, 'the node has joined');
  }

  get running(): Process {
    return present(this.process, `node ${this.actor} is not running`);
  }
}

/** Returns a packed batch of `count` events. */
export function batch(count = 1, dataBytes = 8): PackedBody {
  return packBody(
    Array.from({ length: count }, (_, position) => ({
      namespace: `/n/${position % 3}`,
      data: Buffer.alloc(dataBytes, position),
    })),
  );
}
