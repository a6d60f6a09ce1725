/**
 * Creates and deletes streams while nodes crash and are isolated at random times. Afterwards, each node must have
 * exactly the Raft groups in the catalogue, and every stream must have a leader.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, FlotillaError, groupId, LIMITS, seededRandom } from '../../src/base/index.ts';
import type { Cluster } from '../../src/cluster/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import type { Proposed } from '../../src/state-machines/index.ts';
import { type PromiseState, trackPromise } from '../support/fakes/group-parts.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';
import { scaled } from '../support/scale.ts';

const SEEDS = Number(process.env['GROUP_ZERO_SEEDS'] ?? scaled(10, 60));
const STEPS = 40;
const ACTORS = [1, 2, 3];

class Run {
  readonly cluster: TestCluster;
  readonly counts = { made: 0, deleted: 0, crashes: 0 };
  private readonly random: () => number;
  private names = 0;

  constructor(seed: number) {
    this.random = seededRandom(seed);
    this.cluster = new TestCluster({ reconciles: true, quiescence: true, random: seededRandom(seed + 2 ** 20) });
  }

  async act(): Promise<void> {
    const { cluster } = this;
    const actor = 1 + Math.floor(this.random() * 3);
    const choice = this.random();
    if (choice < 0.4) this.create();
    else if (choice < 0.6) this.delete();
    else if (choice < 0.75) this.crash(actor);
    else if (choice < 0.8) for (const each of ACTORS) this.crash(each);
    else if (choice < 0.85) cluster.cut(actor);
    else this.heal();
    // Short steps often interrupt an operation in progress.
    await cluster.advance(Math.floor(this.random() * (this.random() < 0.5 ? 5 : 800)));
  }

  async settle(): Promise<void> {
    this.heal();
    await this.cluster.advanceUntil('all nodes match the catalogue', 60_000, () => this.disagreement === undefined);
    assert.equal(this.disagreement, undefined);
  }

  private get leader(): Cluster | undefined {
    const clusters = [...this.cluster.nodes.values()].map(({ cluster }) => cluster);
    return clusters.find(({ group, state }) => group.role === 'leader' && state.clusterId !== '');
  }

  private create(): void {
    const name = `stream-${this.names++ % 5}`;
    const created = { name, incarnation: 'b'.repeat(32), replicas: 3, unreachable: [] };
    this.count('made', this.leader?.createStream(created));
  }

  private delete(): void {
    const { leader } = this;
    const entry = leader?.state.streams.find(({ placement }) => placement !== undefined);
    if (entry !== undefined) this.count('deleted', leader?.deleteStream(entry.group));
  }

  private count(what: 'made' | 'deleted', done: Promise<void> | undefined): void {
    done?.then(
      () => this.counts[what]++,
      (error: unknown) => assert.ok(error instanceof FlotillaError),
    );
  }

  private crash(actor: number): void {
    if (!this.cluster.nodes.has(actorId(actor))) return;
    this.cluster.crash(actor, 'refused');
    this.counts.crashes++;
  }

  private heal(): void {
    this.cluster.heal();
    for (const actor of ACTORS) if (!this.cluster.nodes.has(actorId(actor))) this.cluster.start(actor);
  }

  private get disagreement(): string | undefined {
    const { leader, cluster } = this;
    if (leader === undefined) return 'the cluster has no leader';
    const wanted = [0, ...leader.state.streams.map(({ group }) => group)].join();
    for (const node of cluster.nodes.values()) {
      const onDisk = node.storage.groups().toSorted((a, b) => a - b);
      if (onDisk.join() !== wanted) return `node ${node.actor} has groups ${onDisk}, not ${wanted}`;
      for (const group of onDisk) {
        const hosted = node.groups.group(group);
        if (hosted?.leader === undefined) return `node ${node.actor} knows no leader of group ${group}`;
      }
    }
    return undefined;
  }
}

test(`${SEEDS} histories of stream creation, deletion and crashes match the catalogue`, async (context) => {
  const total = { made: 0, deleted: 0, crashes: 0 };
  for (let seed = 1; seed <= SEEDS; seed++) {
    const run = new Run(seed);
    try {
      for (let step = 0; step < STEPS; step++) await run.act();
      await run.settle();
      for (const node of run.cluster.nodes.values()) assert.deepEqual(node.fatal, []);
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error });
    }
    for (const what of ['made', 'deleted', 'crashes'] as const) total[what] += run.counts[what];
  }
  context.diagnostic(JSON.stringify(total));
  assert.ok(total.made > 5 * SEEDS && total.deleted > 2 * SEEDS && total.crashes > 5 * SEEDS, JSON.stringify(total));
});

test('a stream created with a writer never accepts events from others, even during startup', async () => {
  const cluster = new TestCluster({ reconciles: true });
  const { cluster: leader, streams } = cluster.node(1);
  await cluster.advanceUntil('it leads the cluster', 5000, () => leader.group.role === 'leader', 1);
  const validation = { schemas: [], writer: 'books' };
  const created = {
    name: 'ledger',
    incarnation: 'b'.repeat(32),
    replicas: 3,
    unreachable: [],
    initialSettings: { validation },
  };
  const making = leader.createStream(created);
  const fates: PromiseState<Proposed>[] = [];
  const batch = packBody([{ namespace: '/a', data: Buffer.from('x') }]);
  const group = groupId(2);
  while (streams.get(group)?.state.settings === undefined) {
    for (const node of cluster.nodes.values()) {
      const stream = node.streams.get(group);
      if (stream !== undefined) fates.push(trackPromise(stream.submit(batch)));
    }
    // Delay messages, so that a batch is submitted between every two message deliveries.
    cluster.holds = () => true;
    await cluster.advance(1);
    cluster.deliver();
  }
  await cluster.advance(LIMITS.outcomeWaitMs);
  await making;
  const codes = new Set(fates.map(({ code, state }) => code ?? state));
  assert.ok(codes.has('NOT_READY') && !codes.has('resolved'), [...codes].join());
});
