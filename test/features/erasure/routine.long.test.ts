/** Tests what erasures cost and leave behind over the life of a cluster. */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { CounterSet } from '../../../src/base/index.ts';
import { backUp, eraseInBackup, restoreInto, verifyNode } from '../../../src/offline/index.ts';
import { Removal } from '../../../src/state-machines/stream/index.ts';
import { LogPurge } from '../../../src/storage/log/log-purge.ts';
import { recordPurgeOf } from '../../../src/stream/erasure/purged-record.ts';
import type { PurgePacing, RecordPurge } from '../../../src/stream/index.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { startFlotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { fill, retain } from '../derived/fixture.ts';
import { assertGone, assertStored, contents, Person, versionIsActive } from './fixture.ts';

test(
  'repeated purges leave no segments behind',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    await versionIsActive(client);
    for (let round = 0; round < 5; round++) {
      await client.append([{ namespace: '/kept' }, { namespace: '/ann' }], { idempotencyKey: `key-${round}` });
      await (await client.erase({ glob: '/ann' })).purged();
    }
    await cluster.node(1).close();
    assert.equal(readdirSync(join(cluster.dataDir, `node-${FIRST_ACTOR}`, 'groups', '1', 'segments')).length, 2);
    assert.deepEqual((await verifyNode({ dataDir: cluster.dataDir, actor: FIRST_ACTOR })).damages, []);
    const refused = await startFlotilla(['resync', '-d', cluster.dataDir, '--stream', 'default']).result();
    assert.match(refused.stderr, /no majority without this replica/);
    await cluster.start();
    assert.equal((await contents(client)).length, 5);
  }),
);

test(
  'commands finish while other events are erased without a pause',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client({ timeoutMs: 5000 });
    await versionIsActive(client);
    await client.append(Array.from({ length: 2000 }, (_, at) => ({ namespace: `/customers/${at}` })));
    let [erased, decisions, isDone] = [0, 0, false];
    const erase = async () => {
      for (; !isDone; erased++) await client.erase({ subtree: `/customers/${erased}` });
    };
    const command = (namespace: string) =>
      client
        .aggregate(namespace, 0, () => 1)
        .change(async () => {
          const before = erased;
          decisions++;
          await until('another erasure has finished', () => isDone || erased > before + 1);
          return [{ namespace }];
        });
    const commands = Promise.all(Array.from({ length: 10 }, (_, at) => command(`/orders/${at}`))).finally(() => {
      isDone = true;
    });
    await Promise.all([erase(), commands]);
    assert.equal(decisions, 10);
  }),
);

test(
  'erasures wait for the purge window, which a restart does not extend, and share one purge',
  withEmbeddedCluster({ nodes: 1, args: ['--purge-delay', '1h'] }, async (cluster, context) => {
    const [ann, bob, node] = [new Person(), new Person(), cluster.node(1)];
    const client = cluster.client();
    await versionIsActive(client);
    await client.append([ann.event(), bob.event()]);
    const first = await client.erase(ann.selector);
    await until('the purge is postponed', async () => (await first.progress())[0]?.startsInMs !== undefined);
    const second = await client.erase(bob.selector);
    assert.deepEqual(await contents(client), []);
    await assertStored(cluster.dataDir, ann.markers);
    assert.match((await cluster.command(node, ['erasures', 'list'])).stdout, /hidden \(purge starts in \d+ min\)/);
    assert.match((await node.http('/metrics'))?.text ?? '', /^flotilla_purge_pending_seconds 0$/m);

    await node.close();
    const { now } = Date;
    context.mock.method(Date, 'now', () => now() + 3_600_000);
    await cluster.start();
    await second.purged({ signal: AbortSignal.timeout(60_000) });
    await assertGone(cluster.dataDir, [...ann.markers, ...bob.markers]);
    await node.close();
    assert.equal(readFileSync(node.logPath, 'utf8').match(/purged erased events/g)?.length, 1);
  }),
);

test(
  'a scheduled event that a restore has left out does not hold back retention',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    const path = (name: string): string => join(cluster.dataDir, '..', name);
    const back = (name: string) => backUp({ client, stream: 'default', directory: path(name) });
    await versionIsActive(client);
    await client.append([{ namespace: '/ann', delayMs: 300 * 86_400_000 }, { namespace: '/kept' }]);
    await fill(client, '/later', 1);
    for (const name of ['listed', 'offline']) await back(name);
    await eraseInBackup({ directory: path('offline'), filter: { globs: ['/ann'] } });
    await client.erase({ glob: '/ann' });
    await back('partial');
    for (const [stream, options] of Object.entries({
      listed: { erasures: await Array.fromAsync(client.exportErasures()) },
      offline: {},
      partial: { point: { kind: 'event', counter: 2 } as const },
    })) {
      await restoreInto({ client, backupDirectory: path(stream), stream, ...options });
      const copy = cluster.client({ stream });
      assert.match((await cluster.node(1).http(`/v1/streams/${stream}/scheduled`))?.text ?? '', /"total":0/);
      await fill(copy, '/new', 100);
      await retain(copy, 5);
      assert.equal((await contents(copy)).length, 5);
    }
  }),
);

test(
  'a node deletes its quarantined copy of a replica that has moved away',
  withEmbeddedCluster({ nodes: 4 }, async (cluster) => {
    const ann = new Person();
    const admin = cluster.client();
    const names = ['a', 'b', 'c', 'd'];
    const node = cluster.node(1);
    await versionIsActive(admin);
    await admin.drainMember(cluster.node(4).actor);
    for (const stream of names) {
      await admin.createStream(stream, { replicas: 3 });
      await cluster.client({ stream }).produce(ann.event());
    }
    await until('the node has its replicas', () => node.storedGroups().length === 2 + names.length);
    const groups = node.storedGroups().slice(2);
    await node.close();
    const home = join(cluster.dataDir, `node-${FIRST_ACTOR}`);
    for (const group of groups) rmSync(join(home, 'groups', String(group), 'marker'));
    await cluster.start();
    await until('the replicas vote', () => !readdirSync(join(home, 'groups')).join().includes('quarantined'));
    await admin.endDrain(cluster.node(4).actor);
    await admin.balanceStreams();
    await until('a replica has left', () => groups.some((group) => !node.storedGroups().includes(group)));
    assert.ok(existsSync(join(home, 'damaged-4')));

    for (const stream of names) await (await cluster.client({ stream }).erase(ann.selector)).purged();
    await assertGone(cluster.dataDir, ann.markers);
    assert.deepEqual(
      readdirSync(home).filter((name) => name.startsWith('damaged')),
      [],
    );
  }),
);

test(
  'verify, the scrub and doctor find the replicas that lack an event after a purge, and resync restores it',
  withEmbeddedCluster({}, async (cluster, context) => {
    const { dataDir } = cluster;
    const client = cluster.client();
    await versionIsActive(client);
    await client.append(['/ann', '/bob', '/kept'].map((namespace) => ({ namespace })));
    const { purgeLog } = LogPurge.prototype;
    const fault = context.mock.method(LogPurge.prototype, 'purgeLog');
    fault.mock.mockImplementationOnce(function (this: LogPurge, { through }: RecordPurge, pacing: PurgePacing) {
      return purgeLog.call(this, recordPurgeOf(Removal.NONE.with(CounterSet.range(1, 2)).before(through)), pacing);
    });
    await (await client.erase({ glob: '/ann' })).purged();
    await Promise.all(cluster.nodes.map((node) => node.close()));
    const verdicts = await Promise.all(
      cluster.nodes.map(async ({ actor }) => (await verifyNode({ dataDir, actor })).damages),
    );
    assert.equal(verdicts.flat().length, 1);
    assert.match(verdicts.flat()[0]?.what ?? '', /never erased \(1, starting at counter 2\).*resync --raft-group 1/);
    const faulty = cluster.node(verdicts.findIndex(({ length }) => length > 0) + 1);

    await cluster.start();
    const reports = async (events: number) =>
      (await faulty.http('/metrics'))?.text.includes(`\nflotilla_purge_lost_events ${events}\n`);
    await until('the scrub has found the blank', () => reports(1));
    const { stdout } = await cluster.command(faulty, ['doctor']);
    const [command = ''] = /resync -d DIR .*/.exec(stdout) ?? assert.fail(stdout);
    const resync = () => startFlotilla(command.split(' ').with(2, dataDir)).result();
    assert.match((await resync()).stderr, /running/);
    await faulty.close();
    assert.match((await resync()).stdout, /damaged-1/);
    await cluster.start();
    const groups = join(dataDir, `node-${faulty.actor}`, 'groups');
    await until('the replica votes', () => !existsSync(join(groups, '1.quarantined')));
    assert.deepEqual(
      (await cluster.equalDumps()).map(({ namespace }) => namespace),
      ['/bob', '/kept'],
    );
    await faulty.close();
    assert.deepEqual((await verifyNode({ dataDir, actor: faulty.actor })).damages, []);
  }),
);
