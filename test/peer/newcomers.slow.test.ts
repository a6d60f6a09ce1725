/** A node accepts members that were added while it was offline if a member that it knows vouches for them. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { logIndex, type Member, term, type Voucher } from '../../src/base/index.ts';
import { vouch } from '../../src/codecs/index.ts';
import type { Logger } from '../../src/raft-group/index.ts';
import { freePort } from '../support/processes/free-ports.ts';
import {
  CLUSTER,
  GROUP,
  heartbeat,
  keyOf,
  linked,
  makeMembers,
  newInstance,
  silentLogger,
  startNode,
  type TestNode,
  until,
} from './peer-fixture.ts';

/** Returns a logger that collects rejections, which are logged at error level. */
function refusalLogger(): { readonly lines: readonly string[]; readonly logger: Logger } {
  const lines: string[] = [];
  return {
    lines,
    logger: { ...silentLogger, error: (fields) => void lines.push(String((fields as { error?: unknown }).error)) },
  };
}

/** Returns a voucher, signed by `by`, stating that it added `member` at `index`. */
const voucherFor = (member: Member, index: number, by: Member): Voucher =>
  vouch(keyOf(by), CLUSTER, { ...member, index });

const freeAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

const hears = (node: TestNode, from: Member): boolean => node.received.some((received) => received.from === from.actor);

async function assertAccepted(sender: TestNode, node: TestNode): Promise<void> {
  await linked(sender, node.member);
  sender.links.send(node.member.actor, GROUP, heartbeat(1), []);
  await until(() => hears(node, sender.member), `actor ${node.member.actor} receives from ${sender.member.actor}`);
}

/** Starts a node, waits for a rejection in `lines` that matches `words`, and stops the node. */
async function isRefused(
  context: TestContext,
  sender: Parameters<typeof startNode>[1],
  { words, lines }: { readonly words: RegExp; readonly lines: readonly string[] },
): Promise<void> {
  const node = await startNode(context, sender);
  await until(() => lines.some((line) => words.test(line)), `it is rejected: ${words}`);
  assert.ok(!node.linkStates.some(({ state }) => state === 'open'));
  await node.kill();
}

test('accepts a new node with a join voucher and keeps its link when it becomes a member', async (context) => {
  const [one, two, three] = await makeMembers(3);
  assert.ok(one !== undefined && two !== undefined && three !== undefined);
  const a = await startNode(context, { members: [one, two], self: one });
  const newcomer = await startNode(context, {
    members: [one, two, three],
    self: three,
    vouchers: [voucherFor(three, 7, two)],
  });
  await assertAccepted(newcomer, a);
  await linked(a, three);
  a.links.setMembers([one, two, three]);
  assert.equal(a.links.states().get(three.actor), 'open', 'the existing link is kept');
  a.links.setMembers([one, two]);
  await until(() => newcomer.links.states().get(one.actor) !== 'open', 'it is disconnected after its removal');
});

test('rejects a new node with a missing or forged join voucher', async (context) => {
  const [one, two, three, four] = await makeMembers(4);
  assert.ok(one !== undefined && two !== undefined && three !== undefined && four !== undefined);
  const { lines, logger } = refusalLogger();
  await startNode(context, { members: [one, two], self: one, logger });
  const self = { members: [one, three], self: three };
  await isRefused(context, self, { words: /no known member vouches for it/, lines });
  const forged: readonly [string, Voucher][] = [
    ['by itself', voucherFor(three, 7, three)],
    ['by a non-member', voucherFor(three, 7, four)],
    ['for another actor id', { ...voucherFor({ ...three, actor: four.actor }, 7, two), actor: three.actor }],
    ['for another data directory', { ...voucherFor(four, 7, two), actor: three.actor, instance: three.instance }],
    ['for another index', { ...voucherFor(three, 7, two), index: 8 }],
    ['in another cluster', vouch(keyOf(two), 'd'.repeat(32), { ...three, index: 7 })],
    ['with a malformed signature', { ...voucherFor(three, 7, two), signature: 'AAAA' }],
  ];
  for (const [what, voucher] of forged) {
    let calls = 0;
    const node = await startNode(context, {
      members: [one, two],
      self: { ...one, address: await freeAddress() },
      onCall: () => void calls++,
    });
    const other = await startNode(context, {
      members: [node.member, three],
      self: { ...three, address: await freeAddress() },
      vouchers: [voucher],
    });
    await until(() => calls >= 3, `${what}: it has retried several times`);
    assert.ok(!other.linkStates.some(({ state }) => state === 'open'), what);
    assert.deepEqual(node.received, [], what);
    await Promise.all([node.kill(), other.kill()]);
  }
});

test('a new node replaces the member with its actor id, and the old member is then rejected', async (context) => {
  const [one, two, three] = await makeMembers(3);
  assert.ok(one !== undefined && two !== undefined && three !== undefined);
  const replaced: Member = { ...three, instance: newInstance() };
  const { lines, logger } = refusalLogger();
  // The Raft group's log still lists the old instance.
  const configuredNode = (): Member => three;
  const a = await startNode(context, { members: [one, two, three], self: one, logger, configuredNode });
  const first = await startNode(context, { members: [one, two, three], self: three });
  await assertAccepted(first, a);
  await first.kill();
  a.received.length = 0;
  const second = await startNode(context, {
    members: [one, two, replaced],
    self: replaced,
    vouchers: [voucherFor(replaced, 7, two)],
  });
  await assertAccepted(second, a);
  await until(() => a.links.states().get(replaced.actor) === 'open', 'the reverse link is open');

  const vote = { type: 'vote-response', term: term(1), granted: true, preVote: false } as const;
  const campaign = {
    type: 'vote-request',
    term: term(1),
    lastIndex: logIndex(1),
    lastTerm: term(1),
    preVote: false,
  } as const;
  assert.ok(second.links.send(one.actor, GROUP, vote, []));
  assert.ok(second.links.send(one.actor, GROUP, { ...campaign, leadershipTransfer: false }, []));
  await until(() => a.received.some(({ message }) => message.type === 'vote-request'), 'its vote request is delivered');
  assert.ok(
    !a.received.some(({ message }) => message.type === 'vote-response'),
    'its vote would count for its predecessor',
  );
  assert.ok(a.links.send(replaced.actor, GROUP, vote, []), 'responses can be sent to it');
  assert.equal(
    a.links.send(replaced.actor, GROUP, { ...campaign, leadershipTransfer: false }, []),
    false,
    'no vote request is sent to it',
  );
  await second.kill();
  await isRefused(
    context,
    { members: [one, two, three], self: three, bootCounter: 2 },
    { words: /only the most recently added one/, lines },
  );
});

test('rejects a new node whose join voucher predates the last member added locally', async (context) => {
  const [one, two, three, four] = await makeMembers(4);
  assert.ok(one !== undefined && two !== undefined && three !== undefined && four !== undefined);
  const { lines, logger } = refusalLogger();
  // Actor 4 was added at index 9, and that membership lacks actor 3, so actor 3 was removed in between.
  await startNode(context, { members: [one, two, four], self: one, logger, vouchers: [voucherFor(four, 9, two)] });
  await isRefused(
    context,
    { members: [one, three], self: three, vouchers: [voucherFor(three, 7, two)] },
    { words: /no known member vouches/, lines },
  );
});

test('accepts a new node through a chain of join vouchers', async (context) => {
  const [one, two, three, four] = await makeMembers(4);
  assert.ok(one !== undefined && two !== undefined && three !== undefined && four !== undefined);
  const a = await startNode(context, { members: [one, two], self: one });
  // Node 2 added node 3, which later became leader and added node 4. None of node 1's known peers is still a member.
  const vouchers = [voucherFor(three, 7, two), voucherFor(four, 12, three)];
  const newcomer = await startNode(context, { members: [one, three, four], self: four, vouchers });
  await assertAccepted(newcomer, a);
});
