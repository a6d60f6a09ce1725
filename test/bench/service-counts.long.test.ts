/**
 * Limits the work per request in the loads of `npm run bench -- service`, on three nodes in memory. Time is simulated,
 * so the counts include heartbeats and delayed writes, and are the same on every machine.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { sum } from '../../bench/harness/figures.ts';
import { randomGapMs, times } from '../../bench/harness/load.ts';
import { AGGREGATE_EVENTS, accountAt, type Backend, deposit, SUBSCRIPTIONS } from '../../bench/service/backend.ts';
import { backendOf } from '../../bench/service/flotilla-backend.ts';
import { seededRandom } from '../../src/base/index.ts';
import { CallPipe } from '../../src/grpc-transport/local/call-pipe.ts';
import { SimulatedDisk } from '../../src/sim/index.ts';
import { SimulatedDatabase } from '../../src/sim/runtime/disk-database.ts';
import { createTestCluster, type TestCluster } from '../../src/testing/index.ts';
import { inSimulatedTime } from '../support/fakes/simulated-time.ts';

/**
 * Messages and new calls are totals of all nodes and clients. The synced writes to the log, and all fsyncs including
 * those of the commit marker, are the busiest node's.
 */
type Counts = Record<'messages' | 'calls' | 'entries' | 'logWrites' | 'fsyncs', number>;

interface Load {
  readonly limits: Counts;
  /** The number of handler calls per request. */
  readonly deliveries: number;
  readonly prepare?: (instances: Backend[], handler: () => void) => Promise<unknown>;
  readonly request: (instance: Backend, account: string) => Promise<unknown>;
}

const SEED = 1;
const INSTANCES = 4;
const PER_SECOND = 20;
const WARM_UP_REQUESTS = 20;
const REQUESTS = 100;
const ACCOUNTS = times(25, accountAt);

const LOADS: Record<string, Load> = {
  'a load': {
    limits: { messages: 5.6, calls: 0, entries: 0, logWrites: 0, fsyncs: 0 },
    deliveries: 0,
    request: async (instance, account) => assert.equal(await instance.load(account), AGGREGATE_EVENTS),
  },
  'a command': {
    limits: { messages: 10.2, calls: 0, entries: 1, logWrites: 1, fsyncs: 1.6 },
    deliveries: 0,
    request: (instance, account) => instance.command(account),
  },
  'a job': {
    limits: { messages: 11, calls: 0, entries: 1.15, logWrites: 1.15, fsyncs: 1.7 },
    deliveries: 1,
    prepare: (instances, handler) => Promise.all(instances.map((instance) => instance.startWorker(handler))),
    request: (instance) => instance.enqueue({ due: 0, ...deposit() }),
  },
  'a command with five projections and five consumer groups': {
    limits: { messages: 18.4, calls: 0, entries: 1.15, logWrites: 1.15, fsyncs: 1.7 },
    deliveries: 2 * SUBSCRIPTIONS,
    prepare: (instances, handler) =>
      Promise.all(times(SUBSCRIPTIONS, (at) => instances[at % INSTANCES].subscribe(`view${at}`, handler))),
    request: (instance, account) => instance.command(account),
  },
};

for (const [name, load] of Object.entries(LOADS))
  test(`${name} stays within its messages, calls, log entries and synced writes`, async (context) => {
    const counts = await inSimulatedTime(SEED, () => measure(load));
    const found = `per request: ${JSON.stringify(counts)}`;
    context.diagnostic(found);
    for (const [kind, limit] of Object.entries(load.limits))
      assert.ok(counts[kind] <= limit, `more than ${limit} ${kind} ${found}`);
    // Each request takes a round trip to the leader and another to a follower, and each append a synced entry.
    const isComplete =
      counts.messages >= 4 &&
      (load.limits.entries === 0 || Math.min(counts.entries, counts.logWrites, counts.fsyncs) > 0.9);
    assert.ok(isComplete, `some work was not counted ${found}`);
  });

async function measure({ prepare, request, deliveries }: Load): Promise<Counts> {
  await using cluster = await createTestCluster({ nodes: 3 });
  const stop = new AbortController();
  const instances = times(INSTANCES, () => backendOf(cluster.connect(), stop.signal));
  // A separate generator keeps the arrivals the same when the product draws more or fewer numbers.
  const random = seededRandom(SEED);
  async function send(requests: number): Promise<void> {
    const sent: Promise<unknown>[] = [];
    for (let at = 0; at < requests; at++) {
      sent.push(request(instances[Math.floor(random() * INSTANCES)], ACCOUNTS[at % ACCOUNTS.length]));
      await sleep(randomGapMs(PER_SECOND, random));
    }
    await Promise.all(sent);
  }
  try {
    for (let version = 0; version < AGGREGATE_EVENTS; version++) await instances[0].fill(ACCOUNTS, version);
    let handled = 0;
    await prepare?.(instances, () => void handled++);
    await send(WARM_UP_REQUESTS);
    const totals = await countDuring(cluster, () => send(REQUESTS));
    assert.equal(handled, deliveries * (WARM_UP_REQUESTS + REQUESTS));
    return Object.fromEntries(Object.entries(totals).map(([kind, total]) => [kind, total / REQUESTS])) as Counts;
  } finally {
    stop.abort();
  }
}

async function countDuring({ client }: TestCluster, run: () => Promise<void>): Promise<Counts> {
  const lastIndex = async () => Math.max(...(await client.status()).map((node) => node.lastIndex));
  const firstIndex = await lastIndex();
  using calls = countCalls(CallPipe.prototype, 'start');
  using requests = countCalls(CallPipe.prototype, 'sendMessageWithContext');
  using responses = countCalls(CallPipe.prototype, 'respond');
  using logWrites = countCalls(SimulatedDatabase.prototype, 'append');
  using fsyncs = countCalls(SimulatedDisk.prototype, 'sync');
  await run();
  return {
    messages: requests.total() + responses.total(),
    calls: calls.total(),
    logWrites: logWrites.busiest(),
    fsyncs: fsyncs.busiest(),
    // This comes last, because it sends messages.
    entries: (await lastIndex()) - firstIndex,
  };
}

/** Counts the calls of a method on each object, without the cost of the stack trace that a mock records. */
function countCalls(prototype: object, name: string) {
  const method = prototype[name];
  assert.equal(typeof method, 'function', name);
  const counts = new Map<object, number>();
  prototype[name] = function (this: object, ...args: unknown[]) {
    counts.set(this, (counts.get(this) ?? 0) + 1);
    return method.apply(this, args);
  };
  return {
    total: () => sum([...counts.values()]),
    busiest: () => Math.max(0, ...counts.values()),
    [Symbol.dispose]: () => Reflect.set(prototype, name, method),
  };
}
