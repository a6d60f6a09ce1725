/** Tests that consumer groups on real nodes process every event despite consumer and leader failures. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Delivery, GroupOptions } from '../../../src/client/index.js';
import { outputOf } from '../../support/docs.js';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.js';
import { flotilla } from '../../support/processes/command-process.js';
import { until } from '../../support/until.js';

const EVENTS = 2000;
const NAMESPACES = 50;

async function fill(cluster: Cluster, count = EVENTS): Promise<void> {
  const client = cluster.client();
  await Promise.all(
    Array.from({ length: count }, (_, n) =>
      client.produce({ namespace: `/orders/${n % NAMESPACES}`, data: String(n) }),
    ),
  );
}

interface Consumers {
  /** Rejects if a consumer fails. */
  readonly ended: Promise<unknown>;
  readonly stop: () => Promise<void>;
}

/** Starts `count` consumers, each with its own client. */
function startConsumers(
  cluster: Cluster,
  count: number,
  options: GroupOptions,
  handler: (delivery: Delivery, member: number) => unknown,
): Consumers {
  const stopping = new AbortController();
  const running = Array.from({ length: count }, async (_, member) => {
    const client = cluster.client();
    await client.group('billing', options).run((delivery) => handler(delivery, member), {
      signal: stopping.signal,
      concurrency: 8,
      onFailure: () => undefined,
    });
  });
  const ended = Promise.all(running);
  // The failure is reported wherever `ended` is awaited.
  ended.catch(() => undefined);
  return {
    ended,
    stop: async () => {
      stopping.abort();
      await ended;
    },
  };
}

test(
  "consumers share a group's events in namespace order, even if the leader dies",
  withReadyCluster({}, async (cluster) => {
    await fill(cluster);
    const done = new Map<string, number>();
    const last = new Map<string, number>();
    const at = new Set<number>();
    const group = startConsumers(cluster, 4, { glob: '/orders/*' }, async ({ event, attempt }, member) => {
      at.add(member);
      if (attempt === 1 && !done.has(event.id)) {
        assert.ok(event.counter > (last.get(event.namespace) ?? 0), `${event.id} was delivered out of order`);
        last.set(event.namespace, event.counter);
      }
      await new Promise((resolve) => setTimeout(resolve, 1));
      done.set(event.id, (done.get(event.id) ?? 0) + 1);
    });
    await until('a third of the events are processed', () => done.size > EVENTS / 3);
    const leader = await cluster.leader();
    await leader.kill('SIGKILL');
    leader.start();
    await until('all events are processed', () => done.size === EVENTS, { state: () => String(done.size) });
    const client = cluster.client();
    const info = await until('the group has no lag', async () => {
      const found = await client.group('billing').info();
      return found.lag === 0 && found.inFlight === 0 ? found : undefined;
    });
    await group.stop();
    assert.equal(at.size, 4);
    assert.equal(info.acknowledged, EVENTS);
  }),
);

test(
  'a response is appended exactly once, however often its event is delivered',
  withReadyCluster({}, async (cluster) => {
    await fill(cluster, 300);
    let failures = 0;
    const group = startConsumers(cluster, 3, { glob: '/orders/*', backoffMs: 10 }, async (delivery) => {
      if (Math.random() < 0.2) {
        failures++;
        throw new Error('not now');
      }
      await delivery.respond([{ namespace: '/invoices', data: delivery.event.text() }]);
    });
    const client = cluster.client();
    await until('half of the events have a response', async () => (await countOf(cluster, '/invoices')) > 150);
    await (await cluster.leader()).kill('SIGKILL');
    await until('all events have a response', async () => (await countOf(cluster, '/invoices')) >= 300);
    await group.stop();
    assert.ok(failures > 0);
    const parents = new Set<string | undefined>();
    for await (const { parentId } of client.read({ glob: '/invoices' })) parents.add(parentId);
    assert.equal(parents.size, 300);
    assert.equal(await countOf(cluster, '/invoices'), 300, 'no response is duplicated');
  }),
);

test(
  'an event that always fails is parked without blocking others, and the group can be reset and deleted',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    await fill(cluster, 100);
    const client = cluster.client();
    const seen: string[] = [];
    const options = { glob: '/orders/*', order: 'all', backoffMs: 5, maxDeliveries: 3 } as const;
    await client.group('billing', options).create();
    const group = startConsumers(cluster, 2, options, ({ event }) => {
      seen.push(event.text());
      if (event.text() === '7') throw new Error('no such order');
    });
    await until('all events are processed', async () => (await client.group('billing').info()).lag <= 1);
    assert.deepEqual(
      seen.filter((text) => text === '7'),
      ['7', '7', '7'],
    );
    assert.deepEqual(
      seen.filter((text) => text !== '7'),
      Array.from({ length: 100 }, (_, n) => String(n)).filter((text) => text !== '7'),
    );
    const [parked] = (await client.readBatches({ glob: '/$parked/billing/**' }).next()).value ?? [];
    assert.equal(parked?.text(), '7');
    assert.equal(parked.metadata.get('parked-attempts'), '3');

    await client.group('billing').reset({ after: String(parked.metadata.get('parked-id')) });
    await until('the events are redelivered', () => seen.length > 150);
    await client.group('billing').delete();
    await assert.rejects(group.ended, { code: 'NOT_FOUND' });
  }),
);

test(
  'the CLI creates, shows and consumes from consumer groups',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    await fill(cluster, 30);
    const run = async (...args: string[]) => {
      const result = await flotilla(['-H', cluster.node(1).address, ...args]);
      assert.equal(result.code, 0, result.stderr);
      return result.stdout;
    };
    const printed = await run('consume', '-g', 'work', '-n', '/orders/1*', '--json', '-l', '3');
    assert.equal(printed.trimEnd().split('\n').length, 3);
    await cluster.client().group('work').pause();
    const paused = await flotilla(['-H', cluster.node(1).address, 'consume', '-g', 'work']);
    assert.deepEqual([paused.code, paused.stdout], [0, '']);
    assert.match(paused.stderr, /is paused; run "flotilla group resume work"/);
    await cluster.client().group('work').resume();
    const rest = await run('consume', '-g', 'work', '-n', '/orders/1*', '--json');
    const ids = `${printed}${rest}`.trimEnd().split('\n');
    assert.equal(new Set(ids).size, 11, 'each event is printed once');
    assert.match(await run('group', 'list'), /^GROUP +LAG +IN FLIGHT.*BACKLOG\nwork +\d+ +0 +0 +11 +0 +0 +0 +0\n$/);
    assert.match(await run('group', 'reset', 'work', '--to', 'end'), /^group +work\nfilter .*\norder .*\nlag +0\n/);
    const other = await flotilla(['-H', cluster.node(1).address, 'consume', '-g', 'work', '-n', '/others']);
    assert.match(other.stderr, /ALREADY_EXISTS/);
    assert.equal(await run('group', 'delete', 'work'), 'Deleted group work\n');
    assert.equal(await run('group', 'list', '--json'), '[]\n');
  }),
);

test(
  'the example in docs/guides/consumer-groups.md runs as documented',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    assert.equal(await outputOf('guides/consumer-groups.md', 'deliveries(', cluster.node(1)), '42\n');
    assert.equal((await cluster.client().group('billing').info()).acknowledged, 2);
  }),
);

async function countOf(cluster: Cluster, glob: string): Promise<number> {
  let count = 0;
  for await (const events of cluster.client().readBatches({ glob })) count += events.length;
  return count;
}
