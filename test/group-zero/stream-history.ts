import assert from 'node:assert/strict';
import { actorId, FlotillaError, logIndex, present, seededRandom } from '../../src/base/index.ts';
import { CLUSTER_GROUP, type Cluster } from '../../src/cluster/index.ts';
import type { ClusterState } from '../../src/state-machines/cluster/index.ts';
import { memberOf } from '../support/fakes/group-parts.ts';
import { batch, GROUP, TestCluster } from '../support/fakes/test-cluster.ts';
import { REPLICAS, StreamInvariants } from './stream-invariants.ts';

const CHECKED_EVERY_MS = 20;
const ACTS_EVERY_MS = 100;
const APPENDS_AT_ONCE = 6;
/** Shorter than some faults, so that they also trigger replica moves. */
const REPLACE_AFTER_MS = 1500;
const FAULT_MS = 4000;
const AGREED_WITHIN_MS = 120_000;

export interface HistoryShape {
  /** The number of nodes. Three found the cluster, and the others may join. */
  readonly nodes: number;
  readonly streams: number;
}

/**
 * A simulated cluster in which streams are created, written, moved and deleted while nodes lose power, are isolated,
 * run out of disk space or miss catalogue updates. It is deterministic for a given seed, and checks {@link
 * StreamInvariants} throughout.
 */
export class StreamHistory {
  readonly counts = { created: 0, deleted: 0, appended: 0, faults: 0 };
  private readonly cluster: TestCluster;
  private readonly invariants: StreamInvariants;
  private readonly random: () => number;
  private readonly names: readonly string[];
  private fault: { leftMs: number; readonly end: () => void } | undefined;
  private vouchers = 0;

  constructor(seed: number, { nodes, streams }: HistoryShape) {
    this.random = seededRandom(seed);
    this.names = Array.from({ length: streams }, (_, n) => `stream-${n}`);
    this.cluster = new TestCluster({
      spares: Array.from({ length: nodes - 3 }, (_, n) => n + 4),
      reconciles: true,
      replaceAfterMs: REPLACE_AFTER_MS,
      segmentRecords: 16,
      quiescence: true,
      random: seededRandom(seed + 2 ** 20),
    });
    this.invariants = new StreamInvariants(this.cluster);
  }

  get state(): ClusterState {
    return present(this.leader, 'the cluster has a leader').state;
  }

  async begin(): Promise<void> {
    await this.cluster.advanceUntil('group 0 has a leader', 20_000, () => this.leader !== undefined);
    for (const name of this.names) this.create(name);
    await this.pass(ACTS_EVERY_MS);
    await this.agree();
  }

  async join(actor: number): Promise<void> {
    const member = memberOf(actorId(actor));
    this.cluster.start(actor);
    await this.insist(`node ${actor} has joined`, (leader) => {
      if (hasMember(leader, actor)) return undefined;
      return leader.addMember(member, { ...member, index: ++this.vouchers, by: 'key', signature: 'it' });
    });
  }

  async leave(actor: number): Promise<void> {
    await this.insist(`node ${actor} has left`, (leader) =>
      hasMember(leader, actor) ? leader.remove(memberOf(actorId(actor))) : undefined,
    );
    this.lose(actor);
  }

  /** Crashes a node permanently. */
  lose(actor: number): void {
    this.endFault();
    this.cluster.crash(actor, 'refused');
  }

  /** Runs the client workload for `ms`, with a fault on at most one node at a time. */
  async work(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += ACTS_EVERY_MS) {
      this.append();
      if (this.random() < 0.1) this.createOrDelete(this.anyOf(this.names));
      if (this.fault === undefined && this.random() < 0.1)
        this.fault = { leftMs: this.random() * FAULT_MS, end: this.beginFault() };
      await this.pass(ACTS_EVERY_MS);
    }
  }

  /** Ends the faults and waits until all nodes match the catalogue and have all acknowledged events. */
  async agree(): Promise<void> {
    this.endFault();
    for (let ms = 0; this.disagreement !== undefined && ms < AGREED_WITHIN_MS; ms += 500) await this.pass(500);
    assert.equal(this.disagreement, undefined);
  }

  private get disagreement(): string | undefined {
    const state = this.leader?.state;
    if (state === undefined) return 'the cluster has no leader';
    const unnoticed = state.members.find(({ actor, isAway = false }) => isAway === this.cluster.nodes.has(actor));
    if (unnoticed !== undefined) return `the away flag of node ${unnoticed.actor} is outdated`;
    return this.invariants.disagreementWith(state);
  }

  /** Retries `call` on the current leader until it returns undefined. */
  private async insist(what: string, call: (leader: Cluster) => Promise<unknown> | undefined): Promise<void> {
    for (let ms = 0; ms < AGREED_WITHIN_MS; ms += 1000) {
      const { leader } = this;
      const called = leader && call(leader);
      if (leader !== undefined && called === undefined) return;
      called?.catch(mayBeRefused);
      await this.work(1000);
    }
    assert.fail(`not in time: ${what}; ${this.disagreement}`);
  }

  private async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += CHECKED_EVERY_MS) {
      await this.cluster.advance(CHECKED_EVERY_MS);
      this.cluster.said = [];
      this.invariants.check();
    }
    if (this.fault === undefined) return;
    this.fault.leftMs -= ms;
    if (this.fault.leftMs <= 0) this.endFault();
  }

  // Client workload

  private createOrDelete(name: string): void {
    const entry = this.leader?.streamNamed(name);
    if (entry !== undefined) this.leader?.deleteStream(entry.group).then(() => this.counts.deleted++, mayBeRefused);
    // Two clients try to create the same stream concurrently.
    for (const _ of [1, 2]) this.create(name);
  }

  private create(name: string): void {
    this.leader
      ?.createStream({ name, incarnation: 'b'.repeat(32), replicas: REPLICAS, unreachable: [] })
      .then(() => this.counts.created++, mayBeRefused);
  }

  private append(): void {
    const led = [...this.cluster.nodes.values()]
      .flatMap(({ streams }) => [...streams.all])
      .filter(({ group }) => group.role === 'leader' && group.id !== GROUP);
    for (let n = 0; n < Math.min(APPENDS_AT_ONCE, led.length); n++) {
      const stream = this.anyOf(led);
      stream.submit(batch()).then(({ firstCounter }) => {
        this.counts.appended++;
        this.invariants.noteAcknowledged(stream.group.id, firstCounter);
      }, mayBeRefused);
    }
  }

  // Faults

  /** Injects a random fault and returns a function that ends it. */
  private beginFault(): () => void {
    const { cluster } = this;
    const node = this.anyOf([...cluster.nodes.values()]);
    const kind = this.anyOf(['power', 'power', 'cut', 'catalogue', 'streams', 'low', 'full'] as const);
    this.counts.faults++;
    if (kind === 'power') {
      cluster.crash(node.actor, 'refused');
      // The commit index is persisted lazily, so the node restarts with an older catalogue than it had acted on.
      const disk = present(node.storage.disks.get(CLUSTER_GROUP), 'every node has group 0');
      disk.commitIndex = logIndex(Math.max(0, disk.commitIndex - Math.floor(this.random() * 8)));
      return () => cluster.start(node.actor);
    }
    if (kind === 'low' || kind === 'full') {
      node.groups.diskPressureChanged(kind);
      return () => node.groups.diskPressureChanged('ok');
    }
    if (kind === 'cut') {
      cluster.cut(node.actor);
      return () => cluster.heal();
    }
    cluster.holds = (letter) =>
      letter.to === node.actor && 'group' in letter && (letter.group === CLUSTER_GROUP) === (kind === 'catalogue');
    return () => cluster.deliver();
  }

  private endFault(): void {
    this.fault?.end();
    this.fault = undefined;
  }

  private get leader(): Cluster | undefined {
    return [...this.cluster.nodes.values()]
      .map(({ cluster }) => cluster)
      .filter(({ group, state }) => group.role === 'leader' && state.clusterId !== '')
      .sort((a, b) => b.group.term - a.group.term)[0];
  }

  private anyOf<Item>(items: readonly Item[]): Item {
    return present(items[Math.floor(this.random() * items.length)], 'there is at least one choice');
  }
}

/** Runs a history with five nodes and six streams, in which two nodes join and a founder leaves. */
export async function smallHistory(seed: number): Promise<StreamHistory['counts']> {
  const history = new StreamHistory(seed, { nodes: 5, streams: 6 });
  await history.begin();
  for (const actor of [4, 5]) {
    await history.join(actor);
    await history.work(4000);
  }
  await history.leave(2);
  await history.agree();
  return history.counts;
}

function hasMember({ state }: Cluster, actor: number): boolean {
  return state.members.some((member) => member.actor === actor);
}

function mayBeRefused(error: unknown): void {
  if (!(error instanceof FlotillaError)) throw error;
}
