/** The plain and the typed client. */
import * as v from 'valibot';
import type * as Client from '../../src/client/index.ts';
import { type Api, aggregateOf, CONCURRENCY, countdown, countOf, type Input, JOBS, uniqueName } from './api.ts';

const DEFINITION = { data: v.object({ amount: v.number(), note: v.string() }) };
const KINDS = ['placed', 'paid', 'shipped', 'delivered', 'refunded', 'noted'];
const TEMPLATES = [
  ...KINDS.map((kind) => `/orders/{id}/${kind}`),
  ...['notes', 'news', 'jobs', 'later'].map((area) => `/${area}/{id}/due`),
];

interface Form {
  readonly input: (event: Input) => Client.EventInput;
  readonly glob: (glob: string) => string;
  readonly parse: (event: Client.Event) => unknown;
}

export function plainApi(client: Client.FlotillaClient): Api {
  return apiOf(client, { input: (event) => event, glob: (glob) => glob, parse: (event) => event.json() });
}

export function typedApi(client: Client.FlotillaClient, { defineEvents }: typeof Client): Api {
  const definitions = Object.fromEntries(TEMPLATES.map((template) => [template, DEFINITION]));
  const tagged = { ...DEFINITION, tags: () => ({ desk: 'returns' }) };
  const events = defineEvents({ ...definitions, '/orders/{id}/refunded': tagged } as typeof definitions);
  const input = ({ namespace, data }: Input): Client.EventInput => {
    const [, area, id, kind] = namespace.split('/');
    return events.event(`/${area}/{id}/${kind}`, { id } as never, data);
  };
  // It has every call of the plain client, with narrower types.
  const typed = client.typed(events) as unknown as Client.FlotillaClient;
  const glob = (plain: string): string => plain.replace('/*/', '/{id}/');
  return {
    ...apiOf(typed, { input, glob, parse: (event) => event.data }),
    async createGroup(name) {
      await typed.group(name, { glob: glob(JOBS), start: 'end' }).create();
      return () => client.group(name).delete();
    },
  };
}

function apiOf(client: Client.FlotillaClient, form: Form): Api {
  const { input, parse } = form;
  return {
    read: ({ glob, tag, ...rest }) =>
      countOf(client.read({ ...rest, ...(glob && { glob: form.glob(glob) }), ...(tag && { tags: [tag] }) }), parse),
    get: (id) => client.get(id).then(parse),
    namespaces: (glob) => countOf(client.namespaces(form.glob(glob))),
    trace: async (id) => (await client.trace(id)).events.length,
    scheduled: () => countOf(client.scheduled(), parse),
    async project(glob, events) {
      const projection = client.projection(uniqueName(), { glob: form.glob(glob) });
      await until(events, (tick, signal) => projection.run((batch) => batch.map(parse).forEach(tick), { signal }));
      await projection.delete();
      return events;
    },
    append: (events) => client.append(events.map(input)),
    appendEach: (events) => Promise.all(events.map((event) => client.produce(input(event)))),
    import: (events) =>
      client.import(uniqueName(), () => events.map((event, cursor) => ({ cursor, event: input(event) }))),
    command: (event) =>
      client.aggregate(aggregateOf(event), 0, (_, each) => +!parse(each)).change(() => [input(event)]),
    follow: (glob, onEvent) =>
      new Promise((resolve, reject) => {
        const onCaughtUp = (): void => resolve(() => tail.return());
        const tail = client.tail({ glob: form.glob(glob), fromNow: true, onCaughtUp });
        countOf(tail, (event) => parse(event) && onEvent()).catch(reject);
      }),
    ...jobCallsOf(client, form),
  };
}

function jobCallsOf(client: Client.FlotillaClient, { input, glob, parse }: Form): Api {
  const groups = new Map<string, Client.ConsumerGroup>();
  const groupOf = (name: string): Client.ConsumerGroup => {
    const group = groups.get(name) ?? client.group(name, { glob: glob(JOBS) });
    groups.set(name, group);
    return group;
  };
  return {
    work: (name, jobs) =>
      until(jobs, (tick, signal) =>
        groupOf(name).run(({ event }) => parse(event) && tick(), { signal, concurrency: CONCURRENCY }),
      ),
    enqueue: async (name, jobs, unique) => (await groupOf(name).enqueue(jobs.map(input), { unique })).firstId,
    waitFor: (name, id) => groupOf(name).waitFor(id),
    job: (name, id) => groupOf(name).job(id),
    cancel: (name, id) => groupOf(name).cancel(id),
  };
}

/** Runs a consumer until it has handled this many events, and has stopped. */
function until(events: number, run: (tick: () => void, signal: AbortSignal) => Promise<unknown>): Promise<unknown> {
  const { done, tick } = countdown(events);
  const stop = new AbortController();
  void done.then(() => stop.abort());
  return run(tick, stop.signal);
}
