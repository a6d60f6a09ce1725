/** Every indexed query must return the same result as a full scan, despite faults in the log and the index files. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, seededRandom } from '../../../src/base/index.ts';
import { packBody } from '../../../src/codecs/index.ts';
import { trackPromise } from '../../support/fakes/group-parts.ts';
import { GROUP, TestCluster } from '../../support/fakes/test-cluster.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { scaled } from '../../support/scale.ts';
import '../../support/varied-ids.ts';
import { RandomInputs } from '../../support/selection/random-inputs.ts';
import { addRandomTags, compareWithScan, loads } from './scan-model.ts';

const ACTORS = [FIRST_ACTOR, FIRST_ACTOR + 1, FIRST_ACTOR + 2];
const filesOf = (cluster: TestCluster, actor: number) => cluster.node(actor).storage.indexFiles(GROUP);

/** Appends one record of up to three batches. */
async function append(cluster: TestCluster, leader: number, draws: RandomInputs) {
  const stream = cluster.stream(leader);
  for (let batches = draws.pick([1, 1, 3]); batches > 0; batches--)
    trackPromise(stream.proposeFor(stream.group.self, packBody(draws.batch(stream.state.nextCounter))));
  await cluster.propagateCommit();
}

async function leaderAmong(cluster: TestCluster, actors: number[]) {
  const find = () => actors.filter((actor) => cluster.stream(actor).group.isEstablishedLeader);
  await cluster.advanceUntil('one node leads', 20_000, () => find().length === 1);
  return find()[0] ?? assert.fail();
}

function restart(cluster: TestCluster, actor: number, cutsPower: boolean) {
  const files = filesOf(cluster, actor);
  cluster.crash(actor, 'refused');
  if (cutsPower) files.cutPower();
  cluster.start(actor);
}

async function retain(cluster: TestCluster, leader: number, maxEvents: number) {
  trackPromise(cluster.stream(leader).changeSettings({ maxEvents }));
  await cluster.advance(2 * LIMITS.retentionCheckMs);
  trackPromise(cluster.stream(leader).changeSettings({ maxEvents: 1_000_000 }));
}

const FAULTS: Record<string, (cluster: TestCluster, leader: number, draws: RandomInputs) => unknown> = {
  retention: (cluster, leader, draws) => retain(cluster, leader, 50 + draws.below(1500)),
  async truncation(cluster, leader, draws) {
    cluster.cut(leader);
    await append(cluster, leader, draws);
    await append(
      cluster,
      await leaderAmong(
        cluster,
        ACTORS.filter((actor) => actor !== leader),
      ),
      draws,
    );
    cluster.heal();
    await cluster.advance(500);
  },
  async snapshot(cluster, leader, draws) {
    const { actor, storage } = cluster.node(FIRST_ACTOR + ((leader - FIRST_ACTOR + 1) % 3));
    const { snapshots } = storage;
    cluster.cut(actor);
    for (let count = 0; count < 5; count++) await append(cluster, leader, draws);
    await retain(cluster, leader, 2);
    const isCut = () => cluster.stream(leader).group.begin.index > cluster.stream(actor).group.tail.index;
    await cluster.advanceUntil('the log is compacted', 60_000, isCut);
    cluster.heal();
    await cluster.advanceUntil('a snapshot is installed', 20_000, () => storage.snapshots > snapshots);
  },
  async crash(cluster, leader, draws) {
    const actor = draws.pick(ACTORS);
    filesOf(cluster, actor).changesMax = filesOf(cluster, actor).changes.length + draws.below(40);
    for (let count = 0; count < 6; count++) await append(cluster, leader, draws);
    restart(cluster, actor, draws.random() < 0.5);
  },
  corruption(cluster, _, draws) {
    for (const actor of ACTORS) {
      const { files } = filesOf(cluster, actor);
      if (files.size === 0) continue;
      const [name, file] = draws.pick([...files]);
      const at = draws.below(file.content.length);
      const content = draws.pick([
        Buffer.from(file.content.map((byte, position) => (position % 997 === at % 997 ? byte ^ 4 : byte))),
        Buffer.from(file.content).fill(0, at),
        file.content.subarray(0, at),
        draws.pick([...files.values()]).content,
        undefined,
      ]);
      if (content === undefined) files.delete(name);
      else file.content = content;
      if (draws.random() < 0.4) restart(cluster, actor, false);
    }
  },
  async 'full disk'(cluster, leader, draws) {
    filesOf(cluster, leader).isFull = true;
    for (let count = 0; count < 10; count++) await append(cluster, leader, draws);
    await addRandomTags(cluster, leader, draws);
    await compareWithScan(cluster, leader, draws);
    filesOf(cluster, leader).isFull = false;
  },
};

for (let seed = 1; seed <= scaled(3, 150); seed++) {
  test(`indexed queries equal a full scan across faults, with seed ${seed}`, async () => {
    const draws = new RandomInputs(seededRandom(seed));
    const cluster = new TestCluster({
      founders: ACTORS,
      cacheBytes: 20_000,
      segmentBytes: [2048, 16_384, 131_072][seed % 3],
    });
    const faults = Object.values(FAULTS);
    loads.answered = 0;
    for (const fault of [...faults.map(() => draws.pick(faults)), ...faults]) {
      const leader = await leaderAmong(cluster, ACTORS);
      for (let count = draws.below(25); count >= 0; count--) await append(cluster, leader, draws);
      if (seed % 2 === 1) await addRandomTags(cluster, leader, draws);
      await compareWithScan(cluster, leader, draws);
      await fault(cluster, leader, draws);
      await cluster.propagateCommit();
      for (const actor of ACTORS) await compareWithScan(cluster, actor, draws);
    }
    assert.ok(loads.answered >= 10, `${loads.answered} loads returned events`);
  });
}

test('a crash in a flush or merge loses no durable run and changes no result', async () => {
  const fill = async (changesMax: number) => {
    const cluster = new TestCluster({ founders: [FIRST_ACTOR], cacheBytes: 1, segmentBytes: 512 });
    await cluster.elect(FIRST_ACTOR);
    filesOf(cluster, FIRST_ACTOR).changesMax = changesMax;
    const draws = new RandomInputs(seededRandom(7));
    for (let record = 0; record < 6; record++) {
      const events = Array.from({ length: 12 }, () => ({
        namespace: [...draws.namespace()].slice(0, 20).join(''),
        data: Buffer.alloc(50),
      }));
      await Promise.all([cluster.stream(FIRST_ACTOR).submit(packBody(events)), cluster.propagateCommit()]);
    }
    return cluster;
  };
  const { changes } = filesOf(await fill(Number.POSITIVE_INFINITY), FIRST_ACTOR);
  const end = changes.findLastIndex((change) => /^remove .*part$/.test(change)) + 1;
  const merge = changes.slice(0, end).findLastIndex((change) => /^create .*tmp$/.test(change));
  assert.ok(merge > 12 && end > merge, changes.join());
  for (let step = merge - 12; step <= end; step++) {
    for (const cutsPower of [false, true]) {
      const cluster = await fill(step);
      const files = filesOf(cluster, FIRST_ACTOR);
      restart(cluster, FIRST_ACTOR, cutsPower);
      await cluster.elect(FIRST_ACTOR);
      await compareWithScan(cluster, FIRST_ACTOR, new RandomInputs(seededRandom(step)));
      await cluster.settle();
      const firstRuns = files.changes.filter((change) => change === changes[0]);
      assert.equal(firstRuns.length, 1, `the index was rebuilt after ${changes[step - 1]}`);
      assert.ok(![...files.files.keys()].some((name) => name.endsWith('.tmp')));
    }
  }
});
