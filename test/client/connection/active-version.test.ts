import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { FIRST_VERSION, VERSION_4, VERSION_7 } from '../../../src/base/index.js';
import { clientOf, cluster } from '../../support/fakes/fake-cluster.js';

/** Appends with a key to a cluster that activates its version after six seconds. */
async function appendBeforeActivation(
  context: TestContext,
  members: number,
  activeVersion: number,
  timeoutMs = 30_000,
) {
  const { nodes } = await cluster(members);
  const beginMs = performance.now();
  let waitedMs = 0;
  context.mock.method(performance, 'now', () => beginMs + waitedMs);
  for (const node of nodes) {
    node.nodes = nodes.map(({ actor, address }) => ({ actorId: actor, address }));
    node.highestVersion = VERSION_7;
    node.onListMembers = () => {
      waitedMs += 1000;
      node.activeVersion = waitedMs > 6000 ? VERSION_7 : activeVersion;
    };
  }
  return await clientOf(nodes, { timeoutMs }).append([{ namespace: '/orders/7' }], { idempotencyKey: 'order-7' });
}

for (const [what, members, version] of [
  ['a new node', 1, FIRST_VERSION],
  ['an upgraded single node', 1, VERSION_4],
  ['a new cluster', 3, FIRST_VERSION],
] as const)
  test(`a call waits until ${what} has activated its version`, async (context) => {
    assert.equal((await appendBeforeActivation(context, members, version)).count, 1);
  });

test('a single node that activates its version too late is reported as not ready', async (context) => {
  await assert.rejects(appendBeforeActivation(context, 1, FIRST_VERSION, 4000), { code: 'NOT_READY' });
});

test('a call fails early during a rolling upgrade', async (context) => {
  await assert.rejects(appendBeforeActivation(context, 3, VERSION_4), { code: 'UPGRADE_NEEDED' });
});
