import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import * as v from 'valibot';
import { WebSocket } from 'ws';
import { defineEvents } from '../../../src/client/index.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';

const EMPTY = { code: 'INVALID_ARGUMENT', message: /must not be empty/ };
const NO_VALUE = { code: 'INVALID_ARGUMENT', message: /has no value; omit the key/ };

test(
  'an empty list of things to include',
  withEmbeddedCluster({ nodes: 1, args: ['--webhook-allow', '127.0.0.1'] }, async (cluster, context) => {
    const client = cluster.client();
    const typed = client.typed(defineEvents({ '/a': v.any() }));
    const base = `127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default`;
    const url = `http://${base}/none`;
    const post = async (path: string, body: object, extra = {}) => {
      const headers = { 'content-type': 'application/json', ...extra };
      const response = await fetch(`http://${base}/${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
      return { ...JSON.parse(await response.text()), status: response.status };
    };
    await client.produce({ namespace: '/a', data: {} });
    await client.group('all').create();

    await context.test('is refused by both clients, as is a key without a value', async () => {
      const calls: ((filter: object) => unknown)[] = [
        (filter) => Array.fromAsync(client.read(filter)),
        (filter) => Array.fromAsync(typed.read(filter)),
        (filter) => client.read({ tail: true, ...filter }).next(),
        (filter) => client.group('g', filter).create(),
        (filter) => typed.group('g', filter).create(),
        (filter) => client.group('all').set(filter),
        (filter) => client.channel('c').create(filter),
        (filter) => client.projection('p', filter),
        (filter) => typed.projection('p', filter),
        (filter) => client.webhook('w').create({ url, ...filter }),
        (filter) => typed.webhook('w').create({ url, ...filter }),
        (filter) => client.webhook('w').set(filter),
        (filter) => client.append([{ namespace: '/a' }], { expectNone: [filter] }),
        (filter) => Array.fromAsync(client.read({ anyOf: [filter] })),
      ];
      for (const call of calls)
        for (const key of ['glob', 'types', 'tags', 'subtree', 'templates']) {
          const others = key === 'tags' ? { types: ['t'] } : { tags: ['t'] };
          for (const rest of [{}, others]) {
            await assert.rejects(async () => call({ ...rest, [key]: [] }), EMPTY, `${key} in ${call}`);
            await assert.rejects(async () => call({ ...rest, [key]: undefined }), NO_VALUE, `${key} in ${call}`);
          }
        }
      for (const store of [client, typed]) {
        const complete = { glob: [], types: [], exclude: [], where: [], ignoreCase: false };
        await assert.rejects(async () => Array.fromAsync(store.read(complete)), EMPTY);
        await assert.rejects(async () => Array.fromAsync(store.read({ anyOf: undefined })), NO_VALUE);
        await assert.rejects(Array.fromAsync(store.scheduled({ glob: [] })), EMPTY);
        await assert.rejects(Array.fromAsync(store.scheduled({ glob: undefined })), NO_VALUE);
        await assert.rejects(Array.fromAsync(store.group('all').parked({ glob: [] })), EMPTY);
        assert.throws(() => store.aggregate({ glob: [], tags: ['t'] }, 0, () => 0), EMPTY);
        assert.throws(() => store.aggregate({ glob: '/a', tags: undefined }, 0, () => 0), NO_VALUE);
      }
      const stored = [await client.groups(), await client.channels(), await client.projections()].flat();
      assert.deepEqual([stored.map(({ name }) => name), (await client.stream()).events], [['all'], 1]);
    });

    await context.test('is refused over HTTP and WebSocket', async (inner) => {
      await client.projection('p').create();
      const complete = { globs: [], types: [], exclude: [], where: [], ignoreCase: false };
      for (const filter of [{ globs: [] }, { globs: ['/a'], types: [] }, complete]) {
        const { globs, types } = filter as typeof complete;
        for (const { status, detail } of [
          await post('channels', { name: 'wide', filter }),
          await post('groups', { name: 'wide', settings: { filter } }),
          await post('webhooks', { name: 'wide', fromNow: true, settings: { url, filter } }),
          await post('projections/p/rebuild', { filter }),
          await post('erasures', { filter: { tags: ['t'], ...filter } }),
          await post('events', { namespace: '/b' }, { 'append-condition': JSON.stringify({ globs, types }) }),
        ]) {
          assert.equal(status, 400);
          assert.match(detail, EMPTY.message);
        }
      }
      const filter = { globs: [], subtrees: ['/a'], exclude: [], where: [] };
      assert.equal((await post('channels', { name: 'narrow', filter })).status, 201);
      for (const key of ['glob', 'type']) {
        const socket = new WebSocket(`ws://${base}/socket`);
        inner.after(() => socket.close());
        await once(socket, 'open');
        socket.send(JSON.stringify({ op: 'subscribe', id: key, [key]: [] }));
        assert.match(String((await once(socket, 'message'))[0]), EMPTY.message);
      }
    });

    await context.test('is refused by erasures', async () => {
      for (const store of [client, typed])
        for (const key of ['glob', 'types']) await assert.rejects(store.erase({ tags: ['t'], [key]: [] }), EMPTY);
    });

    await context.test('is refused by calls that change parked events or jobs', async () => {
      const group = client.group('all');
      await assert.rejects(group.dropParked({ glob: [] }), EMPTY);
      await assert.rejects(group.replayParked({ glob: [] }), EMPTY);
      await assert.rejects(group.dropParked({ ids: [] } as object), { code: EMPTY.code });
      await assert.rejects(group.retryNow({ ids: [] }), EMPTY);
      assert.deepEqual([await group.dropParked({ limit: undefined }), await group.retryNow()], [0, 0]);
    });

    await context.test(
      'has a counterpart in undefined, which calls that change jobs, delete or grant refuse',
      async () => {
        const [group, refusal] = [client.group('all'), { code: EMPTY.code, message: /has no value/ }];
        await assert.rejects(group.dropParked({ ids: undefined } as object), refusal);
        await assert.rejects(group.dropParked({ glob: undefined }), refusal);
        await assert.rejects(group.replayParked({ glob: undefined }), refusal);
        await assert.rejects(group.retryNow({ ids: undefined }), refusal);
        // @ts-expect-error: the ids must have a value
        await assert.rejects(group.parkNow({ ids: undefined }), refusal);
        await assert.rejects(client.erase({ glob: '/a', tags: undefined }), refusal);
        await assert.rejects(typed.erase({ glob: '/a', tags: undefined }), refusal);
        await assert.rejects(client.access.createToken({ permissions: undefined }), refusal);
      },
    );

    await context.test('has a counterpart in a limit of 0, which a replay or drop refuses', async () => {
      const group = client.group('parking', { glob: '/a' });
      for await (const delivery of group.deliveries()) {
        await delivery.park('broken');
        break;
      }
      for (const [word, method] of [
        ['drop', 'dropParked'],
        ['replay', 'replayParked'],
      ] as const) {
        await assert.rejects(group[method]({ limit: 0 }), { code: EMPTY.code, message: /limit: must be at least 1/ });
        const { code } = await cluster.command(cluster.node(1), ['group', 'parked', word, 'parking', '--limit', '0']);
        assert.equal(code, 2);
      }
      assert.equal((await post('groups/parking/parked/replay?limit=0', {})).status, 400);
      assert.equal(await group.dropParked({ limit: 1 }), 1);
    });

    await context.test('is accepted if the client returned it, or if it widens nothing', async () => {
      const { name: _, ...stored } = await client.channel('everything').create({});
      assert.deepEqual(stored, { glob: [], type: [], exclude: [], where: [], ignoreCase: false });
      for (const filter of [
        stored,
        { glob: stored.glob, types: stored.type },
        { exclude: [], where: [], signal: undefined, startAfter: undefined },
        { glob: [], subtree: '/a' },
        { glob: undefined, subtree: '/a' },
        { glob: '/a', subtree: undefined },
      ])
        for (const store of [client, typed])
          assert.equal((await Array.fromAsync(store.read({ limit: 1, ...filter }))).length, 1);
      await assert.rejects(Array.fromAsync(client.read({ ...stored, glob: stored.glob.filter(Boolean) })), EMPTY);
    });

    await context.test('does not hide the types of a filter that is passed back', async () => {
      await client.produce({ namespace: '/typed', type: 'paid' });
      const { name: _, ...stored } = await client.channel('paid').create({ types: ['paid'] });
      assert.deepEqual(
        (await Array.fromAsync(client.read(stored))).map(({ type }) => type),
        ['paid'],
      );
      assert.deepEqual((await client.group('copy', stored).create()).types, ['paid']);
      for (const type of [[], ['other']])
        await assert.rejects(Array.fromAsync(client.read({ ...stored, type } as object)), /did you mean "types"/);
    });
  }),
);
