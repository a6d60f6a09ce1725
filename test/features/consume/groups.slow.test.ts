import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fill, startConsumers } from '../../support/clients/billing-consumers.ts';
import { outputOf } from '../../support/docs.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

test(
  'an event that always fails is parked without blocking others, and the group can be reset and deleted',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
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
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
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
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    assert.equal(await outputOf('guides/consumer-groups.md', 'deliveries(', cluster.node(1)), '42\n');
    assert.equal((await cluster.client().group('billing').info()).acknowledged, 2);
  }),
);
