import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import type { FlotillaClient, ReadOptions } from '../../../src/client/index.ts';
import { FUTURE_ID, ordinalOf } from '../../support/ids.ts';
import { restoredCopy, retain, SNAPSHOT, securedNode } from './fixture.ts';

const withStream = await securedNode();
const SLOT = { tags: ['slot:9'] };

/** Appends the events a, b and c. Only b has tags. */
async function book(client: FlotillaClient): Promise<[string, string, string]> {
  const events = [...'abc'].map((data) => ({
    namespace: `/b/${data}`,
    data,
    type: 'booked',
    ...(data === 'b' && SLOT),
  }));
  const [a = '', b = '', c = ''] = (await client.append(events)).ids();
  return [a, b, c];
}

async function read(client: FlotillaClient, options: ReadOptions = {}): Promise<string[]> {
  return (await Array.fromAsync(client.read(options))).map((event) => [event.text(), ...event.tags].join(' '));
}

const slotOf = (client: FlotillaClient, options = {}) =>
  client.aggregate(SLOT, '', (seen, event) => seen + event.text(), options);

test(
  'every read returns an event once, in its place, with its added tags, also after a restore',
  withStream(async (fixture) => {
    const { client } = fixture;
    const [a, b, c] = await book(client);
    const additions = [
      { id: b, tags: ['slot:9', 'größe'] },
      { id: a, ...SLOT },
      { id: a, tags: ['x'] },
      { id: c, tags: [] },
    ];
    const results = await Promise.all([client.addTags(additions), client.addTags(additions)]);
    assert.deepEqual(results.map(({ tagged }) => tagged).sort(), [0, 2]);
    const all = ['a slot:9 x', 'b größe slot:9', 'c'];
    for (const each of [client, await restoredCopy(fixture)]) {
      for (const options of [{}, { glob: '/b/*' }, { types: ['booked'] }, { latest: true }, { tail: true, limit: 3 }])
        assert.deepEqual(await read(each, options), all);
      assert.deepEqual(await read(each, SLOT), all.slice(0, 2));
      assert.deepEqual(await read(each, { ...SLOT, backwards: true }), [all[1], all[0]]);
      assert.deepEqual(await read(each, { tags: ['slot:9', 'größe'] }), [all[1]]);
      assert.deepEqual(await read(each, { ...SLOT, where: ['type=booked'] }), all.slice(0, 2));
      assert.deepEqual((await each.get(a)).tags, ['slot:9', 'x']);
      await assert.rejects(each.append([{ namespace: '/b/d' }], { expectNone: { tags: ['x'] } }), {
        code: 'CONDITION_FAILED',
      });
    }
    const limited = await fixture.connectWith({ actions: ['read'], namespaces: ['/b/b'] });
    assert.deepEqual(await read(limited, SLOT), [all[1]]);
  }),
);

test(
  'a snapshot, a cached aggregate and a running command all notice an added tag',
  withStream(async ({ client, connect }) => {
    const [a, , c] = await book(client);
    const saved = slotOf(client, { snapshot: { ...SNAPSHOT, every: 1 } });
    const cached = slotOf(connect({ aggregateCacheBytes: 1 << 20 }));
    assert.deepEqual([await saved.read(), await cached.read()], ['b', 'b']);
    await client.addTags([{ id: a, ...SLOT }]);
    assert.deepEqual([await saved.read(), await cached.read()], ['ab', 'ab']);
    const seen: string[] = [];
    await cached.change(async (state) => {
      await client.addTags([{ id: c, tags: [seen.push(state) === 1 ? 'slot:9' : 'unrelated'] }]);
      return [{ namespace: '/b/d', data: 'd', ...SLOT }];
    });
    assert.deepEqual(seen, ['ab', 'abc']);
  }),
);

test(
  'an added tag delivers nothing again, takes no id and expires with its event',
  withStream(async ({ client }) => {
    const [a, b, c] = await book(client);
    const delivered: string[] = [];
    for await (const delivery of client.group('mail', { ...SLOT, order: 'all' }).deliveries()) {
      await delivery.acknowledge();
      if (delivered.push(`${ordinalOf(delivery.event)} ${delivery.event.text()}`) === 2) break;
      await client.addTags([a, b, c].map((id) => ({ id, tags: ['slot:9', 'x'] })));
      await client.append([{ namespace: '/b/d', data: 'd', ...SLOT }]);
    }
    assert.deepEqual(delivered, ['2 b', '4 d']);
    await retain(client, 2);
    assert.deepEqual(await read(client, SLOT), ['c slot:9 x', 'd slot:9']);
    assert.deepEqual(await client.addTags([{ id: a, tags: ['y'] }]), { tagged: 0, missing: 1 });
  }),
);

test(
  'adding tags needs unrestricted manage permission, valid tags and ids of this stream',
  withStream(async ({ client, connectWith }) => {
    const [a, b] = await book(client);
    for (const other of [
      await connectWith({ actions: ['read', 'append'] }),
      await connectWith({ actions: ['manage'], namespaces: ['/b/**'] }),
    ])
      await assert.rejects(other.addTags([{ id: a, ...SLOT }]), { code: 'PERMISSION_DENIED' });
    const manager = await connectWith({ actions: ['manage'] });
    for (const tags of [[''], ['a\nb'], Array.from({ length: LIMITS.tags }, (_, at) => `t${at}`)])
      await assert.rejects(manager.addTags([{ id: b, tags }]), { code: 'INVALID_ARGUMENT', message: new RegExp(b) });
    for (const id of ['1.9', '4.1', FUTURE_ID])
      await assert.rejects(manager.addTags([{ id, ...SLOT }]), { code: 'POSITION_MISMATCH' });
    assert.deepEqual(await read(client), ['a', 'b slot:9', 'c']);
  }),
);
