/** Counts what an erasure reads besides its own events. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SelectedTags } from '../../../src/stream/erasure/selected-tags.ts';
import { ErasureMatcher } from '../../../src/stream/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { versionIsActive } from './fixture.ts';

const CUSTOMERS = 20;

test(
  "an erasure by an added tag skips other customers' due copies",
  withEmbeddedCluster({ nodes: 1 }, async (cluster, t) => {
    const client = cluster.client();
    await versionIsActive(client);
    const events = Array.from({ length: CUSTOMERS }, (_, at) => ({ namespace: `/a/${at}`, delayMs: 1 }));
    const { firstId: id } = await client.append(events);
    await until(
      'all are due',
      async () => (await Array.fromAsync(client.read({ glob: '/$due/**' }))).length === CUSTOMERS,
    );
    await client.addTags([{ id, tags: ['added'] }]);
    const tested = t.mock.method(ErasureMatcher.prototype, 'isCopyOfSelected').mock;
    const erasure = await client.erase({ tags: ['added'] });
    const namespaces = tested.calls.map((call) => call.arguments[0].namespace);
    assert.deepEqual([erasure.events, erasure.copies, namespaces], [1, 1, ['/$due/a/0', '/a/0']]);
  }),
);

test(
  "an erasure by tag skips other customers' copies and added tags, and finds the copy of an expired event",
  withEmbeddedCluster({ nodes: 1 }, async (cluster, t) => {
    const client = cluster.client();
    await versionIsActive(client);
    const events = Array.from({ length: CUSTOMERS }, (_, at) => ({ namespace: `/a/${at}`, tags: [`customer:${at}`] }));
    const ids = [...(await client.append(events)).ids()];
    for await (const delivery of client.group('mail', { glob: '/a/*', order: 'all' }).deliveries()) {
      await delivery.park('later');
      if (delivery.event.id === ids.at(-1)) break;
    }
    for (const [at, id] of ids.entries()) await client.addTags([{ id, tags: [`added:${at}`] }]);
    const links = t.mock.method(SelectedTags.prototype, 'add').mock;
    const tested = t.mock.method(ErasureMatcher.prototype, 'isCopyOfSelected').mock;
    const erase = async (tag: string): Promise<number[]> => {
      links.resetCalls();
      const { events, copies } = await client.erase({ tags: [tag] });
      return [events, copies];
    };

    assert.deepEqual(await erase('customer:7'), [1, 1]);
    const namespaces = new Set(tested.calls.map((call) => call.arguments[0].namespace));
    assert.deepEqual([[...namespaces], links.callCount()], [['/a/7', '/$parked/mail/a/7'], 1]);
    assert.deepEqual([await erase('added:8'), links.callCount()], [[1, 1], 1]);

    await client.setStream({ maxEvents: CUSTOMERS });
    await until(
      'the originals expire',
      async () => (await Array.fromAsync(client.read({ glob: '/a/*' }))).length === 0,
    );
    assert.deepEqual(await erase('added:9'), [0, 1]);
  }),
);
