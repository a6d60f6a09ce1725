import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { withTestCluster } from '../../support/in-memory.ts';

const AT_ONCE = 1024;

test(
  'keys that no longer fit in the replicated state are found in the index, also after a restart',
  withTestCluster({}, async (cluster) => {
    const { client } = cluster;
    const append = (key: number, data = '') => client.append([{ namespace: '/a', data }], { idempotencyKey: `${key}` });
    const first = await append(0);
    for (let next = 1; next <= LIMITS.recentKeys + AT_ONCE; next += AT_ONCE)
      await Promise.all(Array.from({ length: AT_ONCE }, (_, at) => append(next + at)));
    assert.deepEqual(await client.findReceipt('0'), first);
    await cluster.kill(1);
    await cluster.restart(1);
    assert.equal((await append(0)).id, first.id);
    await assert.rejects(append(500, 'other'), { code: 'SEQUENCE_REUSED' });
    assert.equal((await append(-1)).isDuplicate, false);
  }),
);
