import { test } from 'node:test';
import { withTestCluster } from '../../support/in-memory.js';
import { until } from '../../support/until.js';

test(
  'diagnose reports a node while it is down',
  withTestCluster({ nodes: 3 }, async (cluster) => {
    let findings = '';
    const isReported = async (): Promise<boolean> => {
      const found = await cluster.client.diagnose();
      findings = JSON.stringify(found);
      return found.some(({ check, node }) => check === 'node' && node === 3);
    };
    await cluster.kill(3);
    await until('node 3 is reported', isReported, { state: () => findings });
    await cluster.restart(3);
    await until('node 3 is no longer reported', async () => !(await isReported()), { state: () => findings });
  }),
);
