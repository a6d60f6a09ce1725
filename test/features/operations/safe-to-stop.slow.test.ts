import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

const [FIRST, SECOND, THIRD] = [`${FIRST_ACTOR}`, `${FIRST_ACTOR + 1}`, `${FIRST_ACTOR + 2}`];

test(
  'cluster safe-to-stop refuses while another member is down, and agrees once it is back',
  withEmbeddedCluster({}, async (cluster) => {
    const check = async (...args: string[]) => {
      const { code, stdout } = await cluster.command(cluster.node(1), ['cluster', 'safe-to-stop', ...args]);
      return [code, stdout];
    };
    await cluster.node(3).kill('SIGTERM');
    await cluster.client().produce({ namespace: '/missed' });
    assert.deepEqual(await check(SECOND, '--wait', '1ms'), [
      1,
      `actor ${SECOND} is not safe to stop:\n  actor ${THIRD} is unreachable\n`,
    ]);
    assert.deepEqual(await check(THIRD, '--wait', '50s'), [0, `actor ${THIRD} is safe to stop\n`]);
    cluster.node(3).start();
    const [code, json] = await check(SECOND, '--wait', '50s', '--json');
    assert.deepEqual([code, JSON.parse(String(json))], [0, { safe: true, reasons: [], interruptedStreams: [] }]);
  }),
);

test(
  'cluster safe-to-stop --strict refuses if a stream would become unavailable',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const args = ['cluster', 'safe-to-stop', FIRST, '--strict', '--wait', '1ms'];
    const { code, stdout } = await cluster.command(cluster.node(1), args);
    assert.equal(stdout, `actor ${FIRST} is not safe to stop:\n  stream "default" has fewer than three replicas\n`);
    assert.equal(code, 1);
  }),
);
