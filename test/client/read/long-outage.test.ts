import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError } from '../../../src/base/index.js';
import { packBody } from '../../../src/wire/index.js';
import { clientOf, cluster, only } from '../../support/fake-cluster.js';
import { until } from '../../support/until.js';

const EVENT = packBody([{ namespace: '/a', data: Buffer.from('1') }]);

test('a tail goes on after an outage that was longer than any call may take', async () => {
  const { log, nodes } = await cluster(1);
  const node = only(nodes);
  log.append(EVENT, 1);
  const timeoutMs = 300;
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
  await until('the time of a call is over', () => attempts > 1);
  log.append(EVENT, 1);
  let refusals = 0;
  node.onRead = () => {
    // Back, and not as far as the read is yet.
    if (refusals++ === 0) throw new FlotillaError('POSITION_MISMATCH', 'start_after: past the end');
  };
  await node.start(port);
  await until('it has the next event', () => counter === 2);
  assert.ok(refusals > 1);
});
