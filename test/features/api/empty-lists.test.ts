import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import * as v from 'valibot';
import { WebSocket } from 'ws';
import { defineEvents } from '../../../src/client/index.js';
import { toArray } from '../../cluster/compat/to-array.js';
import { withEmbeddedCluster } from '../../support/processes/cluster.js';
import { captureWarnings } from '../../support/warnings.js';

const EMPTY = { code: 'INVALID_ARGUMENT', message: /must not be empty/ };

test(
  'an empty list of things to include',
  withEmbeddedCluster({ nodes: 1 }, async (cluster, context) => {
    const client = cluster.client();
    const typed = client.typed(defineEvents({ '/a': v.any() }));
    const base = `127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default`;
    const url = `http://${base}/none`;
    const post = async (path: string, body: object, extra = {}) => {
      const headers = { 'content-type': 'application/json', ...extra };
      const response = await fetch(`http://${base}/${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
      return JSON.parse(await response.text());
    };
    await client.produce({ namespace: '/a', data: {} });
    await client.group('all').create();

    await context.test('is refused by both clients', async () => {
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
        for (const key of ['glob', 'type', 'types', 'tags', 'subtree', 'templates'])
          await assert.rejects(async () => call({ [key]: [] }), EMPTY, `${key} in ${call}`);
      await assert.rejects(toArray(client.scheduled({ glob: [] })), EMPTY);
      await assert.rejects(toArray(client.group('all').parked({ glob: [] })), EMPTY);
      assert.throws(() => client.aggregate({ glob: [], tags: ['t'] }, 0, () => 0), EMPTY);
    });

    await context.test('is refused over HTTP and WebSocket', async (inner) => {
      for (const filter of [{ globs: [] }, { types: [] }]) {
        const problems = [
          await post('channels', { name: 'c', filter }),
          await post('groups', { name: 'g', settings: { filter } }),
          await post('webhooks', { name: 'w', settings: { url, filter } }),
          await post('projections/p/rebuild', { filter }),
          await post('events', { namespace: '/b' }, { 'append-condition': JSON.stringify({ tags: ['t'], ...filter }) }),
        ];
        for (const { detail } of problems) assert.match(String(detail), EMPTY.message);
      }
      const socket = new WebSocket(`ws://${base}/socket`);
      inner.after(() => socket.close());
      await once(socket, 'open');
      for (const key of ['glob', 'type']) {
        socket.send(JSON.stringify({ op: 'subscribe', id: key, [key]: [] }));
        assert.match(String((await once(socket, 'message'))[0]), EMPTY.message);
      }
    });

    await context.test('is refused, like an undefined one, by calls that change parked events or jobs', async () => {
      const group = client.group('all');
      for (const none of [undefined, []]) {
        await assert.rejects(group.dropParked({ glob: none }), { code: EMPTY.code });
        await assert.rejects(group.replayParked({ glob: none }), { code: EMPTY.code });
        await assert.rejects(group.dropParked({ ids: none } as object), { code: EMPTY.code });
        await assert.rejects(group.retryNow({ ids: none }), { code: EMPTY.code });
      }
      assert.deepEqual([await group.dropParked({ limit: undefined }), await group.retryNow()], [0, 0]);
    });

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
        { glob: stored.glob, type: stored.type },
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
