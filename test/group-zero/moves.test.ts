/**
 * Streams move as members join and leave, while nodes crash. At no moment a stream has fewer voters than it had, and
 * afterwards each node has the replicas that the catalogue gives it, and no others.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, FlotillaError, type GroupId, groupId, seededRandom } from '../../src/base/index.js';
import type { Cluster } from '../../src/cluster/index.js';
import { memberOf } from '../support/group-parts.js';
import { batch, TestCluster } from '../support/test-cluster.js';

const SEEDS = Number(process.env['GROUP_ZERO_SEEDS'] ?? 10);
const STREAMS = 6;
const FOUNDERS = [1, 2, 3];
const JOINING = [4, 5];
const REPLICAS = 3;
/** It is on every member. */
const DEFAULT = groupId(1);

class Run {
  readonly cluster: TestCluster;
  readonly counts = { crashes: 0, appended: 0 };
  private readonly random: () => number;
  private readonly acknowledged = new Map<GroupId, number>();

  constructor(seed: number) {
    this.random = seededRandom(seed);
    this.cluster = new TestCluster({
      founders: FOUNDERS,
      spares: JOINING,
      reconciles: true,
      // Some are down for longer, and their replicas move as well.
      replaceAfterMs: 1500,
      quiescence: true,
      random: seededRandom(seed + 2 ** 20),
    });
  }

  async begin(): Promise<void> {
    await this.cluster.advanceUntil('group 0 is led', 20_000, () => this.leader !== undefined);
    for (let made = 0; made < STREAMS; made++) {
      const created = { name: `stream-${made}`, incarnation: 'b'.repeat(32), replicas: REPLICAS, away: [] };
      await this.done(() => this.leader?.createStream(created));
    }
    await this.agree();
  }

  async join(actor: number): Promise<void> {
    const member = memberOf(actorId(actor));
    this.cluster.start(actor);
    await this.done((attempt) =>
      this.leader?.takeIn(member, { ...member, index: 100 * actor + attempt, by: 'key', signature: 'it' }),
    );
  }

  async leave(actor: number): Promise<void> {
    const isMember = (): boolean => this.leader?.state.members.some((each) => each.actor === actor) !== false;
    for (let rounds = 0; isMember() && rounds < 100; rounds++) {
      this.leader
        ?.remove(memberOf(actorId(actor)))
        .catch((error: unknown) => assert.ok(error instanceof FlotillaError));
      await this.work(1000);
    }
    assert.ok(!isMember(), `actor ${actor} has left`);
    this.cluster.crash(actor, 'refused');
  }

  /** Appends to all streams, and crashes one node at a time, each for a moment. */
  async work(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 100) {
      this.append();
      if (this.random() < 0.05) await this.crash();
      await this.pass(100);
    }
  }

  private async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 10) {
      await this.cluster.advance(10);
      this.requireVoters();
    }
  }

  private async crash(): Promise<void> {
    const actors = [...this.cluster.nodes.keys()];
    const actor = actors[Math.floor(this.random() * actors.length)] ?? 1;
    this.cluster.crash(actor, 'refused');
    this.counts.crashes++;
    await this.pass(this.random() * 3000);
    this.cluster.start(actor);
  }

  private append(): void {
    for (const { streams } of this.cluster.nodes.values())
      for (const stream of streams.all) {
        const { group } = stream;
        if (group.role !== 'leader' || group.id === DEFAULT) continue;
        stream.submit(batch()).then(
          ({ firstCounter }) => {
            this.counts.appended++;
            this.acknowledged.set(group.id, Math.max(firstCounter, this.acknowledged.get(group.id) ?? 0));
          },
          (error: unknown) => assert.ok(error instanceof FlotillaError),
        );
      }
  }

  /** By the latest committed configuration that a running node knows. */
  private requireVoters(): void {
    for (const { streams } of this.cluster.nodes.values())
      for (const { group } of streams.all) {
        if (group.id === DEFAULT || group.role !== 'leader') continue;
        const { voters } = group.members.committed;
        assert.ok(voters.length >= REPLICAS, `group ${group.id} has the voters ${voters}`);
      }
  }

  async agree(): Promise<void> {
    for (let rounds = 0; this.disagreement !== undefined && rounds < 300; rounds++) await this.pass(200);
    assert.equal(this.disagreement, undefined);
    for (const [group, counter] of this.acknowledged)
      for (const { streams } of this.cluster.nodes.values()) {
        const stream = streams.get(group);
        if (stream !== undefined) assert.ok(stream.state.nextCounter > counter, `group ${group} has lost an event`);
      }
  }

  private async done(run: (attempt: number) => Promise<unknown> | undefined): Promise<void> {
    let isDone = false;
    for (let attempt = 0; !isDone && attempt < 100; attempt++) {
      run(attempt)?.then(
        () => {
          isDone = true;
        },
        (error: unknown) => {
          assert.ok(error instanceof FlotillaError);
          if (error.code === 'ALREADY_EXISTS') isDone = true;
        },
      );
      await this.pass(500);
    }
    assert.ok(isDone);
  }

  private get leader(): Cluster | undefined {
    const clusters = [...this.cluster.nodes.values()].map(({ cluster }) => cluster);
    return clusters
      .filter(({ group, state }) => group.role === 'leader' && state.clusterId !== '')
      .sort((a, b) => b.group.term - a.group.term)[0];
  }

  get disagreement(): string | undefined {
    const { leader, cluster } = this;
    if (leader === undefined) return 'nobody leads the cluster';
    for (const node of cluster.nodes.values()) {
      const held = leader.state.streams.filter(
        ({ placement }) => placement === undefined || placement.replicas.includes(node.actor),
      );
      const wanted = [0, ...held.map(({ group }) => group)].join();
      const onDisk = node.storage.groups().toSorted((a, b) => a - b);
      if (onDisk.join() !== wanted) return `node ${node.actor} has groups ${onDisk}, not ${wanted}`;
      for (const { group, placement } of held) {
        const hosted = node.groups.group(group);
        if (placement === undefined || hosted === undefined) continue;
        if (hosted.leader !== placement.leader) return `${hosted.leader} leads group ${group}, not ${placement.leader}`;
        const { voters, outgoing, learners } = hosted.membership;
        const parts = [voters, outgoing, learners].map((each) => each.join()).join(';');
        if (parts !== `${placement.replicas.join()};;`) return `group ${group} has ${parts}, not ${placement.replicas}`;
      }
    }
    return undefined;
  }
}

test(`${SEEDS} histories of streams that move among crashes lose no voter and no event`, async (context) => {
  const total = { crashes: 0, appended: 0 };
  for (let seed = 1; seed <= SEEDS; seed++) {
    const run = new Run(seed);
    try {
      await run.begin();
      for (const actor of JOINING) {
        await run.join(actor);
        await run.work(2000);
      }
      await run.agree();
      await run.leave(2);
      await run.agree();
      for (const node of run.cluster.nodes.values()) assert.deepEqual(node.fatal, []);
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error });
    }
    for (const what of ['crashes', 'appended'] as const) total[what] += run.counts[what];
  }
  context.diagnostic(JSON.stringify(total));
  assert.ok(total.crashes > SEEDS && total.appended > 100 * SEEDS, JSON.stringify(total));
});
