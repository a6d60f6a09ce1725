import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requireIncarnation } from '../../src/service/streams/streams.js';
import { TestCluster } from '../support/fakes/test-cluster.js';

test('a node that hears no leader does not call another incarnation wrong: its own may be the old one', async () => {
  const cluster = new TestCluster();
  await cluster.elect(1);
  await cluster.commitIsKnown();
  const ask = (): void => requireIncarnation(cluster.stream(3), 'f'.repeat(32));
  assert.throws(ask, { code: 'POSITION_MISMATCH' });
  for (const actor of [1, 2]) cluster.crash(actor, 'refused');
  await cluster.advance(3000);
  assert.throws(ask, { code: 'NO_LEADER', message: /^incarnation: .*recreated/ });
});
