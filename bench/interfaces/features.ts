/** The work that is timed through each interface. */
import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../src/client/index.ts';
import { times } from '../harness/load.ts';
import { type Api, type Calls, countdown, type Input, JOBS, type Query, type Stop, uniqueName } from './api.ts';

export interface Scene {
  /** Prepares the work that is timed. */
  readonly client: FlotillaClient;
  /** The number of refunds, and of the items in each bulk call. */
  readonly count: number;
  readonly note: string;
  /** The parent of all refunds, and an event in the middle of the history. */
  readonly ids: { readonly root: string; readonly middle: string };
  /** Registers a step that runs after the feature's last try. */
  readonly defer: (stop: Stop) => void;
}

type Timed = () => Promise<unknown>;
/** Prepares one try, and returns the part that is timed. */
export type Try = () => Timed | Promise<Timed>;

export interface Feature {
  readonly name: string;
  readonly needs: keyof Calls;
  /** Whether the amount of work grows with `count`. */
  readonly isBulk: boolean;
  /** Whether it makes `count` calls at once, which nobody does with the CLI. */
  readonly isConcurrent?: boolean;
  begin(api: Calls & Api, scene: Scene): Try | Promise<Try>;
}

const PAGE = 50;
const ORDERS_PER_REFUND = 5;
const EVENTS_PER_REFUND = 4 * ORDERS_PER_REFUND;
const REFUNDS = '/orders/*/refunded';

/** Four events per order, one kind after the other. Every fifth order is refunded, and has a tag and a parent. */
export function historyOf(count: number, note: string, parentId: string): Input[] {
  const eventOf = (kind: string, order: number): Input =>
    kind === 'delivered' && order % ORDERS_PER_REFUND === 0
      ? { namespace: `/orders/${order}/refunded`, data: { amount: 2, note }, tags: ['desk:returns'], parentId }
      : { namespace: `/orders/${order}/${kind}`, data: { amount: 1, note } };
  const orders = times(ORDERS_PER_REFUND * count, (order) => order);
  return orders.flatMap((order) => ['placed', 'paid', 'shipped', 'delivered'].map((kind) => eventOf(kind, order)));
}

export function inputsOf(area: string, count: number, note: string): Input[] {
  return times(count, () => ({ namespace: `/${area}/${uniqueName()}/due`, data: { amount: 1, note } }));
}

function counting(name: string, needs: keyof Calls, run: (api: Calls, scene: Scene) => Promise<number>, each = 1) {
  const begin: Feature['begin'] = (api, scene) => () => async () =>
    assert.equal(await run(api, scene), each * scene.count, name);
  return { name, needs, isBulk: true, begin };
}

function reading(name: string, events: number, query: (scene: Scene) => Query): Feature {
  const begin: Feature['begin'] = (api, scene) => () => async () =>
    assert.equal(await api.read(query(scene)), events, name);
  return { name, needs: 'read', isBulk: false, begin };
}

function writing(name: string, needs: 'append' | 'appendEach' | 'import', isBulk: boolean): Feature {
  const begin: Feature['begin'] = (api, scene) => () => {
    const events = inputsOf('notes', isBulk ? scene.count : 1, scene.note);
    return () => api[needs](events);
  };
  return { name, needs, isBulk, begin };
}

async function newGroup(api: Api, { client, defer }: Scene): Promise<string> {
  const name = uniqueName();
  if (api.createGroup !== undefined) defer(await api.createGroup(name));
  else {
    await client.group(name, { glob: JOBS, start: 'end' }).create();
    defer(() => client.group(name).delete());
  }
  return name;
}

/** Returns the ids of new jobs. */
async function addJobs({ client, note }: Scene, count: number): Promise<string[]> {
  const receipts = await Promise.all(inputsOf('jobs', count, note).map((job) => client.produce(job)));
  return receipts.map(({ lastId }) => lastId);
}

function withWorker(group: string, { client, defer }: Scene): void {
  const stop = new AbortController();
  const working = client.group(group).run(() => undefined, { signal: stop.signal });
  defer(() => {
    stop.abort();
    return working;
  });
}

type JobTry = (api: Calls, group: string, scene: Scene, count: number) => ReturnType<Try>;

/** One call beside a backlog of `count` jobs, and `count` calls at once. */
function jobFeatures(name: string, needs: keyof Calls, prepare: JobTry): Feature[] {
  return [false, true].map((isBulk) => ({
    name: isBulk ? `${name}, many at once` : name,
    needs,
    isBulk,
    isConcurrent: isBulk,
    async begin(api, scene) {
      const group = await newGroup(api, scene);
      if (needs === 'waitFor') withWorker(group, scene);
      else if (!isBulk) await addJobs(scene, scene.count);
      return () => prepare(api, group, scene, isBulk ? scene.count : 1);
    },
  }));
}

function enqueuing(unique: boolean): JobTry {
  return (api, group, { note }, count) => {
    const jobs = inputsOf('jobs', count, note);
    return () => Promise.all(jobs.map((job) => api.enqueue(group, [job], unique)));
  };
}

function onJobs(call: 'job' | 'cancel'): JobTry {
  return async (api, group, scene, count) => {
    const ids = await addJobs(scene, count);
    return () => Promise.all(ids.map((id) => api[call](group, id)));
  };
}

/** The reads come first, so that every interface reads a log of the same length. */
export const FEATURES: readonly Feature[] = [
  { name: 'get', needs: 'get', isBulk: false, begin: (api, scene) => () => () => api.get(scene.ids.middle) },
  reading('load', 4, () => ({ glob: '/orders/7/*' })),
  reading('page', PAGE, ({ ids }) => ({ glob: '/orders/**', startAfter: ids.middle, limit: PAGE })),
  reading('last page', PAGE, () => ({ glob: '/orders/*/placed', last: PAGE })),
  counting('read by glob', 'read', (api) => api.read({ glob: REFUNDS })),
  counting('read by tag', 'read', (api) => api.read({ tag: 'desk:returns' })),
  counting('read by where', 'read', (api) => api.read({ where: 'data.amount = 2' })),
  counting('read latest', 'read', (api) => api.read({ glob: REFUNDS, latest: true })),
  counting('read all', 'read', (api) => api.read({ glob: '/orders/**' }), EVENTS_PER_REFUND),
  counting('namespaces', 'namespaces', (api) => api.namespaces(REFUNDS)),
  counting('trace', 'trace', async (api, { ids }) => (await api.trace(ids.root)) - 1),
  counting('scheduled', 'scheduled', (api) => api.scheduled()),
  counting('projection', 'project', (api, { count }) => api.project(REFUNDS, count)),
  writing('append', 'append', false),
  writing('append a batch', 'append', true),
  writing('append each', 'appendEach', true),
  writing('import', 'import', true),
  {
    name: 'command',
    needs: 'command',
    isBulk: false,
    begin: (api, { count, note }) => {
      let order = 0;
      return () => () => api.command({ namespace: `/orders/${order++ % count}/noted`, data: { amount: 1, note } });
    },
  },
  {
    name: 'follow',
    needs: 'follow',
    isBulk: false,
    async begin(api, { client, note, defer }) {
      let arrival = countdown(1);
      defer(await api.follow('/news/*/due', () => arrival.tick()));
      return () => () => {
        arrival = countdown(1);
        return Promise.all([arrival.done, client.append(inputsOf('news', 1, note))]);
      };
    },
  },
  {
    name: 'work',
    needs: 'work',
    isBulk: true,
    async begin(api, scene) {
      const group = await newGroup(api, scene);
      return () => addJobs(scene, scene.count).then(() => () => api.work(group, scene.count));
    },
  },
  ...jobFeatures('enqueue', 'enqueue', enqueuing(false)),
  ...jobFeatures('enqueue unique', 'enqueue', enqueuing(true)),
  ...jobFeatures('enqueue and wait', 'waitFor', (api, group, { note }, count) => {
    const jobs = inputsOf('jobs', count, note);
    return () => Promise.all(jobs.map(async (job) => api.waitFor(group, await api.enqueue(group, [job], false))));
  }),
  ...jobFeatures('job', 'job', onJobs('job')),
  ...jobFeatures('cancel', 'cancel', onJobs('cancel')),
];
