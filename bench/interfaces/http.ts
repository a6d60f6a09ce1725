/** The interfaces that use HTTP: requests, WebSockets and webhooks. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Agent, createServer, type IncomingMessage, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { WebSocket } from 'ws';
import type { FlotillaClient } from '../../src/client/index.ts';
import { type Api, aggregateOf, CONCURRENCY, countdown, type Input, JOBS, type Query, uniqueName } from './api.ts';

type EventJson = { readonly id: string; readonly data: string };

/** The fields of all responses and messages that are used here. */
interface Reply extends EventJson {
  readonly op: string;
  readonly ref: string;
  readonly detail: string;
  readonly next?: string;
  readonly firstId: string;
  readonly events: readonly EventJson[];
  readonly namespaces: readonly unknown[];
  readonly deliveries: readonly { readonly deliveryId: number; readonly event: EventJson }[];
}

const NDJSON = 'application/x-ndjson';
const parse = ({ data }: EventJson): unknown => JSON.parse(data);
const idsOf = ({ deliveries }: Reply): number[] => deliveries.map((each) => (parse(each.event) ? each.deliveryId : 0));
const queryOf = (query: Query): string => `${new URLSearchParams(Object.entries(query))}`;
export const linesOf = (events: readonly Input[]): string => events.map((each) => `${JSON.stringify(each)}\n`).join('');

/** `base` is the URL of a stream. */
export function httpApi(base: string): Api {
  const agent = new Agent({ keepAlive: true, maxSockets: CONCURRENCY });
  const open = async (path: string, body?: string, headers = {}): Promise<IncomingMessage> => {
    const options = { agent, method: body === undefined ? 'GET' : 'POST' };
    const all = { 'content-type': 'application/json', ...headers };
    const [response] = await once(
      request(new URL(path, `${base}/`), { ...options, headers: all }).end(body),
      'response',
    );
    if (response.statusCode >= 300) assert.fail(`${path}: ${await text(response)}`);
    return response;
  };
  const call = async (path: string, body?: object, headers = {}): Promise<Reply> =>
    JSON.parse((await text(await open(path, body && JSON.stringify(body), headers))) || '{}');
  const pages = async (path: string | undefined, count: (page: Reply) => number): Promise<number> => {
    const page = path === undefined ? undefined : await call(path);
    return page === undefined ? 0 : count(page) + (await pages(page.next, count));
  };
  const countEvents = ({ events }: Reply): number => events.map(parse).length;
  return {
    read: async (query) =>
      query.limit === undefined
        ? await pages(`events?${queryOf({ ...query, limit: 1000 })}`, countEvents)
        : countEvents(await call(`events?${queryOf(query)}`)),
    get: (id) => call(`events/${id}`).then(parse),
    namespaces: (glob) => pages(`namespaces?${queryOf({ glob, limit: 1000 })}`, (page) => page.namespaces.length),
    trace: async (id) => (await call(`events/${id}/trace?limit=10000`)).events.length,
    scheduled: () => pages('scheduled?limit=1000', countEvents),
    append: (events) => call('events', events),
    async appendEach(events) {
      const results = await text(await open('events?atomic=false', linesOf(events), { 'content-type': NDJSON }));
      assert.equal(results.match(/"id"/g)?.length, events.length);
    },
    async command(event) {
      const { events } = await call(`events?glob=${aggregateOf(event)}/**&limit=1000`);
      const condition = { subtrees: [aggregateOf(event)], after: events.findLast(parse)?.id };
      await call('events', event, { 'append-condition': JSON.stringify(condition) });
    },
    async follow(glob, onEvent) {
      const input = await open(`events?${queryOf({ glob })}&fromNow=true`, undefined, { accept: 'text/event-stream' });
      const lines = createInterface({ input }).on('line', (line) => line.includes('"namespace"') && onEvent());
      return () => [lines.close(), input.destroy()];
    },
    async work(group, jobs) {
      for (let left = jobs; left > 0;) {
        const acknowledge = idsOf(await call(`groups/${group}/pull`, { limit: CONCURRENCY, waitMs: 5000 }));
        await call(`groups/${group}/ack`, { acknowledge });
        left -= acknowledge.length;
      }
    },
    enqueue: async (group, jobs, unique) => (await call(`groups/${group}/jobs?unique=${unique}`, jobs)).firstId,
    waitFor: (group, id) => call(`groups/${group}/jobs/${id}/result?waitMs=20000`),
    job: (group, id) => call(`groups/${group}/jobs/${id}`),
    cancel: (group, id) => call(`groups/${group}/jobs/${id}/cancel`, {}),
    close: () => agent.destroy(),
  };
}

export async function socketApi(base: string): Promise<Api> {
  const socket = new WebSocket(`${base.replace('http', 'ws')}/socket`);
  const handlers = new Map<string, (reply: Reply) => void>();
  socket.on('message', (bytes) => {
    const reply: Reply = JSON.parse(String(bytes));
    assert.notEqual(reply.op, 'error', reply.detail);
    handlers.get(reply.ref ?? reply.id)?.(reply);
  });
  await once(socket, 'open');
  /** Resolves with the name of the request once `onReply` returns true. */
  const ask = (key: 'id' | 'ref', message: object, onReply = (_: Reply): unknown => true, name = uniqueName()) =>
    new Promise<string>((resolve) => {
      handlers.set(name, (reply) => {
        if (key === 'ref') handlers.delete(name);
        if (onReply(reply) === true) resolve(name);
      });
      socket.send(JSON.stringify({ ...message, [key]: name }));
    });
  const end = (id: string) => ask('id', { op: 'unsubscribe' }, ({ op }) => op === 'unsubscribed', id);
  const subscribe = ({ glob, tag, where, ...rest }: Query & { fromNow?: true }, onEvent: () => unknown) =>
    ask(
      'id',
      { op: 'subscribe', glob: glob && [glob], tag: tag && [tag], where: where && [where], ...rest },
      (reply) => {
        for (const event of reply.events ?? []) if (parse(event)) onEvent();
        return reply.op === 'caught-up';
      },
    );
  const publish = (events: readonly Input[]) => ask('ref', { op: 'publish', events });
  return {
    async read(query) {
      let count = 0;
      await end(await subscribe(query, () => count++));
      return count;
    },
    append: publish,
    appendEach: (events) => Promise.all(events.map((event) => publish([event]))),
    follow: (glob, onEvent) => subscribe({ glob, fromNow: true }, onEvent).then((id) => () => end(id)),
    async work(group, jobs) {
      const { done, tick } = countdown(jobs);
      const id = uniqueName();
      const settle = (acknowledge: number[]) => ask('ref', { op: 'ack', id, acknowledge }, () => acknowledge.map(tick));
      void ask('id', { op: 'subscribe', group }, (reply) => reply.deliveries && settle(idsOf(reply)), id);
      await done;
      await end(id);
    },
    close: () => socket.terminate(),
  };
}

export async function webhookApi(client: FlotillaClient): Promise<Api> {
  let onRequest = (): void => undefined;
  const receiver = createServer(async (incoming, response) => {
    parse(JSON.parse(await text(incoming)));
    response.writeHead(204).end();
    onRequest();
  });
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/`;
  const create = async (name: string, glob: string) => {
    await client.webhook(name).create({ url, glob, start: 'end', order: 'namespace' });
    return () => client.webhook(name).delete();
  };
  return {
    follow(glob, onEvent) {
      onRequest = onEvent;
      return create(uniqueName(), glob);
    },
    createGroup: (name) => create(name, JOBS).finally(() => client.webhook(name).pause()),
    async work(name, jobs) {
      const { done, tick } = countdown(jobs);
      onRequest = tick;
      await Promise.all([client.webhook(name).resume(), done]);
      await client.webhook(name).pause();
    },
    close: () => receiver.close().closeAllConnections(),
  };
}
