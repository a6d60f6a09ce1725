import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../../src/base/index.ts';
import { packBody } from '../../../src/codecs/index.ts';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.ts';
import { until } from '../../support/until.ts';

const EVENT = packBody([{ namespace: '/a', data: Buffer.from('1') }]);

test('a tail resumes after an outage that lasts longer than the call timeout', async () => {
  const { log, nodes } = await cluster(1);
  const node = only(nodes);
  log.append(EVENT, 1);
  const timeoutMs = 1500;
  let lostMs = 0;
  let attempts = 0;
  const onReconnect = (): void => {
    if (performance.now() > lostMs + timeoutMs) attempts++;
  };
  const tail = clientOf(nodes, { timeoutMs }).tail({ onReconnect });
  await tail.next();
  let counter: number | undefined;
  void tail.next().then(({ value }) => {
    counter = value?.counter;
  });
  const { port } = node;
  lostMs = performance.now();
  await node.kill();
  await until('the call timeout has elapsed', () => attempts > 1);
  log.append(EVENT, 1);
  let refusals = 0;
  node.onRead = () => {
    // The restarted node has not reached the read's position yet.
    if (refusals++ === 0) throw new FlotillaError('POSITION_MISMATCH', 'start_after: past the end');
  };
  await node.start(port);
  await until('the tail has received the next event', () => counter === 2);
  assert.ok(refusals > 1);
});

test('a fromNow tail on an empty stream receives the events appended while it was disconnected', async () => {
  const { log, nodes } = await cluster(2);
  const tail = clientOf(nodes).tail({
    fromNow: true,
    onStarted: () => void nodes[0]?.kill().then(() => log.append(EVENT, 1)),
  });
  assert.equal((await tail.next()).value?.counter, 1);
  await tail.return();
  assert.equal(nodes[1]?.reads[0]?.fromNow, false);
});

test('a `last` tail that reconnects counts back from its original end id, then follows new events', async () => {
  const { log, nodes } = await cluster(2);
  const { lastId } = log.append(packBody([{ namespace: '/other', data: Buffer.from('1') }]), 1);
  const onStarted = (): void => void nodes[0]?.kill().then(() => log.append(EVENT, 1));
  const tail = clientOf(nodes).tail({ glob: '/a', last: 1, onStarted });
  assert.equal((await tail.next()).value?.counter, 2);
  await tail.return();
  assert.deepEqual(
    nodes[1]?.reads.map(({ last, endAt, startAfter }) => ({ last, endAt, startAfter })),
    [
      { last: 1, endAt: lastId, startAfter: '' },
      { last: 0, endAt: '', startAfter: lastId },
    ],
  );
});
