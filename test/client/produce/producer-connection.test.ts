import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FlotillaError, LIMITS, present } from '../../../src/base/index.ts';
import { ClientClock } from '../../../src/client/connection/clock.ts';
import { Hosts } from '../../../src/client/connection/hosts.ts';
import { NodeRecords } from '../../../src/client/connection/node-records.ts';
import type { ProduceLink } from '../../../src/client/produce/produce-link.ts';
import { ProducerConnection } from '../../../src/client/produce/producer-connection.ts';

const REFUSED = new FlotillaError('SHUTTING_DOWN', 'the node is stopping');

class FakeLink implements ProduceLink {
  readonly address: string;
  endedWith: FlotillaError | undefined;
  closed = false;

  constructor(address: string) {
    this.address = address;
  }

  readonly send = (): void => undefined;

  close(): void {
    this.closed = true;
  }
}

/** Wraps a producer connection so that the test controls its timers and the outcome of each connection attempt. */
class Harness {
  readonly dialled: {
    readonly address: string;
    readonly stand: (link: FakeLink) => void;
    readonly fail: (error: FlotillaError) => void;
  }[] = [];
  readonly tick: (ms: number) => void;
  private readonly hosts: Hosts;
  readonly keeper: ProducerConnection;

  constructor({ mock }: TestContext, ...hosts: string[]) {
    mock.timers.enable({ apis: ['setTimeout'] });
    this.tick = (ms) => mock.timers.tick(ms);
    this.hosts = new Hosts(hosts);
    const nothing = (): void => undefined;
    this.keeper = new ProducerConnection({
      hosts: this.hosts,
      clock: new ClientClock(),
      nodes: new NodeRecords(),
      openLink: (address) =>
        new Promise((resolve, reject) => this.dialled.push({ address, stand: resolve, fail: reject })),
      followLeader: true,
      connectTimeoutMs: 1000,
      onConnected: nothing,
      onReady: () => this.keeper.ensureConnected(),
      onFailedAttempt: nothing,
      onUnreachable: nothing,
    });
  }

  get addresses(): string[] {
    return this.dialled.map(({ address }) => address);
  }

  /** Completes a connection attempt, by default the latest. */
  async completeDial(attempt = -1): Promise<FakeLink> {
    const { address, stand } = present(this.dialled.at(attempt), 'a connection was attempted');
    const link = new FakeLink(address);
    stand(link);
    for (let turn = 0; turn < 5; turn++) await Promise.resolve();
    return link;
  }

  /** Fails the latest connection attempt. */
  async failDial(): Promise<void> {
    present(this.dialled.at(-1), 'a connection was attempted').fail(REFUSED);
    for (let turn = 0; turn < 5; turn++) await Promise.resolve();
  }

  async opened(): Promise<FakeLink> {
    this.keeper.ensureConnected();
    const link = await this.completeDial();
    assert.equal(this.keeper.open, link);
    this.keeper.succeeded();
    return link;
  }
}

test('fails over immediately after the first rejection, and backs off after the second', async (context) => {
  const scene = new Harness(context, 'a:1', 'b:1', 'c:1');
  const first = await scene.opened();
  scene.keeper.leave(first, REFUSED);
  scene.keeper.finishDraining();
  scene.tick(0);
  assert.deepEqual(scene.addresses, ['a:1', 'b:1']);
  const second = await scene.completeDial();
  scene.keeper.leave(second, REFUSED);
  scene.keeper.finishDraining();
  scene.tick(0);
  assert.deepEqual(scene.addresses, ['a:1', 'b:1']);
  scene.tick(LIMITS.clientBackoffMaxMs);
  assert.deepEqual(scene.addresses, ['a:1', 'b:1', 'c:1']);
});

test('backs off before reconnecting to the only host', async (context) => {
  const scene = new Harness(context, 'a:1');
  const link = await scene.opened();
  scene.keeper.lost(link, REFUSED);
  scene.tick(0);
  assert.deepEqual(scene.addresses, ['a:1']);
  scene.tick(LIMITS.clientBackoffMaxMs);
  assert.deepEqual(scene.addresses, ['a:1', 'a:1']);
});

for (const state of ['drains', 'pauses', 'connects elsewhere'] as const) {
  test(`completes a switch to the leader after a rejection, while the client ${state}`, async (context) => {
    const scene = new Harness(context, 'a:1', 'c:1', 'b:1');
    const link = await scene.opened();
    scene.keeper.leaderKnown(link, 'b:1');
    scene.keeper.leave(link, REFUSED);
    if (state !== 'drains') scene.keeper.finishDraining();
    if (state === 'connects elsewhere') scene.tick(0);
    const leader = await scene.completeDial(1);
    if (state === 'drains') scene.keeper.finishDraining();
    assert.equal(scene.keeper.open, leader);
    assert.equal(link.closed, true);
    scene.tick(LIMITS.clientListenMs);
    assert.deepEqual(scene.addresses, state === 'connects elsewhere' ? ['a:1', 'b:1', 'c:1'] : ['a:1', 'b:1']);
    if (state === 'connects elsewhere')
      assert.equal((await scene.completeDial(2)).closed, true, 'the redundant link is closed');
    assert.equal(scene.keeper.open, leader);
    assert.equal(leader.closed, false);
  });
}

test('uses the open link to the leader if its node is lost during the switch', async (context) => {
  const scene = new Harness(context, 'a:1', 'b:1');
  const link = await scene.opened();
  scene.keeper.leaderKnown(link, 'b:1');
  const leader = await scene.completeDial();
  assert.equal(scene.keeper.draining, true);
  scene.keeper.lost(link, REFUSED);
  assert.equal(scene.keeper.open, leader);
});

test('connects to the new leader if the leader changes during the switch', async (context) => {
  const scene = new Harness(context, 'a:1', 'b:1', 'c:1');
  const link = await scene.opened();
  scene.keeper.leaderKnown(link, 'b:1');
  const former = await scene.completeDial();
  scene.keeper.lost(link, new FlotillaError('OUTCOME_UNKNOWN', 'c:1 leads now', { leader: 'c:1' }), true);
  scene.tick(0);
  assert.equal(former.closed, true);
  assert.deepEqual(scene.addresses, ['a:1', 'b:1', 'c:1']);
});

test('tries a third node if its node is unresponsive and the leader is unreachable', async (context) => {
  const scene = new Harness(context, 'a:1', 'b:1', 'c:1');
  const link = await scene.opened();
  scene.keeper.leaderKnown(link, 'b:1');
  await scene.failDial();
  scene.keeper.lost(link, new FlotillaError('OUTCOME_UNKNOWN', 'a:1 has not responded'));
  scene.tick(0);
  assert.deepEqual(scene.addresses, ['a:1', 'b:1', 'c:1']);
});

test('tries another node before a recently deposed leader, which may be partitioned', async (context) => {
  const scene = new Harness(context, 'a:1', 'b:1', 'c:1', 'd:1');
  const first = await scene.opened();
  for (const leader of ['b:1', 'd:1']) scene.keeper.leaderKnown(first, leader);
  scene.keeper.lost(first, REFUSED);
  scene.tick(LIMITS.clientBackoffMaxMs);
  assert.equal(scene.addresses.at(-1), 'c:1');
});

test('does not redial an unreachable leader until it is elected again', async (context) => {
  const scene = new Harness(context, 'a:1');
  const link = await scene.opened();
  scene.keeper.leaderKnown(link, 'b:1');
  await scene.failDial();
  scene.keeper.leaderKnown(link, 'b:1');
  assert.deepEqual(scene.addresses, ['a:1', 'b:1']);
  scene.keeper.leaderKnown(link, 'a:1');
  scene.keeper.leaderKnown(link, 'b:1');
  assert.deepEqual(scene.addresses, ['a:1', 'b:1', 'b:1']);
});

test('a producer cancels its switch to the leader if its own node becomes the leader', async (context) => {
  const scene = new Harness(context, 'a:1', 'b:1', 'c:1');
  const link = await scene.opened();
  scene.keeper.leaderKnown(link, 'b:1');
  const former = await scene.completeDial();
  scene.keeper.leaderKnown(link, 'a:1');
  assert.equal(former.closed, true);
  scene.keeper.lost(link, new FlotillaError('OUTCOME_UNKNOWN', 'a:1 leads now', { leader: 'a:1' }), true);
  scene.tick(LIMITS.clientBackoffMaxMs);
  assert.deepEqual(scene.addresses, ['a:1', 'b:1', 'a:1', 'a:1']);
});

test('dials the new leader if the leader changes during a dial', async (context) => {
  const scene = new Harness(context, 'a:1');
  const link = await scene.opened();
  scene.keeper.leaderKnown(link, 'b:1');
  scene.keeper.leaderKnown(link, 'c:1');
  assert.equal((await scene.completeDial()).closed, true);
  assert.deepEqual(scene.addresses, ['a:1', 'b:1', 'c:1']);
});

test('eventually returns to a leader that was unresponsive, even without a new leader hint', async (context) => {
  let nowMs = 0;
  context.mock.method(performance, 'now', () => nowMs);
  const scene = new Harness(context, 'a:1', 'b:1');
  const first = await scene.opened();
  scene.keeper.leaderKnown(first, 'a:1');
  scene.keeper.onTimeout(first);
  scene.keeper.lost(first, new FlotillaError('OUTCOME_UNKNOWN', 'no answer'));
  scene.tick(LIMITS.clientBackoffMaxMs);
  scene.keeper.leaderKnown(await scene.completeDial(), 'a:1');
  scene.keeper.succeeded();
  assert.deepEqual(scene.addresses, ['a:1', 'b:1']);
  nowMs += 10_000;
  scene.keeper.succeeded();
  const back = await scene.completeDial();
  scene.keeper.succeeded();
  scene.keeper.finishDraining();
  assert.deepEqual(scene.addresses, ['a:1', 'b:1', 'a:1']);
  assert.equal(scene.keeper.open, back);
});

test('extends the response timeout if batches succeed only on their retry', (context) => {
  const timeAfter = (wasSentBefore: boolean): number => {
    const { keeper } = new Harness(context, 'a:1', 'b:1');
    for (const address of ['a:1', 'b:1']) {
      keeper.onTimeout(new FakeLink(address));
      keeper.succeeded({ wasSentBefore });
    }
    context.mock.timers.reset();
    return keeper.overdueMs;
  };
  assert.equal(timeAfter(true), 3 * timeAfter(false));
});
