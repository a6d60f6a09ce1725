/** Runs the backup job of the last release against a current node. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as http from 'node:http';
import * as https from 'node:https';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { LOOPBACK_WEBHOOKS } from '../../../scripts/compat/node-surface.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { NODE_NAME } from '../../../src/grpc-transport/index.ts';
import { restoreInto } from '../../../src/offline/index.ts';
import { withCluster, withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { COMMAND, CommandProcess } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { start, versionActive } from '../upgrade/releases.ts';
import { EVERY_KIND, storedKinds, writeEveryRecord } from './every-record.ts';
import { LAST_RELEASE, LAST_RELEASE_VERSION, releaseBuild, releasedClient } from './release-build.ts';

const ARGS = [...LOOPBACK_WEBHOOKS, '--segment-bytes', '1MiB'];
/** A limit that is never reached. */
const MANY = { maxEvents: 1_000_000 };
const STREAMS = ['whole', 'trimmed'];

/** Add a new kind here only if the job cannot meet it. Otherwise, write it in every-record.ts. */
const UNWRITTEN = [
  // Only earlier releases wrote these.
  'aggregate-snapshot',
  'tag-links anybody',
  // These change only the list of members, which is not part of a backup.
  'member',
  'member-address',
  'member-away',
  'member-key',
];

test(
  'the last release backs up every kind of record that a current node writes',
  withEmbeddedCluster(
    { nodes: 2, args: ARGS, pristine: 'the job must see the ids of a real node' },
    async (cluster, context) => {
      const node = cluster.node(1);
      const cwd = dirname(cluster.dataDir);
      const program = join(await releaseBuild(LAST_RELEASE), 'cli/flotilla.cjs');
      await versionActive(node, SUPPORTED_VERSIONS.highest);
      const client = cluster.client({ hosts: node.address });
      await writeEveryRecord(cluster, client, context);

      const copied = new Set<string>();
      const backUpAndRestore = async (name: string): Promise<void> => {
        await node.kill('SIGTERM');
        for (const kind of await storedKinds(cluster.dataDir, node.actor)) copied.add(kind);
        node.start();
        await cluster.ready([node]);
        const args = [program, 'backup', '--all', name, '-H', node.address];
        const { code, stdout, stderr } = await new CommandProcess(process.execPath, args, { cwd }).result();
        assert.equal(code, 0, stdout + stderr);
        const folder = `default@${(await client.stream()).incarnation.slice(0, 8)}`;
        await restoreInto({ client, backupDirectory: join(cwd, name, folder), stream: name });
        assert.deepEqual(await contentsOf(client.forStream(name)), await contentsOf(client));
      };
      await backUpAndRestore('records');
      // This backup gets the same state in a checkpoint, and includes the stream that was just restored.
      await trim(client);
      await backUpAndRestore('checkpoint');
      assert.deepEqual(
        EVERY_KIND.filter((kind) => !copied.has(kind)),
        UNWRITTEN,
      );
    },
  ),
);

for (const isSecure of [false, true])
  test(
    `the last release backs up what its client wrote to a current ${isSecure ? 'secured' : 'unsecured'} node`,
    withCluster({ nodes: 1, isSecure, args: ARGS }, async (cluster) => {
      const node = cluster.node(1);
      const cwd = dirname(cluster.dataDir);
      const ca = isSecure ? cluster.key.ca : undefined;
      const asAdmin = isSecure ? { ca, identity: cluster.key.identity } : {};
      const program = join(await releaseBuild(LAST_RELEASE), 'cli/flotilla.cjs');
      const Client = await releasedClient(LAST_RELEASE);
      await start(cluster, LAST_RELEASE);
      await using admin = new Client({ hosts: node.address, ...asAdmin });
      await versionActive(node, LAST_RELEASE_VERSION);
      // By default, the postponed job would hold retention, and a trimmed stream would refuse new projections.
      await admin.createStream('trimmed', { ...MANY, keepUnfinished: false, history: 'partial' });
      await node.kill('SIGTERM');
      await start(cluster, 'current');
      await versionActive(node, SUPPORTED_VERSIONS.highest);
      await admin.createStream('whole');
      const { secret } = await admin.access.createKey('app', [
        { actions: ['read', 'append', 'consume'], namespaces: ['/app/**'] },
      ]);
      const asApp = isSecure ? { ca, apiKey: secret } : {};

      const backUp = (command = program) => {
        const key = isSecure ? ['--cluster-key', cluster.key.path] : [];
        const args = [command, 'backup', '--all', 'backup', '-H', node.address, ...key];
        return new CommandProcess(process.execPath, args, { cwd }).result();
      };
      const post = async (stream: string, key: string): Promise<boolean> => {
        const authorization = isSecure ? { authorization: `Bearer ${secret}` } : {};
        const headers = { 'content-type': 'application/json', 'idempotency-key': key, ...authorization };
        const target = { host: '127.0.0.1', port: node.port + 1000, path: `/v1/streams/${stream}/events` };
        const request = (isSecure ? https : http).request({
          ...target,
          method: 'POST',
          headers,
          ca,
          servername: NODE_NAME,
          agent: false,
        });
        const [response] = await once(request.end('[{"namespace":"/app/http"}]'), 'response');
        const { statusCode } = response.resume();
        // A new or restored stream is briefly not ready.
        assert.ok(statusCode < 300 || statusCode === 503, `status ${statusCode}`);
        return statusCode < 300;
      };
      const use = async (stream: string, name: string): Promise<void> => {
        await using app = new Client({ hosts: node.address, stream, ...asApp });
        await using manager = new Client({ hosts: node.address, stream, ...asAdmin });
        await until('the append is accepted', () => post(stream, name));
        await manager.webhook(name).create({ url: 'http://127.0.0.1:1/', glob: '/none' });
        await useGroup(app, name);
        await useImportAndSchedule(manager, name);
        await useProjection(app, name);
        await until('a load starts from the snapshot', async () => (await replayed(app, name)) === 0);
      };

      // The first backup of `trimmed` gets the early state in a checkpoint instead of in records.
      for (const stream of STREAMS) await use(stream, 'early');
      await trim(cluster.client({ ...asAdmin, stream: 'trimmed' }));
      for (const name of ['first', 'incremental']) {
        for (const stream of STREAMS) await use(stream, name);
        const { code, stdout, stderr } = await backUp();
        assert.equal(code, 0, stdout + stderr);
      }

      for (const stream of STREAMS) {
        const client = cluster.client({ ...asAdmin, stream });
        const copy = `${stream}-copy`;
        const folder = `${stream}@${(await client.stream()).incarnation.slice(0, 8)}`;
        await restoreInto({ client, backupDirectory: join(cwd, 'backup', folder), stream: copy });
        for (const key of ['early', 'incremental']) await until('the retry is accepted', () => post(copy, key));
        assert.deepEqual(await contentsOf(cluster.client({ ...asAdmin, stream: copy })), await contentsOf(client));
        await replayed(cluster.client({ ...asApp, stream: copy }), 'first');
      }

      // The current job continues the backup, and guards it for the active cluster version.
      await admin.forStream('whole').produce({ namespace: '/later' });
      const { code, stdout, stderr } = await backUp(COMMAND);
      assert.equal(code, 0, stdout + stderr);
      const refused = await backUp();
      assert.match(refused.stderr, /has format 9; this version reads formats 1 to 8/);
      assert.equal(refused.code, 1);
    }),
  );

async function useGroup(client: FlotillaClient, name: string): Promise<void> {
  const namespace = `/app/${name}`;
  const [postponed, acknowledged] = (await client.append([{ namespace }, { namespace }, { namespace }])).ids();
  for await (const delivery of client.group(`${name}-jobs`, { glob: namespace, order: 'none' }).deliveries()) {
    if (delivery.event.id === postponed) await delivery.postpone({ afterMs: 3_600_000 });
    else if (delivery.event.id === acknowledged) await delivery.acknowledge();
    else return await delivery.park('not now');
  }
}

async function useProjection(client: FlotillaClient, name: string): Promise<void> {
  const stop = new AbortController();
  await client.projection(name, { glob: `/app/${name}` }).run(() => stop.abort(), { signal: stop.signal });
}

async function useImportAndSchedule(client: FlotillaClient, name: string): Promise<void> {
  await client.import(
    name,
    async function* () {
      yield { cursor: 1, event: { namespace: '/history', occurredAt: '2020-01-01T09:00:00Z' } };
    },
    { onReceivers: () => true },
  );
  await client.recurring(name).set({ everyMs: 86_400_000, event: { namespace: '/due' } });
}

/** Loads the three events of {@link useGroup} as an aggregate, and returns how many were not in a snapshot. */
async function replayed(client: FlotillaClient, name: string): Promise<number> {
  let events = 0;
  const evolve = (count: number): number => {
    events++;
    return count + 1;
  };
  const snapshot = { name: 'count', version: 1, every: 1 };
  assert.equal(await client.aggregate(`/app/${name}`, 0, evolve, { snapshot, history: 'partial' }).read(), 3);
  return events;
}

async function trim(client: FlotillaClient): Promise<void> {
  for (let batch = 0; batch < 6; batch++) await client.produce({ namespace: '/filler', data: randomBytes(600_000) });
  await client.produce({ namespace: '/filler' });
  await client.setStream({ maxEvents: 1 });
  await until('the first segment is deleted', async () => {
    const parts = await Array.fromAsync(client.readLog()).catch(() => []);
    return (parts.flatMap((part) => (part.kind === 'records' ? part.records : []))[0]?.index ?? 0) > 1;
  });
  await client.setStream(MANY);
}

async function contentsOf(client: FlotillaClient): Promise<object> {
  return {
    events: (await Array.fromAsync(client.read())).map((event) => event.toJSON()),
    groups: (await client.groups()).map(({ name, acknowledged, parked }) => [name, acknowledged, parked]),
    webhooks: (await client.webhooks()).map(({ name, createdBy }) => [name, createdBy]),
    imports: await client.imports(),
    schedules: (await client.recurringSchedules()).map(({ name, event }) => [name, event]),
    projections: (await client.projections()).map(({ name }) => name),
  };
}
