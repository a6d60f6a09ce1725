import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import * as v from 'valibot';
import { WebSocket } from 'ws';
import { defineEvents, FlotillaClient } from '../../../src/client/index.js';
import { withEmbeddedCluster } from '../../support/processes/cluster.js';
import { toArray } from '../../support/to-array.js';
import { until } from '../../support/until.js';
import { captureCodedWarnings, captureWarnings } from '../../support/warnings.js';

const EMPTY = { code: 'INVALID_ARGUMENT', message: /must not be empty/ };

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
      return { ...JSON.parse(await response.text()), ok: response.ok, warning: response.headers.get('warning') };
    };
    await client.produce({ namespace: '/a', data: {} });
    await client.group('all').create();

    await context.test('of types, tags, subtrees or templates is refused by both clients', async () => {
      const calls: ((filter: object) => unknown)[] = [
        (filter) => toArray(client.read(filter)),
        (filter) => toArray(typed.read(filter)),
        (filter) => client.read({ tail: true, ...filter }).next(),
        (filter) => client.group('g', filter).create(),
        (filter) => typed.group('g', filter).create(),
        (filter) => client.group('all').set(filter),
        (filter) => client.channel('c').create(filter),
        (filter) => client.projection('p', filter),
        (filter) => typed.projection('p', filter),
        (filter) => client.webhook('w').create({ url, ...filter }),
      ];
      for (const call of calls)
        for (const key of ['types', 'tags', 'subtree', 'templates'])
          await assert.rejects(async () => call({ [key]: [] }), EMPTY, `${key} in ${call}`);
    });

    await context.test('restricts nothing as glob, with a warning', async (inner) => {
      const warnings = captureWarnings(inner);
      assert.equal((await toArray(client.read({ glob: [] }))).length, 1);
      assert.equal((await toArray(typed.read({ glob: [] }))).length, 1);
      await client.group('glob', { glob: [] }).create();
      assert.match(String(warnings), /glob: an empty list/);
      assert.match(String(warnings), /pass a computed list as subtree/);
    });

    await context.test('does not get the advice to use subtree from a call that lacks it', async (inner) => {
      const warnings = captureCodedWarnings(inner);
      assert.deepEqual(await toArray(client.scheduled({ glob: [] })), []);
      assert.deepEqual(await toArray(client.group('all').parked({ glob: [] })), []);
      assert.equal(warnings.length, 1);
      assert.match(
        String(warnings),
        /glob: an empty list selects all namespaces; set FLOTILLA_EMPTY_SELECTIONS=refuse/,
      );
    });

    await context.test('restricts nothing over HTTP and WebSocket, with a warning', async (inner) => {
      await client.projection('p').create();
      for (const [name, filter] of Object.entries({ wide: { globs: [] }, narrow: { globs: ['/a'], types: [] } })) {
        const responses = [
          await post('channels', { name, filter }),
          await post('groups', { name, settings: { filter } }),
          await post('projections/p/rebuild', { filter }),
        ];
        for (const { ok, warning, detail } of responses) {
          assert.ok(ok, detail);
          assert.match(warning, /an empty list/);
        }
        assert.deepEqual((await client.group(name).info()).glob, filter.globs);
        assert.match((await post('erasures', { filter: { tags: ['t'], ...filter } })).detail, EMPTY.message);
      }
      const append = () =>
        post('events', { namespace: '/b', tags: ['t'] }, { 'append-condition': '{"tags":["t"],"types":[]}' });
      assert.match((await append()).warning, /an empty list/);
      assert.equal((await append()).code, 'CONDITION_FAILED');
      for (const key of ['glob', 'type']) {
        const socket = new WebSocket(`ws://${base}/socket`);
        inner.after(() => socket.close());
        await once(socket, 'open');
        socket.send(JSON.stringify({ op: 'subscribe', id: key, [key]: [] }));
        assert.equal(JSON.parse(String((await once(socket, 'message'))[0])).op, 'subscribed');
      }
    });

    await context.test('of globs is refused by a webhook, which would send every namespace', async () => {
      const create = (filter: object) => post('webhooks', { name: 'hook', fromNow: true, settings: { url, filter } });
      const hook = client.webhook('hook');
      assert.match((await create({ globs: [] })).detail, EMPTY.message);
      await assert.rejects(hook.create({ url, glob: [] }), EMPTY);
      assert.match((await create({ globs: ['/a'], types: [] })).warning, /an empty list/);
      await assert.rejects(hook.set({ glob: [] }), EMPTY);
      await hook.set({ glob: [], subtree: '/a' });
      await hook.set({ glob: (await hook.info()).glob });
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

    await context.test('has a counterpart in undefined, which calls that delete or grant refuse', async () => {
      const [group, refusal] = [client.group('all'), { code: EMPTY.code, message: /has no value/ }];
      await assert.rejects(group.dropParked({ ids: undefined } as object), refusal);
      await assert.rejects(group.dropParked({ glob: undefined }), refusal);
      // @ts-expect-error: the ids must have a value
      await assert.rejects(group.parkNow({ ids: undefined }), refusal);
      await assert.rejects(client.erase({ glob: '/a', tags: undefined }), refusal);
      await assert.rejects(typed.erase({ glob: '/a', tags: undefined }), refusal);
      await assert.rejects(client.access.createToken({ permissions: undefined }), refusal);
    });

    await context.test(
      'has a counterpart in undefined, which retries and replays all, with a warning',
      async (inner) => {
        const group = client.group('failing', { glob: '/a', backoffMs: 60_000, backoffMaxMs: 60_000 });
        const [warnings, stop] = [captureWarnings(inner), new AbortController()];
        const running = group.run(() => assert.fail('unavailable'), {
          signal: stop.signal,
          onFailure: () => undefined,
        });
        await until('a failed attempt', async () => (await group.jobs().catch(() => []))[0]?.state === 'retrying');
        stop.abort();
        await running;
        const ids = (await group.jobs()).map(({ id }) => id);
        assert.equal(await group.retryNow({ ids: undefined }), 1);
        await group.parkNow({ ids });
        assert.equal(await group.replayParked({ glob: undefined }), 1);
        assert.match(String(warnings), /ids: is undefined.*glob: is undefined/);
      },
    );

    await context.test('has a counterpart in a limit of 0, which warns because it selects all', async (inner) => {
      const warnings = captureWarnings(inner);
      await client.group('all').dropParked({ limit: 1 });
      assert.equal(warnings.length, 0);
      await client.group('all').dropParked({ limit: 0 });
      assert.match(String(warnings), /limit: 0 selects all/);
    });

    await context.test('is accepted if the API returned it, or if it widens nothing', async () => {
      const { name: _, ...stored } = await client.channel('everything').create({});
      for (const filter of [
        JSON.parse(JSON.stringify(stored)),
        { glob: stored.glob, types: stored.type },
        { glob: undefined, tags: undefined, exclude: [], where: [] },
        { glob: [], subtree: '/a' },
      ]) {
        assert.equal((await toArray(client.read({ limit: 1, ...filter }))).length, 1);
        assert.equal((await toArray(typed.read({ limit: 1, ...filter }))).length, 1);
      }
      const { filter } = await post('channels', { name: 'first' });
      assert.deepEqual((await post('channels', { name: 'second', filter })).filter, filter);
    });
  }),
);

test(
  'a node and a client can each refuse empty selections',
  withEmbeddedCluster({ nodes: 1, args: ['--empty-selections', 'refuse'] }, async (cluster) => {
    const { port } = cluster.node(1);
    await using parent = new FlotillaClient({ hosts: `127.0.0.1:${port}`, emptySelections: 'refuse' });
    await using client = parent.forStream('default');
    const url = `http://127.0.0.1:${port + 1000}/v1/streams/default/channels`;
    const [glob, group] = [[], client.group('g')];
    await group.create();
    for (const call of [
      () => toArray(client.withMetadata({ user: 'u7' }).read({ glob })),
      () => toArray(client.typed(defineEvents({ '/a': v.any() })).read({ glob })),
      () => client.tail({ types: [] }).next(),
      () => toArray(client.scheduled({ glob })),
      () => client.aggregate({ glob, tags: ['t'] }, 0, (count) => count + 1).read(),
      () => client.channel('c').create({ glob }),
      () => client.projection('p', { glob }),
      () => client.webhook('w').create({ url, types: [] }),
      () => client.group('h', { glob }).create(),
      () => group.set({ glob }),
      () => toArray(group.parked({ glob })),
    ])
      await assert.rejects(async () => call(), EMPTY, String(call));
    await assert.rejects(group.retryNow({ ids: undefined }), /ids: has no value/);
    await assert.rejects(group.replayParked({ glob: undefined }), /glob: has no value/);
    const stored = await client.channel('all').create({});
    assert.deepEqual(await toArray(client.read({ glob: stored.glob, types: stored.type })), []);

    const body = JSON.stringify({ name: 'c', filter: { globs: [] } });
    const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    assert.equal(response.status, 400);
    assert.match(await response.text(), /filter.globs: must not be empty/);
  }),
);
