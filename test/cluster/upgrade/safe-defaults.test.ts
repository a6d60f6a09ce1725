/** The checks that became the default in 0.9.0, on streams that were created under cluster version 9. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { releasedClient } from '../compat/release-build.ts';
import { killAll, start, versionActive } from './releases.ts';

const WEEK = { maxAgeMs: 7 * 86_400_000 };
const REMOVED = { code: 'POSITION_REMOVED' };
const BARE = { namespace: '/paid', data: 5 };

let count = 0;
const claim = (client, history, namespace = `/users/${++count}`) =>
  client.produce({ namespace }, { expectNone: namespace, history });
const command = (client) => client.aggregate('/cart', 0, (items) => items + 1).change(() => [{ namespace: '/cart' }]);

const connectOld = async (cluster) => new (await releasedClient('38104ce'))({ hosts: cluster.node(1).address });

test(
  'the streams of 0.8.0 keep their behavior',
  withCluster({ nodes: 1 }, async (cluster) => {
    await start(cluster, '38104ce');
    await using old = await connectOld(cluster);
    await old.createStream('trimmed', { maxEvents: 1, keepUnfinished: false });
    await old.createStream('limited', WEEK);
    await old.createStream('unlimited');
    await command(old.forStream('unlimited'));
    await old.forStream('trimmed').append([BARE, BARE]);
    await until('an event is removed', async () => (await old.forStream('trimmed').stream()).events === 1);

    await killAll(cluster);
    await start(cluster, 'current');
    const client = cluster.client();
    const trimmed = client.forStream('trimmed');
    await assert.rejects(claim(trimmed), REMOVED);
    await claim(trimmed, 'partial');
    await assert.rejects(trimmed.projection('totals').create(), REMOVED);
    await command(client.forStream('limited'));
    await client.createStream('new', WEEK);
    await assert.rejects(command(client.forStream('new')), REMOVED);
    // Nothing is known about this stream's past, so its first limit must not stop its commands.
    await client.forStream('unlimited').setStream(WEEK);
    await command(client.forStream('unlimited'));
  }),
);

test(
  'a stream that 0.9.0 created beside a node of 0.8.0 gets the refusal, unless it may have served a command',
  withCluster({ nodes: 2 }, async (cluster) => {
    const upgraded = cluster.node(1);
    await start(cluster, '38104ce');
    await using old = await connectOld(cluster);
    await old.createStream('earlier', WEEK);
    await upgraded.kill();
    await start(cluster, '9e7ec38', [upgraded]);
    await using creator = new (await releasedClient('9e7ec38'))({ hosts: upgraded.address, followLeader: false });
    // Each node leads one of the streams with one replica.
    for (const name of ['idle1', 'idle2']) await creator.createStream(name, { ...WEEK, replicas: 1 });
    await creator.createStream('busy', WEEK);
    await creator.createStream('chosen', { ...WEEK, history: 'complete' });
    await creator.createStream('unlimited');
    await command(creator.forStream('busy'));

    await killAll(cluster);
    await start(cluster, 'current');
    for (const node of cluster.nodes) await versionActive(node, SUPPORTED_VERSIONS.highest);
    const client = cluster.client();
    await client.forStream('unlimited').setStream(WEEK);
    for (const name of ['idle1', 'idle2', 'unlimited']) await assert.rejects(command(client.forStream(name)), REMOVED);
    await client.forStream('idle1').setStream({ history: 'complete' });
    for (const name of ['earlier', 'busy', 'chosen', 'idle1']) await command(client.forStream(name));
  }),
);
