import assert from 'node:assert/strict';
import { test } from 'node:test';
import { packBody } from '../../src/codecs/index.ts';
import { compileConditions } from '../../src/event/index.ts';
import { trackPromise } from '../support/fakes/group-parts.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

const data = new Uint8Array(0);
const LOOKUP_MS = 100;

test('a conditional append commits although bulk writes outrun each of its lookups', async (t) => {
  const cluster = new TestCluster({ founders: [1] });
  await cluster.elect(1);
  const stream = cluster.stream(1);
  const lookups = stream['appender']['conditions'];
  const lookUp = lookups.lookUp.bind(lookups);
  t.mock.method(lookups, 'withoutLookup', () => undefined);
  t.mock.method(lookups, 'lookUp', async (...terms: Parameters<typeof lookUp>) => {
    const guard = await lookUp(...terms);
    await new Promise<void>((resolve) => stream['options'].clock.after(LOOKUP_MS, resolve));
    return guard;
  });
  const conditions = compileConditions([{ globs: ['/orders/**'] }]);
  const command = trackPromise(stream.submit(packBody([{ namespace: '/orders/1', data }]), { conditions }));
  const bulk = packBody(Array.from({ length: 512 }, (_, at) => ({ namespace: `/imported/${at}`, data })));
  const writes: { value?: unknown }[] = [];
  for (let step = 0; step < 20 && command.value === undefined; step++) {
    for (let batch = 0; batch < 20; batch++) writes.push(trackPromise(stream.submit(bulk)));
    await cluster.advance(LOOKUP_MS / 4);
  }
  assert.notEqual(command.value, undefined);
  await cluster.advanceUntil('the writes resume', 500, () => writes.every(({ value }) => value !== undefined));
});
