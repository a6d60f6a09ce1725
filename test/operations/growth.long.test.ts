/** A read costs as much as its result: neither a longer history nor a pending purge may double its work. */
import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { REFUNDS } from '../../bench/aged/shop.ts';
import { FlotillaClient } from '../../src/client/index.ts';
import { OPERATIONS, type Operation } from '../../src/operations/index.ts';
import { segmentsPath } from '../storage/fixture.ts';
import { TestKey } from '../support/processes/secure-cluster.ts';
import { until } from '../support/until.ts';
import { HTTP_PATHS, REQUESTS } from './growth-requests.ts';
import { type GrowthStore, METER, openGrowthStore, segmentsVisitedBy, type Work } from './growth-store.ts';

const COMMANDS = { small: 600, large: 6000 };
/**
 * Less work counts as this much, because it depends on where runs, leaves and segments happen to end. Finding an id or
 * a time in the log reads up to 64 KiB, or about 200 records. A pass over the large store takes 10,000 of them.
 * The bytes are those of full leaves, because the keys of the small store do not fill theirs.
 */
const NEGLIGIBLE: Work = { records: 128, blocks: 16, bytes: 16 * 8192 };

/** These need the handshake of a second node. One reads no stream, and the other returns the records that it reads. */
const PEER_CALLS = ['introduce', 'fetchIndex', 'fetchRecords'];

const MONITORED = ['/metrics', '/readyz', '/v1/cluster', '/v1/streams', '/v1/diagnostics', '/v1/backup'];

type Costs = Map<string, Work>;

async function costsOf(store: GrowthStore): Promise<Costs> {
  const costs: Costs = new Map();
  const add = async (title: string, request: () => Promise<unknown>): Promise<void> => {
    const failed = (cause: unknown) => Promise.reject(new Error(`${title}: ${cause}`, { cause }));
    costs.set(title, await store.measure(() => request().catch(failed)));
  };
  for (const [name, requests] of Object.entries(REQUESTS))
    for (const [title, request] of Object.entries(requests))
      await add(`${name}, ${title}`, () => request(store, OPERATIONS[name]));
  for (const path of HTTP_PATHS) await add(path, () => store.get(path.replace('OLDEST', store.oldest.id)));
  return costs;
}

/** Describes each count that has more than doubled. */
function growthOf(cause: string, before: Costs, after: Costs): string[] {
  return [...before].flatMap(([title, work]) =>
    Object.entries(after.get(title) ?? assert.fail(title))
      .filter(([unit, count]) => count > 2 * Math.max(work[unit], NEGLIGIBLE[unit]))
      .map(([unit, count]) => `${title}: ${count} ${unit} instead of ${work[unit]} with ${cause}`),
  );
}

/** The erasure of a customer has discarded the snapshots of all aggregates. */
async function assertOneReplay({ client }: GrowthStore, events: number): Promise<void> {
  let folded = 0;
  const command = () => meterOf(client, () => folded++).change(() => [{ namespace: `${METER}/read` }]);
  await Promise.all(Array.from({ length: 10 }, command));
  assert.ok(folded >= events && folded < 2 * events, `ten commands have folded ${folded} of ${events} events`);
}

function meterOf(client: FlotillaClient, onEvent?: () => void) {
  const evolve = (events: number): number => {
    onEvent?.();
    return events + 1;
  };
  return client.aggregate(METER, 0, evolve, { history: 'partial', snapshot: { name: 'readings', version: 1 } });
}

/** A binary search visits a few segments, and a sum all of them. */
async function assertFewSegments({ client, order, get }: GrowthStore, segments: number): Promise<void> {
  const { storedBytes } = await client.stream();
  const requests = {
    'a command': () =>
      client.aggregate(order, 0, (events) => events + 1).change(() => [{ namespace: `${order}/noted` }]),
    async 'a retention check'() {
      await client.setStream({ maxBytes: 2 * storedBytes });
      const { firstId: before } = await client.stream();
      await client.produce({ namespace: '/notes/3' });
      await until('retention has removed an event', async () => (await client.stream()).firstId !== before);
    },
    monitoring: () => Promise.all(MONITORED.map(get)),
  };
  for (const [title, request] of Object.entries(requests)) {
    const visited = await segmentsVisitedBy(request);
    assert.ok(visited > 0 && visited < segments / 2, `${title} has visited ${visited} of ${segments} segments`);
  }
}

test('every read declares whether it grows with history, and has requests unless it does', () => {
  for (const [name, { effect, growsWithHistory }] of Object.entries<Operation>(OPERATIONS)) {
    assert.equal(
      growsWithHistory !== undefined,
      effect === 'read',
      `only reads set growsWithHistory, all of them: ${name}`,
    );
    const hasRequests = Object.keys(REQUESTS[name] ?? {}).length > 0;
    assert.equal(
      hasRequests,
      growsWithHistory === false && !PEER_CALLS.includes(name),
      `update growth-requests.ts for ${name}`,
    );
  }
});

test('no other read does twice the work with ten times the history, or with a pending purge', async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-growth-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const measured: { plain: Costs; pending: Costs }[] = [];
  for (const [size, commands] of Object.entries(COMMANDS))
    await context.test(`the ${size} store answers every request`, async (inner) => {
      const store = await openGrowthStore(inner, join(directory, size), commands);
      assert.equal(await meterOf(store.client).read(), commands);
      const plain = await costsOf(store);
      assert.equal((await store.client.erase({ tags: [store.shop.sampleTag] })).events, 6);
      measured.push({ plain, pending: await costsOf(store) });
      // The counts must be able to show growth.
      const scan = await store.measure(() => store.call(OPERATIONS.readLog));
      const listing = await store.measure(() => store.call(OPERATIONS.listNamespaces));
      assert.ok(scan.records > commands && listing.blocks > commands / 50, JSON.stringify({ scan, listing }));
      if (size !== 'large') return;
      await inner.test('concurrent commands replay a long aggregate once', () => assertOneReplay(store, commands));
      await inner.test('no command, retention check or monitoring visits every segment', () =>
        assertFewSegments(store, readdirSync(segmentsPath(join(directory, size))).length),
      );
    });
  const [small, large] = measured;
  assert.ok(small !== undefined && large !== undefined);
  const growth = [
    growthOf('ten times the history', small.plain, large.plain),
    growthOf('ten times the history, during a pending purge', small.pending, large.pending),
    growthOf('a pending purge in the small store', small.plain, small.pending),
    growthOf('a pending purge in the large store', large.plain, large.pending),
  ];
  assert.ok(growth.flat().length === 0, growth.flat().join('\n'));
});

/** The work of finding the refunds for a projection, a worker, and an API key that can see nothing else. */
async function consumerCostsOf(store: GrowthStore, ca: string): Promise<Costs> {
  const glob = '/orders/*/refunded';
  const { secret } = await store.client.access.createKey('limited', [{ actions: ['consumer'], namespaces: [glob] }]);
  await using limited = new FlotillaClient({ hosts: `127.0.0.1:${store.port}`, ca, apiKey: secret });
  const consume = async (consumer): Promise<unknown[]> => {
    const [handled, stop] = [[] as unknown[], new AbortController()];
    const handle = (input: unknown): void => {
      if (handled.push(...[input].flat()) >= REFUNDS) stop.abort();
    };
    await consumer.run(handle, { signal: stop.signal });
    return handled;
  };
  const requests = {
    read: () => Array.fromAsync(limited.read()),
    'wider read': () => Array.fromAsync(limited.read({ glob: '/orders/**', backwards: true })),
    latest: () => Array.fromAsync(limited.read({ latest: true })),
    listing: () => Array.fromAsync(limited.namespaces()),
    projection: () => consume(store.client.projection('unlimited', { glob })),
    'limited projection': () => consume(limited.projection('limited', { glob })),
    'limited worker': () => consume(limited.group('limited', { glob })),
  };
  const costs: Costs = new Map();
  for (const [title, request] of Object.entries(requests))
    costs.set(title, await store.measure(async () => assert.equal((await request()).length, REFUNDS, title)));
  return costs;
}

test('no projection, worker or limited API key does twice the work with ten times the history', async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-growth-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const key = new TestKey(directory, 'key');
  const measured: Costs[] = [];
  for (const [size, commands] of Object.entries(COMMANDS))
    await context.test(`each limited API key or consumer finds the refunds of the ${size} store`, async (inner) => {
      const store = await openGrowthStore(inner, join(directory, size), commands, key.path);
      measured.push(await consumerCostsOf(store, key.ca));
    });
  assert.deepEqual(growthOf('ten times the history', measured[0], measured[1]), []);
});
