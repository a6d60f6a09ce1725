/** Tests causation traces on real nodes, across faults and through the client and the CLI. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { FlotillaClient, Receipt } from '../../../src/client/index.ts';
import { outputOf } from '../../support/docs.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

/** Appends enough unrelated events to seal a segment. */
async function makeNoise(client: FlotillaClient): Promise<void> {
  await Promise.all(
    Array.from({ length: 200 }, () => client.produce({ namespace: '/noise', data: 'x'.repeat(8 * 1024) })),
  );
}

/** Returns the paths of a node's index files. */
function indexesOf(cluster: Cluster, { actor }: ClusterNode): string[] {
  const folder = join(cluster.dataDir, `node-${actor}`, 'groups', '1', 'index');
  return (existsSync(folder) ? readdirSync(folder) : []).map((name) => join(folder, name));
}

/** Flips a bit in every byte after the header. */
function corrupt(path: string): void {
  writeFileSync(
    path,
    readFileSync(path).map((byte, at) => (at < 512 ? byte : byte ^ 1)),
  );
}

test(
  'every node returns the same trace after a crash and index corruption, and retention truncates it',
  withReadyCluster({ args: ['--segment-bytes', '1MiB', '--max-cache-memory', '1MiB'] }, async (cluster) => {
    const client = cluster.client();
    const order = await client.produce({ namespace: '/orders/7/placed', type: 'order' });
    const answers: Receipt[] = [];
    let last = order;
    for (const step of [1, 2, 3]) {
      await makeNoise(client);
      answers.push(await client.respond(order, [{ namespace: `/mails/${step}` }, { namespace: `/bills/${step}` }]));
      last = await client.respond(last, [{ namespace: `/steps/${step}` }]);
    }
    const expected = [
      '0 /orders/7/placed',
      ...[1, 2, 3].flatMap((step) => [`1 /mails/${step}`, `1 /bills/${step}`, `${step} /steps/${step}`]),
    ];
    const tracedBy = async (node: ClusterNode, id: string): Promise<string[]> => {
      const { code, stdout, stderr } = await cluster.command(node, ['trace', id, '--json']);
      assert.equal(code, 0, stderr);
      const lines = stdout.trimEnd().split('\n');
      return lines.map((line) => JSON.parse(line)).map(({ depth, namespace }) => `${depth} ${namespace}`);
    };
    await cluster.equalDumps();
    for (const node of cluster.nodes) {
      assert.deepEqual(await tracedBy(node, order.id), expected);
      await until(`node ${node.actor} has indexes`, () =>
        indexesOf(cluster, node).some((path) => path.endsWith('.manifest')),
      );
    }

    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    for (const index of indexesOf(cluster, cluster.node(1))) corrupt(index);
    await cluster.start();
    await cluster.equalDumps();
    for (const node of cluster.nodes) assert.deepEqual(await tracedBy(node, order.id), expected);

    await client.setStream({ maxEvents: 300 });
    await until('the order is removed', async () => (await client.stream()).firstId !== order.id);
    await assert.rejects(client.trace(order.id), { code: 'POSITION_REMOVED' });
    const { root } = await client.trace(last.id, { up: true });
    assert.deepEqual([root.namespace, root.children[0]?.id], ['/steps/2', last.id]);
    assert.notEqual(root.parentId, undefined, 'the id of the deleted parent is kept');
    cluster.assertNoEventLoopStalls();
  }),
);

test(
  "the CLI draws the causation tree, including a consumer group's responses",
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    const order = await client.produce({ namespace: '/orders/7', type: 'placed' });
    const stop = new AbortController();
    const handle = { concurrency: 1, signal: stop.signal };
    await client.group('billing', { glob: '/orders/*' }).run(async (delivery) => {
      await delivery.respond([{ namespace: '/bills/7' }, { namespace: '/stock/3' }]);
      stop.abort();
    }, handle);
    const run = (...args: string[]) => flotilla(['-H', cluster.node(1).address, ...args]);
    const mail = (await run('produce', '-n', '/mails/7', '-P', '2.1')).stdout.split('\n')[0] ?? '';

    const drawn = async (...args: string[]): Promise<string[]> => {
      const { code, stdout, stderr } = await run('trace', ...args);
      assert.deepEqual([code, stderr], [0, '']);
      return stdout.trimEnd().split('\n');
    };
    const idOf = (counter: number): string => `${String(counter).padStart(20, '0')}00001`;
    const [first = '', ...others] = await drawn('1.1');
    assert.match(first, new RegExp(`^${order.id}  \\d{4}-\\d\\d-\\d\\dT[0-9:.]{12}Z  /orders/7  placed$`));
    assert.deepEqual(
      others.map((line) => line.replace(/ +\+[0-9.]+ m?s {2}/, ' + ')),
      [`${idOf(2)} + ├─ /bills/7`, `${mail} + │  └─ /mails/7`, `${idOf(3)} + └─ /stock/3`],
    );
    assert.deepEqual((await drawn('1.1', '--depth', '1')).length, 3);
    assert.match((await drawn('2.1'))[0] ?? '', new RegExp(`/bills/7  caused by ${order.id}$`));
    const up = await drawn(mail, '--up');
    assert.deepEqual(
      up.map((line) => line.slice(0, 25)),
      [order.id, idOf(2), mail],
    );

    const some = await run('trace', '1.1', '--limit', '2');
    assert.deepEqual([some.code, some.stdout.split('\n').length], [0, 3]);
    assert.match(some.stderr, /^warning: the trace was truncated after 2 events/);
    const none = await run('trace', '99.1');
    assert.deepEqual([none.code, none.stdout], [1, '']);
    assert.match(none.stderr, /^error: id: the stream has no event 0+9900001 \(NOT_FOUND\)\n$/);
  }),
);

test(
  'the example in docs/guides/history.md#trace-causes-and-effects runs as documented',
  withReadyCluster({ nodes: 1 }, async (cluster) => {
    const output = await outputOf('guides/history.md#trace-causes-and-effects', 'trace(', cluster.node(1));
    assert.equal(output, "[ '/payments/42', '/mails/42' ]\n");
  }),
);
