/** Tags cross namespaces, so a query must not let a caller that is limited to /a/** learn about other events. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AppendOptions, FilterOptions } from '../../../src/client/index.ts';
import { firstBatchId } from '../../support/ids.ts';
import { textsOf } from '../../support/in-memory.ts';
import { type Fixture, securedNode, start } from '../derived/fixture.ts';

const withStream = await securedNode();
const DENIED = { code: 'PERMISSION_DENIED' };
const tags = ['shared'];

async function limitedClient({ client, connectWith }: Fixture) {
  await client.append([
    { namespace: '/secret/1', data: 'hidden', tags: ['shared', 'secret'] },
    { namespace: '/a/1', data: 'visible', tags },
    { namespace: '/a/2/.secret', data: 'dotted', tags: ['shared', 'secret'] },
  ]);
  return await connectWith({ actions: ['read', 'consume', 'append'], namespaces: ['/a/**'] });
}

test(
  'a query returns only the events that the caller may read',
  withStream(async (fixture) => {
    const limited = await limitedClient(fixture);
    await fixture.client.channel('shared').create({ tags });
    for (const options of [
      { tags },
      { tags, backwards: true, limit: 1 },
      { tags, tail: true, limit: 1 },
      { anyOf: [{ tags: ['secret'] }, { glob: '/secret/*' }, { subtree: '/a' }] },
      { channel: 'shared' },
    ])
      assert.deepEqual(await textsOf(limited.read(options)), ['visible'], JSON.stringify(options));
    assert.deepEqual(await textsOf(limited.read({ tags: ['secret'] })), []);
  }),
);

test(
  "each item of a condition needs a glob within the caller's namespaces",
  withStream(async (fixture) => {
    const limited = await limitedClient(fixture);
    const append = (expectNone: AppendOptions['expectNone']) => limited.append([{ namespace: '/a/9' }], { expectNone });
    for (const tag of ['secret', 'unused']) {
      const item = { tags: [tag] };
      for (const query of [
        [item],
        ['/a/none', item],
        [{ ...item, glob: '/**/*' }],
        [{ ...item, glob: ['/a/*', '/secret/*'] }],
        [{ ...item, subtree: '/secret' }],
        [{ ...item, templates: ['/*/1'] }],
      ])
        await assert.rejects(append(query), DENIED, JSON.stringify(query));
    }
    await assert.rejects(append({ glob: '/a/**', tags }), { code: 'CONDITION_FAILED', message: /in \/a\/1 / });
    await append({ glob: '/a/**', tags: ['secret'] });
    await append({ subtree: '/a/2' });
  }),
);

test(
  "a consumer group or projection with a query is narrowed to the caller's namespaces",
  withStream(async (fixture) => {
    const limited = await limitedClient(fixture);
    const filters: FilterOptions[] = [{ tags }, { anyOf: [{ tags }, { subtree: '/a/2' }] }];
    for (const [at, filter] of filters.entries()) {
      const group = limited.group(`own-${at}`, filter);
      assert.deepEqual((await group.create()).glob, ['/a/**']);
      for await (const { event } of group.deliveries()) {
        assert.equal(event.text(), 'visible');
        break;
      }
      const projected: string[] = [];
      const projection = limited.projection(`own-${at}`, filter);
      const running = start(projection, (events) => projected.push(...events.map((event) => event.text())));
      await projection.waitFor(firstBatchId(3));
      await running.stop();
      assert.deepEqual(projected, ['visible']);
    }
    await assert.rejects(limited.group('new', { anyOf: [{ tags }, { glob: '/secret/*' }] }).create(), DENIED);
    await fixture.client.group('wide', { anyOf: [{ glob: '/a/*' }, { tags }], skipDotted: true }).create();
    await assert.rejects(limited.group('wide').info(), { code: 'NOT_FOUND' });
  }),
);
