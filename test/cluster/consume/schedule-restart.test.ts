import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import type { Event, FlotillaClient } from '../../../src/client/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';

const HOUR_MS = 3_600_000;

const cluster: Cluster = await Cluster.plan({ nodes: 1, args: ['--webhook-allow', '127.0.0.1'] });
const node = cluster.node(1);
before(() => cluster.start());
after(() => cluster.close());

async function newStream(stream: string): Promise<FlotillaClient> {
  const client = cluster.client({ stream });
  await client.createStream(stream);
  return client;
}

async function cli(stream: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cluster.command(node, [...args, '--stream', stream]);
  assert.equal(code, 0, stderr);
  return stdout;
}

const idsOf = (events: readonly Pick<Event, 'id'>[]): string[] => events.map(({ id }) => id);

test('schedules, cancellations and pauses survive a restart and a restore', async () => {
  const client = await newStream('kept');
  const ids = (await client.append([HOUR_MS, HOUR_MS, 2000].map((delayMs) => ({ namespace: '/a', delayMs })))).ids();
  await client.cancelScheduled(ids[0] ?? '');
  await client.group('g').create();
  await client.group('g').pause();
  const backup = join(dirname(cluster.dataDir), 'backup');
  await cli('kept', 'backup', backup);
  await node.kill('SIGKILL');
  await cluster.start();
  const { code, stderr } = await cluster.command(node, ['restore', backup, '--into', 'copy']);
  assert.equal(code, 0, stderr);
  for (const each of [client, cluster.client({ stream: 'copy' })]) {
    assert.equal((await each.group('g').reset('beginning')).paused, true);
    await each.group('g').resume();
    const deliveries = each.group('g').deliveries();
    assert.equal((await deliveries.next()).value?.event.id, ids[2]);
    await deliveries.return();
    assert.deepEqual(idsOf(await Array.fromAsync(each.scheduled())), [ids[1]]);
  }
});
