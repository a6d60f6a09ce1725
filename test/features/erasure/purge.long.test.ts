import assert from 'node:assert/strict';
import { cpSync, existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import {
  backUp,
  dumpNode,
  eraseInBackup,
  restoreInto,
  salvageStream,
  verifyBackup,
  verifyNode,
} from '../../../src/offline/index.js';
import { toArray } from '../../cluster/compat/to-array.js';
import { Receiver } from '../../support/clients/receiver.js';
import { flipRecordBit } from '../../support/faults/bit-flips.js';
import { type Cluster, withEmbeddedCluster } from '../../support/processes/cluster.js';
import { filesHolding, newMarker } from '../../support/stored-markers.js';
import { until } from '../../support/until.js';
import {
  assertGone,
  assertStored,
  contents,
  mentions,
  Person,
  populate,
  SEGMENTS,
  versionIsActive,
} from './fixture.js';

const SINGLE = { nodes: 1, args: [...SEGMENTS, '--webhook-allow', '127.0.0.1'] };
const SNAPSHOT = { snapshot: { name: 'all', version: 1, every: 1 } };

const replicaOf = (cluster: Cluster, actor: number): string => join(cluster.dataDir, `node-${actor}`, 'groups', '1');

test(
  'a purge leaves no erased data in any file of the node or its backup, and changes no other event',
  withEmbeddedCluster(SINGLE, async (cluster, context) => {
    const [ann, bob] = [new Person(), new Person()];
    const client = cluster.client({ compression: false });
    const directory = join(cluster.dataDir, 'backup');
    await populate(client, [ann, bob]);
    const [compressed, answered] = [newMarker(), newMarker()];
    const text = `${compressed} `.repeat(2000);
    await cluster
      .client({ compression: true })
      .append([ann.event({ data: { text } }), bob.event({ data: { text: 'x'.repeat(9000) } })]);
    await client.setStream({ schemas: { '/people/*': { type: 'object' } }, deadLetters: true });
    await client.append([
      ann.event({ delayMs: 1 }),
      ann.event({ delayMs: 3_600_000 }),
      ann.event({ data: [ann.fields.data] }),
    ]);
    await client.aggregate({ glob: '/people/*' }, '', (all, event) => all + event.text().slice(0, 40), SNAPSHOT).read();

    const receiver = await Receiver.start(() => (response) => response.writeHead(500).end(answered));
    context.after(() => receiver.stop());
    const hook = client.webhook('hook');
    await hook.create({ url: receiver.url, glob: '/people/*', maxDeliveries: 1, start: 'beginning' });
    await until('all events are parked', async () => (await hook.info()).parked === 27);
    await hook.pause();
    // Append more, so that the webhook's response bodies are also stored in the checkpoints of later segments.
    await populate(client, [ann], 8);
    await backUp({ client, stream: 'default', directory });
    const before = await contents(client);
    const markers = [...ann.markers, compressed, answered];
    for (const place of [join(cluster.dataDir, 'node-1'), directory]) await assertStored(place, markers);

    await (await client.erase(ann.selector)).purged();
    await backUp({ client, stream: 'default', directory });
    await assertGone(cluster.dataDir, markers);
    await assertStored(cluster.dataDir, bob.markers);
    const expected = before.filter((each) => !mentions(each, ann));
    assert.deepEqual(await contents(client), expected);

    assert.deepEqual((await verifyBackup(directory)).damages, []);
    await restoreInto({ client, backupDirectory: directory, stream: 'copy' });
    assert.deepEqual(await contents(cluster.client({ stream: 'copy' })), expected);
    await cluster.node(1).close();
    assert.deepEqual((await verifyNode({ dataDir: cluster.dataDir, actor: 1 })).damages, []);
    await cluster.start();
    assert.deepEqual(await contents(client), expected);
  }),
);

test(
  'offline tools omit erased events that are not yet purged, and the node resumes the purge',
  withEmbeddedCluster(SINGLE, async (cluster) => {
    const ann = new Person();
    const client = cluster.client();
    const saved = join(cluster.dataDir, '..', 'saved');
    await populate(client, [ann]);
    await cluster.node(1).close();
    cpSync(join(replicaOf(cluster, 1), 'segments'), saved, { recursive: true });
    await cluster.start();
    const erasure = await client.erase(ann.selector);
    await erasure.purged();
    const expected = await contents(client);
    await cluster.node(1).close();

    // Put back a sealed segment from before the purge. Its checksum chain is the same as that of the purged segment.
    const [first = ''] = readdirSync(saved).sort();
    rmSync(join(replicaOf(cluster, 1), 'segments', first), { recursive: true });
    cpSync(join(saved, first), join(replicaOf(cluster, 1), 'segments', first), { recursive: true });
    await assertStored(cluster.dataDir, ann.markers);
    const node = { dataDir: cluster.dataDir, actor: 1, stream: 'default' };
    const printed: unknown[] = [];
    const events = async (some: readonly unknown[]) => printed.push(...some) > 0;
    await dumpNode({ ...node, through: undefined }, { begin: async () => undefined, events });
    await salvageStream({ ...node, onEvents: events });
    assert.deepEqual([printed.length, mentions(JSON.stringify(printed), ann)], [2 * expected.length, false]);

    await cluster.start();
    assert.deepEqual(await contents(client), expected);
    await erasure.purged();
    await assertGone(cluster.dataDir, ann.markers);
  }),
);

test(
  'a purge removes events that retention has left on disk, and the records in the journal',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const ann = new Person();
    const client = cluster.client();
    await versionIsActive(client);
    const others = await Promise.all(
      ['a', 'b', 'c', 'd', 'e'].map((name) => client.createStream(name).then(() => client.forStream(name))),
    );
    await until('the journal holds the event', async () => {
      // The first write is flushed alone. The writes that queue behind it share the journal.
      await Promise.all([...others.map((other) => other.produce({ namespace: '/kept' })), client.produce(ann.event())]);
      const files = (await filesHolding(cluster.dataDir, [ann.fields.data])).get(ann.fields.data) ?? [];
      return files.some((file) => file.endsWith('journal'));
    });
    await client.produce({ namespace: '/kept' });
    await client.setStream({ maxEvents: 1 });
    await until('retention has removed the events', async () => (await client.stream()).events === 1);
    const erasure = await client.erase(ann.selector);
    await erasure.purged();
    await assertGone(cluster.dataDir, ann.markers);
    assert.deepEqual([erasure.events, (await contents(client)).length], [0, 1]);
    await Promise.all(others.map((other) => other.close()));
  }),
);

test(
  'an absent replica is reported, and purges its log and its quarantined copy when it returns',
  withEmbeddedCluster({ args: SEGMENTS }, async (cluster) => {
    const ann = new Person();
    const client = cluster.client();
    await populate(client, [ann]);
    assert.ok((await cluster.equalDumps()).length > 0);
    const [absent] = await cluster.followers();
    assert.ok(absent !== undefined);
    await absent.close();
    rmSync(join(replicaOf(cluster, absent.actor), 'marker'));
    const expected = (await contents(client)).filter((each) => !mentions(each, ann));

    const erasure = await client.erase(ann.selector);
    await until('only the absent replica is left', async () => {
      const left = (await erasure.progress()).filter(({ state }) => state !== 'purged');
      return left.length === 1 && left[0]?.actorId === absent.actor && left[0].state === 'unreachable';
    });
    await assertStored(cluster.dataDir, ann.markers);
    await cluster.start();
    await erasure.purged();
    await assertGone(cluster.dataDir, ann.markers);
    assert.equal(existsSync(join(cluster.dataDir, `node-${absent.actor}`, 'damaged-1')), false);
    assert.equal((await cluster.equalDumps()).length, expected.length);
  }),
);

test(
  'restoring an older backup applies exported erasures, and events can be erased in a backup',
  withEmbeddedCluster(SINGLE, async (cluster) => {
    const [ann, bob] = [new Person(), new Person()];
    const client = cluster.client();
    const directory = join(cluster.dataDir, '..', 'backup');
    await populate(client, [ann, bob], 3);
    await backUp({ client, stream: 'default', directory });
    await client.erase(ann.selector);
    const erasures = await toArray(client.exportErasures());
    const restore = { client, backupDirectory: directory, stream: 'copy' };
    const foreign = erasures.map((each) => ({ ...each, incarnation: '0'.repeat(32) }));
    await assert.rejects(restoreInto({ ...restore, erasures: foreign }), { code: 'INVALID_ARGUMENT' });
    await restoreInto({ ...restore, erasures });
    assert.deepEqual(await contents(cluster.client({ stream: 'copy' })), await contents(client));

    assert.deepEqual(await eraseInBackup({ directory, filter: bob.selector, dryRun: true }), { events: 3, copies: 0 });
    await assertStored(directory, bob.markers);
    await eraseInBackup({ directory, filter: bob.selector });
    await assertGone(directory, bob.markers);
    await assertStored(directory, ann.markers);
    await backUp({ client, stream: 'default', directory });
    await assertGone(directory, [...ann.markers, ...bob.markers]);
    assert.deepEqual((await verifyBackup(directory)).damages, []);
  }),
);

test(
  'neither a repair from a peer nor a replica that is added later brings erased events back',
  withEmbeddedCluster({ args: SEGMENTS }, async (cluster) => {
    const ann = new Person();
    const client = cluster.client();
    await populate(client, [ann]);
    const erasure = await client.erase(ann.selector);
    await erasure.purged();
    const expected = await cluster.equalDumps();
    const [repaired, added] = await cluster.followers();
    assert.ok(repaired !== undefined && added !== undefined);

    await repaired.close();
    flipRecordBit(replicaOf(cluster, repaired.actor), /\.ldb$/);
    await cluster.start();
    assert.deepEqual(await repaired.dump(), expected);
    assert.match((await repaired.http('/metrics'))?.text ?? '', /^flotilla_segments_repaired_total [1-9]/m);

    await client.removeMember(added.actor);
    await added.close();
    rmSync(join(cluster.dataDir, `node-${added.actor}`), { recursive: true });
    await cluster.start();
    await until('the new replica has purged', async () => {
      const replicas = await erasure.progress();
      return replicas.length === 3 && replicas.every(({ state }) => state === 'purged');
    });
    assert.deepEqual(await cluster.equalDumps(), expected);
    await assertGone(cluster.dataDir, ann.markers);
  }),
);

test(
  'a restore to a point before an erasure leaves its events out, and the copy can be erased again',
  withEmbeddedCluster(SINGLE, async (cluster) => {
    const [ann, bob] = [new Person(), new Person()];
    const client = cluster.client();
    const directory = join(cluster.dataDir, '..', 'backup');
    await versionIsActive(client);
    await client.append([ann.event(), bob.event(), ann.event({ delayMs: 3_600_000 }), { namespace: '/kept' }]);
    await client.produce({ namespace: '/later' });
    await client.erase(ann.selector);
    await backUp({ client, stream: 'default', directory });
    await restoreInto({ client, backupDirectory: directory, stream: 'copy', point: { kind: 'event', counter: 4 } });
    const copy = cluster.client({ stream: 'copy' });
    assert.deepEqual(await contents(copy), (await contents(client)).slice(0, 2));
    assert.deepEqual(await toArray(copy.scheduled()), []);
    for (const each of [client, copy]) await (await each.erase(bob.selector)).purged();
    await assertGone(cluster.dataDir, [...ann.markers, ...bob.markers]);
  }),
);
