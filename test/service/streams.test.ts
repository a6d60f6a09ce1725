import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requireIncarnation } from '../../src/service/context/streams.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

test('a node without a leader may be stale, so it returns NO_LEADER for an incarnation mismatch', async () => {
  const cluster = new TestCluster();
  await cluster.elect(1);
  await cluster.propagateCommit();
  const ask = (): void => requireIncarnation(cluster.stream(3), 'f'.repeat(32));
  assert.throws(ask, { code: 'POSITION_MISMATCH', reason: 'INCARNATION_MISMATCH' });
  for (const actor of [1, 2]) cluster.crash(actor, 'refused');
  await cluster.advance(3000);
  assert.throws(ask, { code: 'NO_LEADER', message: /^incarnation: .*recreated/ });
});
