import assert from 'node:assert/strict';
import { on, once } from 'node:events';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import type { ReadOptions } from '../../../src/client/index.ts';
import { shop } from '../../client/typed/shop.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';

type Listed = { readonly data: string };

/** `a1` is the first value of the key `a`. */
const valuesIn = (path: string, ...values: string[]) =>
  values.map((data) => ({ namespace: `${path}/${data[0]}`, data, type: `v${data[1]}` }));
const dataOfLines = (text: string): string[] => [...text.matchAll(/"data":"(\w+)"/g)].map(([, data = '']) => data);

/** Reads server-sent events until the text matches `end`. */
async function sseUntil(url: string, end: RegExp, lastEventId = ''): Promise<string> {
  const { body } = await fetch(url, { headers: { accept: 'text/event-stream', 'last-event-id': lastEventId } });
  let text = '';
  for await (const chunk of body ?? []) {
    text += Buffer.from(chunk).toString();
    if (end.test(text)) break;
  }
  return text;
}

test(
  'every API can read the latest event of each namespace',
  withReadyCluster({ nodes: 1 }, async (cluster, context) => {
    const node = cluster.node(1);
    const client = cluster.client();
    const origin = `http://127.0.0.1:${node.port + 1000}`;
    const pathOf = (keys: string): string => `/v1/streams/default/events?latest=true&glob=${keys}/*`;
    const fill = (keys: string) => client.append(valuesIn(keys, 'a1', 'b1', 'c1', 'a2', 'c2'));
    const state = ['b1', 'a2', 'c2'];

    await context.test('the client, the CLI and NDJSON return the current state', async () => {
      const ids = (await fill('/k')).ids();
      const read = async (options: ReadOptions): Promise<string[]> => {
        const values: string[] = [];
        for await (const event of client.read({ glob: '/k/*', latest: true, ...options })) values.push(event.text());
        return values;
      };
      assert.deepEqual(await read({}), state);
      assert.deepEqual(await read({ backwards: true, limit: 2 }), ['c2', 'a2']);
      assert.deepEqual(await read({ last: 2 }), ['a2', 'c2']);
      assert.deepEqual(await read({ types: ['v1'] }), ['b1']);
      assert.deepEqual(await read({ startAfter: ids[1] }), ['a2', 'c2']);
      assert.deepEqual(await read({ endAt: ids[3] }), ['b1', 'c1', 'a2']);
      const { stdout } = await cluster.command(node, ['consume', '--latest', '-n', '/k/*', '--json']);
      assert.deepEqual(dataOfLines(String(stdout)), state);
      const lines = await fetch(origin + pathOf('/k'), { headers: { accept: 'application/x-ndjson' } });
      assert.deepEqual(dataOfLines(await lines.text()), state);
    });

    await context.test('a typed client decodes the latest events', async () => {
      const typed = client.typed(shop);
      for (const by of ['cash', 'card'] as const) await typed.produce({ namespace: '/orders/1/paid', data: { by } });
      const payments: string[] = [];
      for await (const { data } of typed.read({ glob: '/orders/*/paid', latest: true })) payments.push(data.by);
      assert.deepEqual(payments, ['card']);
    });

    await context.test('pagination in either direction returns a consistent state during writes', async () => {
      for (const backwards of [false, true]) {
        await fill('/pages');
        const values: string[] = [];
        for (let next: string | undefined = `${pathOf('/pages')}&limit=1&backwards=${backwards}`; next;) {
          const page = (await (await fetch(origin + next)).json()) as { events: Listed[]; next?: string };
          values.push(...page.events.map(({ data }) => data));
          await client.append(valuesIn('/pages', 'a3'));
          ({ next } = page);
        }
        assert.deepEqual(values, backwards ? state.toReversed() : state);
      }
    });

    await context.test('SSE resumes with the rest of the state, or with every change after it', async () => {
      const url = origin + pathOf('/sse');
      const caughtUp = /^id: \d+\n\n/m;
      await fill('/sse');
      const first = await sseUntil(url, caughtUp);
      assert.deepEqual(dataOfLines(first), state);
      const positions = [...first.matchAll(/^id: (\S+)\n\n/gm)].map(([, id]) => id);
      await client.append(valuesIn('/sse', 'a3', 'a4'));
      assert.deepEqual(dataOfLines(await sseUntil(url, caughtUp, positions[0])), ['c2', 'a4']);
      assert.deepEqual(dataOfLines(await sseUntil(url, /"a4"/, positions.at(-1))), ['a3', 'a4']);
    });

    await context.test('a WebSocket gets the state, its position, and every change', async () => {
      const { lastId } = await fill('/ws');
      const socket = new WebSocket(`${origin}/v1/streams/default/socket`);
      await once(socket, 'open');
      socket.send(JSON.stringify({ op: 'subscribe', id: 's', glob: ['/ws/*'], latest: true }));
      const received: string[] = [];
      for await (const [text] of on(socket, 'message')) {
        const { op, position } = JSON.parse(String(text));
        assert.notEqual(op, 'error', String(text));
        received.push(...(op === 'caught-up' ? [position] : dataOfLines(String(text))));
        if (op === 'caught-up') await client.append(valuesIn('/ws', 'a3', 'a4'));
        if (received.includes('a4')) break;
      }
      socket.terminate();
      assert.deepEqual(received, [...state, lastId, 'a3', 'a4']);
    });

    await context.test('after a restart, a read keeps its state and a tail misses no change', async () => {
      await fill('/tail');
      let changed: Promise<unknown> | undefined;
      const onCaughtUp = (): void => {
        changed ??= client.append(valuesIn('/tail', 'd1'));
      };
      const tail = client.tail({ glob: '/tail/*', latest: true, onCaughtUp });
      for (const value of [...state, 'd1']) assert.equal((await tail.next()).value?.text(), value);
      await changed;
      // These events exceed the read's buffer, so that the restart interrupts the read.
      const large = Array.from({ length: 30 }, (_, n) => ({ namespace: `/large/${n}`, data: Buffer.alloc(100_000) }));
      const ids: string[] = [];
      for (const event of large) ids.push((await client.produce(event)).id);
      const reads = [false, true].map((backwards) => client.read({ glob: '/large/*', latest: true, backwards }));
      for (const read of reads) await read.next();
      await node.kill();
      await cluster.start();
      await client.append([...valuesIn('/tail', 'a3', 'a4'), { namespace: '/large/1' }, { namespace: '/large/28' }]);
      for (const value of ['a3', 'a4']) assert.equal((await tail.next()).value?.text(), value);
      for (const read of reads) {
        const rest: string[] = [];
        for await (const { id } of read) rest.push(id);
        assert.deepEqual(rest, ids.slice(1));
        ids.reverse();
      }
    });
  }),
);
