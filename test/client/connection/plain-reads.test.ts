import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError, LIMITS } from '../../../src/base/index.js';
import { ConnectionPool } from '../../../src/client/connection/connection-pool.js';
import { PlainReads } from '../../../src/client/connection/plain-reads.js';
import { deferred } from '../../../src/client/produce/pending-batches.js';
import { packBody } from '../../../src/wire/index.js';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.js';

test('a burst of reads reaches a node without sessions a few at a time', async (context) => {
  const { log, nodes } = await cluster(1);
  const node = only(nodes);
  await node.kill();
  node.hasSessions = false;
  await node.start();
  log.append(packBody([{ namespace: '/a', data: Buffer.from('a') }]), 1);
  const client = clientOf(nodes);
  await client.get('1.1');
  const calls = context.mock.method(ConnectionPool.prototype, 'connection').mock;
  let started: number | undefined;
  node.onGet = node.onRead = () => {
    started ??= calls.callCount();
  };
  const read = (n: number) => (n % 2 === 0 ? client.get('1.1') : client.read({ glob: '/a' }).next());
  await Promise.all(Array.from({ length: LIMITS.plainUnansweredReads + 6 }, (_, n) => read(n)));
  assert.equal(started, LIMITS.plainUnansweredReads);
});

test('waiting reads can be aborted, fail together after a timeout, and delay no other stream', async () => {
  const reads = new PlainReads();
  const timeout = deferred<void>();
  const late = () => timeout.promise.then(() => Promise.reject(new FlotillaError('DEADLINE_EXCEEDED', 'late')));
  const sent = Array.from({ length: LIMITS.plainUnansweredReads }, () => reads.run('a', [], late));
  const waiting = reads.run('a', [], assert.fail);
  await assert.rejects(reads.run('a', [AbortSignal.abort()], assert.fail), { code: 'CANCELLED' });
  assert.equal(await reads.run('b', [], async () => 1), 1);
  timeout.resolve();
  await Promise.all([...sent, waiting].map((read) => assert.rejects(read, { code: 'DEADLINE_EXCEEDED' })));
  assert.equal(await reads.run('a', [], async () => 2), 2);
});
