/** The scenarios mostly wait for real timers, so they run concurrently, each with its own proxy and client. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../../../src/client/index.ts';
import { type GrpcProxy, startGrpcProxy } from '../../support/faults/grpc-proxy.ts';
import { LinkProxy } from '../../support/faults/link-proxy.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { DEADLINE_MS, until } from '../../support/until.ts';

const TIMEOUT_MS = 20_000;

interface Scene {
  readonly proxy: GrpcProxy;
  readonly client: FlotillaClient;
  /** Bypasses the proxy. */
  readonly direct: FlotillaClient;
  readonly namespace: string;
  readonly signal: AbortSignal;
}

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) found.push(item);
  return found;
}

/** Checks that a subscriber gets an event from before the freeze and one from after it. */
async function continues(
  { proxy, direct, namespace }: Scene,
  subscribe: (see: (event: { text(): string }) => void, signal: AbortSignal) => Promise<unknown>,
): Promise<void> {
  const seen = new Set<string>();
  const stop = new AbortController();
  await direct.produce({ namespace, data: 'before' });
  const running = subscribe((event) => void seen.add(event.text()), stop.signal).catch((error) => error);
  await until('the first event arrives', () => seen.has('before'));
  proxy.freeze();
  await direct.produce({ namespace, data: 'after' });
  await until('the second event arrives', () => seen.has('after')).finally(() => stop.abort());
  await running;
}

function tailContinues(scene: Scene): Promise<void> {
  return continues(scene, async (see, signal) => {
    for await (const event of scene.client.tail({ glob: scene.namespace, signal })) see(event);
  });
}

async function appendsOnce({ proxy, client, direct, namespace }: Scene, bytes: number, path?: RegExp): Promise<void> {
  await client.produce({ namespace, data: randomBytes(bytes) });
  proxy.freeze(path);
  await client.produce({ namespace, data: randomBytes(bytes) });
  assert.equal((await all(direct.read({ glob: namespace }))).length, 2);
}

function stallOnce(proxy: GrpcProxy, method: string): void {
  let count = 0;
  proxy.stalls = (path) => path.endsWith(`/${method}`) && ++count === 1;
}

const SCENARIOS: Record<string, (scene: Scene) => Promise<unknown>> = {
  async 'a read resumes without gaps or duplicates'({ proxy, client, direct, namespace, signal }) {
    const [stored, read]: string[][] = [[], []];
    while (stored.length < 16) stored.push((await direct.produce({ namespace, data: randomBytes(900_000) })).id);
    for await (const { id } of client.read({ glob: namespace, signal })) if (read.push(id) === 1) proxy.freeze();
    assert.deepEqual(read, stored);
  },
  'a tail resumes': tailContinues,
  'a worker rejoins': (scene) =>
    continues(scene, (see, signal) =>
      scene.client
        .group('worker', { glob: scene.namespace, start: 'beginning' })
        .run(({ event }) => see(event), { signal }),
    ),
  'a projection continues': (scene) =>
    continues(scene, (see, signal) =>
      scene.client.projection('view', { glob: scene.namespace }).run((events) => events.forEach(see), { signal }),
    ),
  'a producer resends': (scene) => appendsOnce(scene, 10),
  'a producer resends a large batch': (scene) => appendsOnce(scene, 900_000),
  'a producer resends if only its large batches went to that node': (scene) => appendsOnce(scene, 70_000, /Produce$/),
  async 'a listing is reopened'({ proxy, client, direct, namespace, signal }) {
    await direct.produce({ namespace });
    stallOnce(proxy, 'ListNamespaces');
    assert.equal((await all(client.namespaces(namespace, { signal }))).length, 1);
  },
  async 'a restore ends with an unknown outcome'({ proxy, client, direct, signal }) {
    await direct.createStream('empty');
    await using empty = direct.forStream('empty');
    const [{ start }, ...parts] = await all(empty.readLog());
    const { checkpoint } = start;
    async function* records() {
      for (const part of parts) yield part.records;
    }
    let hasBegun = false;
    proxy.stalls = (path) => {
      hasBegun ||= path.endsWith('/RestoreLog');
      return hasBegun;
    };
    await assert.rejects(client.restoreLog('copy', { checkpoint, records }, { signal }), { code: 'OUTCOME_UNKNOWN' });
  },
  async 'a silent call outlasts its timeout if its node works'({ client, direct, namespace, signal }) {
    await direct.produce({ namespace });
    const causes: unknown[] = [];
    const tail = client.tail({ glob: namespace, signal, onReconnect: (cause) => causes.push(cause) });
    await tail.next();
    causes.length = 0;
    const producing = sleep(TIMEOUT_MS + 1000).then(() => direct.produce({ namespace }));
    assert.equal((await tail.next()).value?.id, (await producing).id);
    assert.deepEqual(causes, []);
  },
};

test('behind a proxy that answers the pings of a frozen node', { concurrency: true }, (context) =>
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const direct = cluster.client();
    setMaxListeners(0, context.signal);
    const tests = Object.entries(SCENARIOS).map(([title, run], at) =>
      context.test(title, async () => {
        using proxy = await startGrpcProxy(cluster.node(1).port);
        await using client = new FlotillaClient({
          url: `flotilla://${proxy.address}?discover=false`,
          timeoutMs: TIMEOUT_MS,
        });
        await run({ proxy, client, direct, namespace: `/scenario/${at}`, signal: AbortSignal.timeout(DEADLINE_MS) });
      }),
    );
    await Promise.all(tests);
  })(context),
);

test('a large batch arrives over a slow link that buffers it', { concurrency: true }, (context) =>
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const tests = ['one address', 'two addresses', 'a shared pool'].map((title, at) =>
      context.test(`with ${title}`, async (subtest) => {
        const { port } = cluster.node(1);
        const links = await Promise.all(
          (title === 'two addresses' ? [port, port] : [port]).map((to) => LinkProxy.to(to)),
        );
        subtest.after(() => Promise.all(links.map((link) => link.close())));
        for (const link of links) link.throttle(50_000, 'there');
        const hosts = links.map((link) => `127.0.0.1:${link.port}`).join();
        await using client = new FlotillaClient({ url: `flotilla://${hosts}?discover=false`, timeoutMs: 45_000 });
        await using _ = title === 'a shared pool' ? client.forStream('other') : undefined;
        await client.produce({ namespace: `/slow/${at}`, data: randomBytes(900_000) });
        assert.equal((await all(cluster.client().read({ glob: `/slow/${at}` }))).length, 1);
      }),
    );
    await Promise.all(tests);
  })(context),
);
