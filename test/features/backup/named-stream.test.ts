import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { backUp } from '../../../src/offline/index.ts';
import { scratchDirectory } from '../../storage/fixture.ts';
import { withTestCluster } from '../../support/in-memory.ts';

test(
  'backUp copies the stream that it names, whichever stream its client is for',
  withTestCluster({}, async ({ client }, context) => {
    await client.append([{ namespace: '/a' }, { namespace: '/b' }]);
    await client.createStream('orders');
    await using orders = client.forStream('orders');
    await orders.produce({ namespace: '/orders/1' });
    const directory = join(await scratchDirectory(context), 'backup');
    const { backup } = await backUp({ client, stream: 'orders', directory });
    assert.deepEqual([backup.incarnation, backup.lastCounter], [(await orders.stream()).incarnation, 1]);
  }),
);
