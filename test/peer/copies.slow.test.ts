/** Tests how a node distinguishes a copy of a peer from the restarted or moved peer. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Member } from '../../src/base/index.ts';
import { SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { RpcDiscoveryClient } from '../../src/peer/index.ts';
import { freePorts } from '../support/processes/free-ports.ts';
import {
  CLUSTER,
  keyOf,
  linked,
  makeMembers,
  newInstance,
  portOf,
  RememberedBoots,
  recordingLogger,
  startNode,
  type TestNode,
  type TestNodeOptions,
  until,
} from './peer-fixture.ts';

const idOf = (digit: string): string => digit.repeat(16);

/** A history with one boot for each hexadecimal digit. */
const booted = (digits: string) => ({ bootCounter: digits.length, boots: [...digits].map(idOf) });

async function moved(member: Member): Promise<Member> {
  const [port] = await freePorts(1);
  return { ...member, address: `127.0.0.1:${port}` };
}

/** Links the first two of three members, both in their second boot. */
async function running(context: TestContext) {
  const members = await makeMembers(3);
  const [one, two, three] = members;
  assert.ok(one !== undefined && two !== undefined && three !== undefined);
  const start = (self: Member, options: Partial<TestNodeOptions>): Promise<TestNode> =>
    startNode(context, { members, self, ...options });
  const memory = new RememberedBoots();
  const first = await start(one, { memory, ...booted('12') });
  const second = await start(two, booted('12'));
  await linked(first, two);
  await linked(second, one);
  return { one, two, three, first, second, memory, start };
}

async function assertRefused(copy: TestNode): Promise<void> {
  const wasAccepted = (): boolean => copy.linkStates.some(({ state }) => state === 'open');
  await until(() => copy.fatal.length > 0 || wasAccepted(), 'a peer has decided');
  assert.equal(copy.fatal[0]?.reason, 'COPIED_DIRECTORY');
  assert.equal(wasAccepted(), false);
}

for (const [what, history] of Object.entries({
  'a copy': booted('12c'),
  'a copy from an earlier boot': booted('1c'),
  'a copy that has restarted many times': { bootCounter: 500, boots: [idOf('c')] },
})) {
  test(`${what} is refused while its original answers, and nothing about it is recorded`, async (context) => {
    const { two, first, memory, start } = await running(context);
    await assertRefused(await start(await moved(two), history));
    assert.deepEqual(memory.lastBoot(two.instance), { bootCounter: 2, bootId: idOf('2') });
    assert.equal(first.links.located(two).address, two.address);
  });
}

test("a copy that advertises its original's address is refused", async (context) => {
  const { two, start } = await running(context);
  await assertRefused(await start(two, { port: portOf(await moved(two)), ...booted('12c') }));
});

test("a copy that advertises its original's address does not displace it during a restart", async (context) => {
  const { one, two, first, second, memory, start } = await running(context);
  await second.kill();
  await until(() => !first.links.isLinkedWith(two), 'the link has closed');
  const { logger, lines } = recordingLogger('error');
  const copy = await start(two, { logger, port: portOf(await moved(two)), ...booted('12c') });
  await until(() => copy.links.isLinkedWith(one) || lines.length > 0, 'the peer has answered');
  assert.deepEqual(memory.lastBoot(two.instance), { bootCounter: 2, bootId: idOf('2') });
  const restarted = await start(two, booted('123'));
  await linked(restarted, one);
  await assertRefused(copy);
  assert.deepEqual(restarted.fatal, []);
});

test('a refused copy that keeps dialing stays refused while its original restarts', async (context) => {
  const { one, two, second, start } = await running(context);
  const copy = await start(await moved(two), booted('12c'));
  await assertRefused(copy);
  await second.kill();
  copy.fatal.length = 0;
  await assertRefused(copy);
  const restarted = await start(two, booted('123'));
  await linked(restarted, one);
  assert.deepEqual(restarted.fatal, []);
});

test('a resyncing node cannot replace a running member, including the one that it asks', async (context) => {
  const { one, two } = await running(context);
  const discovery = new RpcDiscoveryClient(undefined);
  context.after(() => discovery.keep(new Set()));
  for (const original of [one, two]) {
    const self = { ...(await moved(original)), instance: newInstance() };
    const hello = {
      ...self,
      ...booted('c'),
      clusterId: CLUSTER,
      versions: SUPPORTED_VERSIONS,
      link: 'control',
    } as const;
    const joining = discovery.join(one.address, one, { hello, key: keyOf(self), predecessor: keyOf(original) });
    await assert.rejects(joining, { reason: 'COPIED_DIRECTORY' });
  }
});

test('a member that restarts at once is accepted, at its address or at another', async (context) => {
  const { one, two, second, start } = await running(context);
  await second.kill();
  const restarted = await start(two, booted('123'));
  await linked(restarted, one);
  await restarted.kill();
  const elsewhere = await start(await moved(two), booted('1234'));
  await linked(elsewhere, one);
  assert.deepEqual([...restarted.fatal, ...elsewhere.fatal], []);
});

test('a copy of a stopped member is refused if it was linked with a copy of a running one', async (context) => {
  const { two, three, second, start } = await running(context);
  const memory = new RememberedBoots();
  await memory.recordBoot(two.instance, { bootCounter: 3, bootId: idOf('c') });
  const copy = await start(await moved(three), { memory, ...booted('12c') });
  await assertRefused(copy);
  assert.deepEqual(second.fatal, []);
});

test('a moved member that has missed restarts of its peers is accepted', async (context) => {
  const { one, two, three, start } = await running(context);
  const memory = new RememberedBoots();
  await memory.recordBoot(two.instance, { bootCounter: 1, bootId: idOf('1') });
  const third = await start(await moved(three), { memory, ...booted('12') });
  await linked(third, one);
  await linked(third, two);
  assert.deepEqual(third.fatal, []);
});
