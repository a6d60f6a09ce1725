import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EventIndex } from '../../../src/stream/event-index/index.js';
import { FIRST_ACTOR } from '../../support/ids.js';
import { withTestCluster } from '../../support/in-memory.js';
import { until } from '../../support/until.js';

test(
  'diagnose reports a node while it is down',
  withTestCluster({ nodes: 3 }, async (cluster) => {
    let findings = '';
    const isReported = async (): Promise<boolean> => {
      const found = await cluster.client.diagnose();
      findings = JSON.stringify(found);
      return found.some(({ check, node }) => check === 'node' && node === FIRST_ACTOR + 2);
    };
    await cluster.kill(3);
    await until('node 3 is reported', isReported, { state: () => findings });
    await cluster.restart(3);
    await until('node 3 is no longer reported', async () => !(await isReported()), { state: () => findings });
  }),
);

test('diagnose reports an index while it is being built', (t) =>
  withTestCluster({ nodes: 1 }, async ({ client }) => {
    const find = async () => (await client.diagnose()).filter(({ check }) => check === 'index');
    assert.deepEqual(await find(), []);
    t.mock.getter(EventIndex.prototype, 'lagEvents', () => 1_000_000);
    const [finding] = await find();
    assert.deepEqual([finding?.severity, finding?.node, finding?.stream], ['warning', FIRST_ACTOR, 'default']);
    assert.match(finding?.evidence ?? '', /lacks 1000000 events/);
  })());
