import assert from 'node:assert/strict';
import { test } from 'node:test';
import { present } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { type AggregateSnapshot, type StreamSettings, snapshotCommand } from '../../src/state-machines/stream/index.ts';
import type { SaveOutcome, Stream } from '../../src/stream/index.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

class Harness {
  readonly cluster = new TestCluster({ segmentBytes: 64 * 1024 });
  private leader = 1;

  static async start(settings: StreamSettings = {}): Promise<Harness> {
    const harness = new Harness();
    await harness.cluster.elect(1);
    await harness.run(harness.stream.changeSettings(settings));
    return harness;
  }

  get stream(): Stream {
    return this.cluster.stream(this.leader);
  }

  async run<Result>(call: Promise<Result>): Promise<Result> {
    let isDone = false;
    void Promise.allSettled([call]).then(() => {
      isDone = true;
    });
    await this.cluster.settle();
    await this.cluster.advanceUntil('the call ends', 5000, () => isDone);
    return await call;
  }

  /** Appends an event and returns an aggregate snapshot that covers it. */
  async snapshot(key: number, bytes = 10): Promise<AggregateSnapshot> {
    const body = packBody([{ namespace: '/a', data: Buffer.from('x') }]);
    const { firstCounter, actor, index } = await this.run(this.stream.submit(body));
    const lastId = { counter: firstCounter, actor };
    const state = new Uint8Array(bytes);
    return { key: Uint8Array.of(key), firstCounter, lastId, lastIndex: index, state, account: 'cluster' };
  }

  save(snapshot: AggregateSnapshot, generation?: number): Promise<SaveOutcome> {
    return this.run(this.stream.aggregateSnapshots.save(snapshot, { generation }));
  }

  async has({ key }: AggregateSnapshot): Promise<boolean> {
    const { aggregateSnapshots, group } = this.stream;
    return (await this.run(aggregateSnapshots.find(key, group.commitIndex))) !== undefined;
  }

  async restartAll(): Promise<void> {
    const { cluster } = this;
    for (const actor of [1, 2, 3]) cluster.crash(actor, 'refused');
    for (const actor of [1, 2, 3]) cluster.start(actor);
    await cluster.advanceUntil('a leader is elected', 10_000, () => cluster.allHaveLeaders);
    this.leader = present(cluster.leaders()[0], 'there is a leader');
    await this.run(this.stream.group.confirmReadIndex());
  }
}

test('the snapshot size limit holds for concurrent saves, and after a restart or a discard', async () => {
  const harness = await Harness.start({ maxBytes: 100_000 });
  const snapshot = await harness.snapshot(0, 30_000);
  const saves = Array.from({ length: 20 }, (_, key) =>
    harness.stream.aggregateSnapshots.save({ ...snapshot, key: Uint8Array.of(key) }),
  );
  const outcomes = await harness.run(Promise.all(saves));
  assert.deepEqual(outcomes.sort(), [...new Array(17).fill('over-limit'), ...new Array(3).fill('saved')]);
  await harness.restartAll();
  assert.equal(await harness.save(await harness.snapshot(20, 30_000)), 'over-limit');
  await harness.run(harness.stream.aggregateSnapshots.discard());
  assert.equal(await harness.save(await harness.snapshot(20, 30_000)), 'over-limit');
  assert.equal(await harness.save(await harness.snapshot(20, 5000)), 'saved');
  assert.equal(harness.stream.first.firstCounter, 1);
});

test('index copies of small snapshots count toward the limit, and retention frees their space gradually', async () => {
  const harness = await Harness.start({ maxBytes: 220_000 });
  const fillUp = async (): Promise<number> => {
    let saved = 0;
    while ((await harness.save(await harness.snapshot(saved, 1000))) === 'saved') saved++;
    return saved;
  };
  assert.equal(await fillUp(), 101);
  assert.equal(harness.stream.state.snapshotLedger?.ranges.length, 64);
  await harness.run(harness.stream.changeSettings({ maxEvents: 52 }));
  await harness.cluster.advanceUntil('50 events are removed', 5000, () => harness.stream.first.firstCounter === 51);
  await harness.run(harness.stream.changeSettings({ maxEvents: -1 }));
  const saved = await fillUp();
  assert.ok(saved >= 47 && saved <= 50, `${saved} snapshots were saved`);
});

test('the snapshot limit derived from maxEvents is one maximum-size snapshot per retained event', async () => {
  const harness = await Harness.start({ maxEvents: 1 });
  const snapshot = await harness.snapshot(0, 600_000);
  assert.equal(await harness.save(snapshot), 'saved');
  assert.equal(await harness.save({ ...snapshot, key: Uint8Array.of(1) }), 'over-limit');
});

test('a discard is permanent, and rejects the saves of loads that started before it', async () => {
  const harness = await Harness.start();
  const [stored, racing, late] = [await harness.snapshot(1), await harness.snapshot(2), await harness.snapshot(3)];
  const { aggregateSnapshots: snapshots, group } = harness.stream;
  const { generation } = snapshots;
  await harness.save(stored, generation);
  assert.equal(await harness.has(stored), true);
  const discarded = snapshots.discard();
  const raced = assert.rejects(group.execute(snapshotCommand(group.self, racing, generation)), { outcome: 'outdated' });
  await harness.run(Promise.all([discarded, raced]));
  await harness.restartAll();
  assert.equal(await harness.has(stored), false);
  assert.equal(await harness.save(late, generation), 'outdated');
  assert.equal(await harness.save(await harness.snapshot(3), generation), 'outdated');
  assert.equal(await harness.save(stored, harness.stream.aggregateSnapshots.generation), 'saved');
  assert.equal(await harness.has(stored), true);
});

test('after a discard, a save without a generation is accepted only if it includes a newer event', async () => {
  const harness = await Harness.start();
  const before = await harness.snapshot(1);
  await harness.run(harness.stream.aggregateSnapshots.discard());
  assert.equal(await harness.save(before), 'outdated');
  assert.equal(await harness.save(await harness.snapshot(1)), 'saved');
});

test('a snapshot without an account is ignored and replaced under cluster version 5', async () => {
  const harness = await Harness.start();
  const snapshot = await harness.snapshot(1);
  const { group } = harness.stream;
  await harness.run(group.execute(snapshotCommand(group.self, { ...snapshot, account: undefined })));
  assert.equal(await harness.has(snapshot), false);
  assert.equal(await harness.save(snapshot), 'saved');
  assert.equal(await harness.has(snapshot), true);
});
