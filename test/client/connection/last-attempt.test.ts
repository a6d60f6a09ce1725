import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError } from '../../../src/base/index.ts';
import { ClientClock } from '../../../src/client/connection/clock.ts';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.ts';

const TIMEOUT_MS = 8000;
const LEFT_MS = 5;

test('a write that is rejected until its deadline fails with the rejection, not with a timeout', async (context) => {
  const { nodes } = await cluster(1);
  const node = only(nodes);
  let nowMs = 0;
  context.mock.method(ClientClock.prototype, 'runningMs', () => nowMs);
  let attempts = 0;
  node.onListMembers = () => {
    if (attempts === 1) nowMs += TIMEOUT_MS - LEFT_MS;
  };
  node.onRemove = async () => {
    if (++attempts === 2) {
      await sleep(10 * LEFT_MS);
      nowMs += 10 * LEFT_MS;
    }
    throw new FlotillaError('NO_LEADER', 'no majority can be reached');
  };
  await assert.rejects(clientOf(nodes, { timeoutMs: TIMEOUT_MS }).removeMember(2), { code: 'NO_LEADER' });
  assert.equal(attempts, 2);
});
