/** Tests rollback detection from a peer's recorded boot counters, and fetching records from other members. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, LIMITS, logIndex, type Member } from '../../src/base/index.ts';
import { requireLaterBoot } from '../../src/peer/hello.ts';
import {
  GROUP,
  heartbeat,
  linked,
  makeAppend,
  makeMembers,
  RememberedBoots,
  startNode,
  type TestNode,
  until,
} from './peer-fixture.ts';

const isOpen = (node: TestNode, peer: Member): boolean => node.links.states().get(peer.actor) === 'open';

const BOOTS = ['a', 'b', 'c', 'd'].map((id) => id.repeat(16));

/** Lets node 1 record boot 5 of node 2, then restarts node 2 with the options in `second`. */
async function comesBack(context: Parameters<typeof startNode>[0], second: Partial<Parameters<typeof startNode>[1]>) {
  const [one, two] = await makeMembers(2);
  assert.ok(one !== undefined && two !== undefined);
  const members = [one, two];
  const memory = new RememberedBoots();
  const a = await startNode(context, { members, self: one, memory });
  const first = await startNode(context, { members, self: two, bootCounter: 5, boots: BOOTS.slice(0, 2) });
  await linked(first, one);
  await first.kill();
  return { a, one, two, b: await startNode(context, { members, self: two, ...second }) };
}

for (const [what, second] of Object.entries({
  'an older boot': { bootCounter: 4, boots: BOOTS.slice(0, 1) },
  'a different boot of the same number': { bootCounter: 5, boots: [BOOTS[0] ?? '', BOOTS[2] ?? ''] },
  'a later boot whose history lacks the recorded one': {
    bootCounter: 6,
    boots: [BOOTS[0] ?? '', BOOTS[2] ?? '', BOOTS[3] ?? ''],
  },
})) {
  test(`a node with ${what} gets ROLLED_BACK and processes no messages`, async (context) => {
    const { a, two, b } = await comesBack(context, second);
    // Node 2 must not process node 1's messages, because node 1 has not accepted its hello.
    const asking = setInterval(() => a.links.send(two.actor, GROUP, heartbeat(1), []), 1);
    await until(() => b.fatal.length > 0, 'it gets ROLLED_BACK');
    clearInterval(asking);
    assert.equal(b.fatal[0]?.code, 'ROLLED_BACK');
    assert.deepEqual(b.received, []);
    assert.ok(!b.linkStates.some(({ state }) => state === 'open'));
  });
}

test('accepts a node with a higher boot counter', async (context) => {
  const { b, one } = await comesBack(context, { bootCounter: 7, boots: BOOTS });
  await linked(b, one);
});

test("holds a peer's messages until that peer has accepted this node's hello", async (context) => {
  const [one, two] = await makeMembers(2);
  assert.ok(one !== undefined && two !== undefined);
  let remember: () => void = () => undefined;
  const remembered = new Promise<void>((resolve) => {
    remember = resolve;
  });
  const memory = new RememberedBoots();
  // Node 1 accepts node 2 only after recording its boot, which the test delays.
  const slow = { lastBoot: (instance: string) => memory.lastBoot(instance), recordBoot: async () => await remembered };
  const a = await startNode(context, { members: [one, two], self: one, memory: slow });
  const b = await startNode(context, { members: [one, two], self: two });
  await until(() => isOpen(a, two), 'node 1 has been accepted');
  a.links.send(two.actor, GROUP, heartbeat(1), []);
  await until(() => b.linkStates.length > 0 || a.links.send(two.actor, GROUP, heartbeat(1), []), 'it was sent');
  assert.deepEqual(b.received, []);
  remember();
  await until(() => b.received.length > 0, 'the message is delivered');
});

test('a member can fetch records from a peer, but a non-member cannot', async (context) => {
  const { records } = makeAppend(3);
  const [one, two, three] = await makeMembers(3);
  assert.ok(one !== undefined && two !== undefined && three !== undefined);
  const a = await startNode(context, { members: [one, two], self: one });
  await startNode(context, {
    members: [one, two],
    self: two,
    onFetch: async (_group, from, to) => records.filter(({ index }) => index >= from && index <= to),
  });
  await linked(a, two);
  const fetched = await a.links.fetchFrom(two.actor, GROUP, { from: logIndex(2), to: logIndex(3) });
  assert.deepEqual(
    fetched.map(({ checksum }) => checksum),
    records.slice(1).map(({ checksum }) => checksum),
  );
  const stranger = await startNode(context, { members: [three, { ...two, instance: 'f'.repeat(32) }], self: three });
  await assert.rejects(stranger.links.fetchFrom(two.actor, GROUP, { from: logIndex(2), to: logIndex(3) }), {
    code: 'FOREIGN_NODE',
  });
});

test('an implausible jump of the boot counter fails with FOREIGN_NODE, not ROLLED_BACK', () => {
  const lastBoot = { bootCounter: 5, bootId: BOOTS[1] ?? '' };
  const after = (starts: number) => ({ actor: actorId(2), bootCounter: 5 + starts, boots: BOOTS });
  requireLaterBoot(after(LIMITS.longestJump), lastBoot);
  assert.throws(() => requireLaterBoot(after(LIMITS.longestJump + 1), lastBoot), { code: 'FOREIGN_NODE' });
});
