import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { ordinalOf } from '../../support/ids.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { fill, load, restoredCopy, retain, SNAPSHOT, securedNode } from './fixture.ts';

const withStream = await securedNode();

test(
  'a load replays only the events after a snapshot of the same name and version',
  withStream(async ({ client }) => {
    await fill(client, '/a/1', 4);
    assert.equal(await load(client), '4 of 4');
    await fill(client, '/a/1/below', 1);
    assert.equal(await load(client), '5 of 5');
    await fill(client, '/a/1', 2);
    await fill(client, '/a/2', 1);
    assert.equal(await load(client), '2 of 7');
    assert.equal(await load(client, { version: 2 }), '7 of 7');
    assert.equal(await load(client, { name: 'other' }), '7 of 7');
    assert.equal(await load(client, {}, '/a/2'), '1 of 1');
    assert.equal(await load(client, { version: 2 }), '0 of 7');
    assert.equal(await load(client), '2 of 7');
  }),
);

test(
  'snapshots are invisible to reads, groups and conditions',
  withStream(async ({ client }) => {
    const after = await fill(client, '/a/1', 5);
    await client.group('g', { start: 'end' }).create();
    assert.deepEqual([await load(client), await load(client)], ['5 of 5', '0 of 5']);
    assert.equal((await client.group('g').info()).lag, 0);
    await client.append([{ namespace: '/a/1' }], { expectNone: '/**/*', after });
    assert.deepEqual((await Array.fromAsync(client.read())).map(ordinalOf), [1, 2, 3, 4, 5, 6]);
  }),
);

test(
  'concurrent commands preserve an invariant, and mutations made by decide are not saved',
  withStream(async ({ client, connect }) => {
    const seats = (each: FlotillaClient) =>
      each.aggregate('/a/1', { taken: 0 }, ({ taken }) => ({ taken: taken + 1 }), {
        snapshot: { ...SNAPSHOT, every: 1 },
      });
    await Promise.all(
      [client, connect(), connect()].map(async (each) => {
        for (let round = 0; round < 6; round++)
          await seats(each).change((state) => (state.taken++ < 12 ? [{ namespace: '/a/1' }] : []));
      }),
    );
    assert.deepEqual(await seats(client).read(), { taken: 12 });
    assert.equal((await client.stream()).events, 12);
  }),
);

test(
  'events in dotted namespaces are counted once',
  withStream(async ({ client }) => {
    await fill(client, '/a/1/.x/.y', 1);
    await fill(client, '/a/1', 5);
    assert.equal(await load(client), '6 of 6');
    await fill(client, '/a/1/.x', 1);
    assert.equal(await load(client), '1 of 7');
  }),
);

test(
  'a state that cannot be saved or restored is replayed, with one warning',
  withStream(async ({ client, context }) => {
    const warnings = captureWarnings(context);
    await fill(client, '/a/1', 5);
    const instance = { name: 'instance', serialize: () => new URL('http://localhost'), deserialize: Number };
    assert.deepEqual([await load(client, instance), await load(client, instance)], ['5 of 5', '5 of 5']);
    await load(client);
    await fill(client, '/a/1', 1);
    const text = { serialize: String, deserialize: (data: string) => Number(data.trim()) };
    assert.deepEqual([await load(client, text), await load(client, text)], ['6 of 6', '0 of 6']);
    assert.equal(warnings.length, 2);
    assert.match(warnings.join('\n'), /instance@1 was not saved: .* instance of URL.*\n.*count@1 was ignored/);
  }),
);

test(
  'a snapshot is ignored after a restore, and once retention removes one of its events',
  withStream(async (fixture) => {
    const { client } = fixture;
    await fill(client, '/a/1', 8);
    await fill(client, '/a/2', 5);
    await load(client);
    await fill(client, '/a/1', 5);
    assert.deepEqual([await load(client), await load(client, {}, '/a/2')], ['5 of 13', '5 of 5']);
    const copy = await restoredCopy(fixture);
    assert.deepEqual([await load(copy), await load(copy)], ['13 of 13', '0 of 13']);
    await retain(client, 16);
    assert.deepEqual([await load(client), await load(client)], ['11 of 11', '0 of 11']);
    assert.equal(await load(client, {}, '/a/2'), '0 of 5');
  }),
);

test(
  'snapshots respect read permissions, and only callers that may write the aggregate save them',
  withStream(async ({ client, connectWith }) => {
    await fill(client, '/a/1/public', 5);
    await fill(client, '/a/1/secret', 2);
    const namespaces = ['/a/1/public'];
    const partialReader = await connectWith({ actions: ['read'], namespaces }, { actions: ['append'] });
    const partialWriter = await connectWith({ actions: ['read'] }, { actions: ['append'], namespaces });
    const reader = await connectWith({ actions: ['read'] });
    const writer = await connectWith({ actions: ['read'] }, { actions: ['append'], namespaces: ['/a/**'] });
    assert.equal(await load(partialReader), '5 of 5');
    for (const each of [reader, partialWriter, writer]) assert.equal(await load(each), '7 of 7');
    assert.deepEqual([await load(reader), await load(partialReader)], ['0 of 7', '0 of 5']);
    assert.equal(await load(await connectWith({ actions: ['read'], namespaces: ['/b'] })), '0 of 0');
  }),
);

test(
  "invalid snapshot options are rejected with the option's name",
  withStream(async ({ client }) => {
    const cases = { name: undefined, version: Number.NaN, every: 0.5, serialize: String };
    for (const [key, value] of Object.entries(cases))
      await assert.rejects(load(client, { [key]: value }), { code: 'INVALID_ARGUMENT', message: new RegExp(key) });
  }),
);
