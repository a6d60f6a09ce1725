/**
 * Keeps the request path short. Timings are too noisy to show a small loss, so this counts the calls of the product's
 * functions. `npm run bench -- service --parts counts` lists their sources.
 */
import assert from 'node:assert/strict';
import { Session } from 'node:inspector/promises';
import { after, test } from 'node:test';
import * as v from 'valibot';

/** The calls per request in the client and one node. Lower a count when you remove work. */
const CALLS = { load: 1920, command: 4090, 'typed command with a tag and a key': 6920 };
/** Leaves room for new helpers, but not for the loss of a fast path. */
const ALLOWED_GROWTH = 1.5;

const EVENTS_PER_AGGREGATE = 20;
const REQUESTS_PER_ROUND = 10;
/** The cheapest round counts, because timers add work to some. */
const ROUNDS = 5;
const AGGREGATES = REQUESTS_PER_ROUND * ROUNDS;

const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true });
// V8 counts only the functions that it compiles from now on, so this file needs the separate process of a long test.
const { defineEvents } = await import('../../../src/client/index.ts');
const { startTestCluster } = await import('../../support/in-memory.ts');
const cluster = await startTestCluster();
const { client } = cluster;
after(async () => {
  await cluster.close();
  session.disconnect();
});

/** The calls since the last time. `__name` is a helper that the compiler of the tests adds. */
async function takeCalls(): Promise<number> {
  const { result } = await session.post('Profiler.takePreciseCoverage');
  return result
    .filter(({ url }) => url.includes('/src/') && !url.includes('/node_modules/'))
    .flatMap(({ functions }) => functions)
    .filter(({ functionName }) => functionName !== '__name')
    .reduce((sum, { ranges }) => sum + (ranges[0]?.count ?? 0), 0);
}

/** Gives each event of an aggregate a separate record, as in a service, and sends one request to each aggregate. */
async function checkCalls(
  name: keyof typeof CALLS,
  fill: (ids: readonly string[]) => Promise<unknown>,
  request: (id: string) => Promise<unknown>,
): Promise<void> {
  const ids = Array.from({ length: AGGREGATES }, (_, at) => `${1000 + at}`);
  for (let event = 0; event < EVENTS_PER_AGGREGATE; event++) await fill(ids);
  let least = Number.POSITIVE_INFINITY;
  while (ids.length > 0) {
    await takeCalls();
    for (const id of ids.splice(0, REQUESTS_PER_ROUND)) await request(id);
    least = Math.min(least, (await takeCalls()) / REQUESTS_PER_ROUND);
  }
  const found = `a ${name} makes ${Math.round(least)} calls instead of ${CALLS[name]}`;
  assert.ok(least <= CALLS[name] * ALLOWED_GROWTH, `${found}; remove the added work`);
  assert.ok(least >= CALLS[name] / 2, `${found}; check that calls are still counted, and lower the number`);
}

const deposit = (account: string) => ({ namespace: `${account}/deposited`, data: { amount: 1 } });
const account = (name: string) =>
  client.aggregate(name, 0, (total, event) => total + (event.json() as { amount: number }).amount);

test('the calls of a load grow by at most half', () =>
  checkCalls(
    'load',
    (ids) => client.append(ids.map((id) => deposit(`/loaded/${id}`))),
    async (id) => assert.equal(await account(`/loaded/${id}`).read(), EVENTS_PER_AGGREGATE),
  ));

test('the calls of a command grow by at most half', () =>
  checkCalls(
    'command',
    (ids) => client.append(ids.map((id) => deposit(`/changed/${id}`))),
    async (id) => assert.ok(await account(`/changed/${id}`).change(() => [deposit(`/changed/${id}`)])),
  ));

test('the calls of a typed command with a tag and a key grow by at most half', () => {
  const template = '/typed/{id}/deposited';
  const events = defineEvents({
    [template]: { data: v.object({ amount: v.number(), user: v.string() }), tags: ({ data }) => ({ user: data.user }) },
  });
  const balance = events.aggregate('/typed/{id}', {
    initial: () => 0,
    evolve: { [template]: (total, { data }) => total + data.amount },
  });
  const typed = client.typed(events);
  const deposited = (id: string) => events.event(template, { id }, { amount: 1, user: id });
  return checkCalls(
    'typed command with a tag and a key',
    (ids) => typed.append(ids.map(deposited)),
    async (id) =>
      assert.ok(await typed.aggregate(balance, { id }).change(() => [deposited(id)], { idempotencyKey: id })),
  );
});
