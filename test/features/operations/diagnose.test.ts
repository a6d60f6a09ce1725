import assert from 'node:assert/strict';
import { test } from 'node:test';
import { IndexStatus } from '../../../src/stream/event-index/upkeep/index-status.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';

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

test('diagnose reports an index build as a failure on the leader, and as a warning on a follower', (t) =>
  withTestCluster({ nodes: 2 }, async ({ client, leader }) => {
    const find = async () => (await client.diagnose()).filter(({ check }) => check === 'index');
    assert.deepEqual(await find(), []);
    t.mock.method(IndexStatus.prototype, 'state', () => 'building');
    t.mock.getter(IndexStatus.prototype, 'lagEvents', () => 1_000_000);
    const findings = await find();
    assert.deepEqual(findings.map(({ node }) => node).sort(), [FIRST_ACTOR, FIRST_ACTOR + 1]);
    for (const { severity, node, stream, evidence } of findings) {
      assert.deepEqual([severity, stream], [node === leader() ? 'failure' : 'warning', 'default']);
      assert.match(evidence, /1000000 events left/);
      assert.match(evidence, node === leader() ? /wait or fail with NOT_READY/ : /go to the leader/);
    }
  })());
