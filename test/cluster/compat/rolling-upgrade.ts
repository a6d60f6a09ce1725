/** Relayed calls have no schema, so only running both builds together shows that they still understand each other. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { LOOPBACK_WEBHOOKS } from '../../../scripts/compat/node-surface.js';
import { VERSION_4, VERSION_6 } from '../../../src/base/index.js';
import type { FlotillaClient, FlotillaError } from '../../../src/client/index.js';
import { listBackupHistories, verifyBackupHistory } from '../../../src/offline/index.js';
import { SUPPORTED_VERSIONS } from '../../../src/wire/index.js';
import { RecordedProducers } from '../../support/clients/recorded-producers.js';
import { withCluster } from '../../support/processes/cluster.js';
import type { ClusterNode } from '../../support/processes/cluster-node.js';
import { ROOT } from '../../support/processes/command-process.js';
import { toArray } from '../../support/to-array.js';
import { until } from '../../support/until.js';
import { relayEveryCall } from './cluster-calls.js';
import { releaseBuild, releasedClientModule } from './release-build.js';

interface Origin {
  readonly release: string;
  /** The release's highest cluster version. */
  readonly version: number;
  /** The number of relayed calls that the release defines. */
  readonly callCount: number;
}

const ARGS = [...LOOPBACK_WEBHOOKS, '--status-log', 'status'];

/** Selects the build for the node's next start, and clears its trace. */
function install(node: ClusterNode, root: string): void {
  node.program = [fileURLToPath(new URL('traced-node.mjs', import.meta.url))];
  node.environment = { ...node.environment, TRACED_ROOT: root, TRACE_PATH: `${node.logPath}.trace` };
  writeFileSync(`${node.logPath}.trace`, '');
}

/** Returns the values of one kind of line in the node's trace; see traced-node.mjs. */
function traced(node: ClusterNode, kind: 'defines' | 'healthy' | number): string[] {
  return readFileSync(`${node.logPath}.trace`, 'utf8').match(new RegExp(`(?<=^${kind} ).*`, 'gm')) ?? [];
}

/** No client can trigger this call. A node makes it only if its own disk hangs. */
async function checkDiskOf(peer: ClusterNode, caller: ClusterNode): Promise<void> {
  process.kill(caller.pid, 'SIGUSR2');
  await until('the peer reports a healthy disk', () => traced(caller, 'healthy').includes(String(peer.actor)));
}

function pinnedClient(Client: typeof FlotillaClient, { address }: ClusterNode, stream: string): FlotillaClient {
  const client = new Client({ hosts: address, stream, followLeader: false });
  // No option keeps a client from switching to another member, which would bypass the relay.
  Object.assign(Reflect.get(client, 'context').hosts, { learn: () => undefined, prefer: () => undefined });
  return client;
}

/** Neither an old nor a new node may accept what an old leader would ignore. */
async function rejectsNewDeliveryOptions(client: FlotillaClient): Promise<void> {
  const url = 'http://127.0.0.1:1/';
  const calls = [
    // If a slow node makes the client retry elsewhere, the rejection is the cause of an unknown outcome.
    client.produce({ namespace: '/later', delayMs: 60_000 }).catch((error: FlotillaError) => {
      throw error.uncertain ? error.cause : error;
    }),
    toArray(client.scheduled()),
    client.cancelScheduled('1.1'),
    client.group('new').pause(),
    client.projection('new').run(() => undefined),
    client.access.createKey('limited', [{ actions: ['consume'], groups: ['new'] }]),
    client.access.createUser('limited', 'long enough', [{ actions: ['consume'], groups: ['new'] }]),
    client.webhook('new').create({ url, glob: '/none', uniqueIds: true }),
    client.webhook('new').set({ headers: { 'x-tenant': '7' } }),
  ];
  await Promise.all(calls.map((call) => assert.rejects(call, { code: 'UPGRADE_NEEDED' })));
  // Aggregates work, but save no snapshot.
  const namespace = `/aggregates/${crypto.randomUUID()}`;
  const { id } = await client.produce({ namespace });
  const snapshot = { name: 'last', version: 1, every: 1, serialize: String, deserialize: () => 'from a snapshot' };
  const last = client.aggregate<string>(namespace, '', (_, event) => event.id, { snapshot });
  assert.deepEqual([await last.read(), await last.read()], [id, id]);
}

/** Returns a test that upgrades three nodes one by one under load, and rolls back as far as the versions allow. */
export function rollingUpgradeFrom({ release, version, callCount }: Origin): (context: TestContext) => Promise<void> {
  return withCluster({ args: ARGS }, async (cluster, context) => {
    const released = await releaseBuild(release);
    const { FlotillaClient: ReleasedClient, defineEvents } = await releasedClientModule(release);
    const [first, second, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    const hosts = [first, second, third].map(({ address }) => address);
    // Only the first node uploads, so it must relay the uploader's calls, and both builds continue one history.
    const url = pathToFileURL(join(dirname(cluster.dataDir), 'bucket')).href;
    if (version >= VERSION_6)
      first.environment = { FLOTILLA_SERVER_BACKUP_URL: url, FLOTILLA_SERVER_BACKUP_INTERVAL: '1s' };
    for (const node of cluster.nodes) install(node, released);
    await cluster.start();

    await using oldClient = new ReleasedClient({ hosts });
    const loads = Object.entries({ old: oldClient, new: cluster.client() }).map(
      ([name, client]) => new RecordedProducers((event) => client.produce(event), { workers: 4, name, isPaced: true }),
    );
    const progress = () => Promise.all(loads.map((load) => load.progress(20)));
    const activeVersions = () =>
      Promise.all(cluster.running.map(async (node) => (await node.clusterStatus()).activeVersion));
    const isActive = async (wanted: number) => (await activeVersions()).every((active) => active === wanted);
    const restart = async (node: ClusterNode, root: string): Promise<void> => {
      assert.deepEqual(await activeVersions(), [version, version, version]);
      if (version >= VERSION_4) {
        const check = await cluster.command(node, ['cluster', 'safe-to-stop', String(node.actor), '--wait', '50s']);
        assert.equal(check.code, 0, check.stdout + check.stderr);
      }
      assert.equal((await node.kill('SIGTERM')).code, 0);
      install(node, root);
      node.start();
      await cluster.ready();
      await progress();
      assert.match((await node.http('/metrics'))?.text ?? '', /^flotilla_new_beginnings_total 0$/m);
    };
    /** Returns the calls that the first and the second node have answered for each other. */
    const relay = async (calls: string[]): Promise<[byFirst: string[], bySecond: string[]]> => {
      const connect = (stream: string): FlotillaClient => pinnedClient(ReleasedClient, first, stream);
      await relayEveryCall({ caller: first, leader: second, bystander: third, version, calls, connect, defineEvents });
      if (calls.includes('members.checkDisk')) await checkDiskOf(second, first);
      return [traced(first, second.actor), traced(second, first.actor)];
    };

    try {
      await progress();
      await until('the release has activated its version', () => isActive(version));
      await restart(first, ROOT);
      if (version < VERSION_4)
        await Promise.all(
          [first, second].map(({ address }) =>
            rejectsNewDeliveryOptions(cluster.client({ hosts: address, followLeader: false })),
          ),
        );
      // The list comes from the release's own registry, so no call can be overlooked.
      const calls = traced(second, 'defines');
      assert.equal(calls.length, callCount);
      const [byNewCaller, byOldLeader] = await relay(calls);

      // A leader running ad8c9e0 could not load a recursive schema and would reject every append.
      const recursive = { schemas: { '/trees': { items: { $ref: '#' } } } };
      await cluster.client().transferLeadership(first.actor);
      if (version < VERSION_4) await assert.rejects(cluster.client().setStream(recursive), { code: 'UPGRADE_NEEDED' });

      await restart(second, ROOT);
      await restart(first, released);
      const [byOldCaller, byNewLeader] = await relay(calls);
      const unused = (...answered: string[][]): string[] => calls.filter((name) => !answered.flat().includes(name));
      assert.deepEqual(
        { old: unused(byOldLeader, byOldCaller), new: unused(byNewLeader, byNewCaller) },
        { old: [], new: [] },
      );
      await restart(third, ROOT);
      await restart(first, ROOT);
      await until('the new version is active', () => isActive(SUPPORTED_VERSIONS.highest));
      await cluster.client().setStream(recursive);
      await progress();
      if (version === SUPPORTED_VERSIONS.highest) await restart(second, released);
    } finally {
      await Promise.all(loads.map((load) => load.stop()));
    }
    const events = await cluster.equalDumps();
    context.diagnostic(`${events.length} events were appended during the upgrade`);
    for (const load of loads) {
      load.verify(events);
      assert.deepEqual([...load.refused, ...load.unknown], []);
    }
    if (version < VERSION_6) return;
    const { nextCounter } = await oldClient.stream();
    await until('all events are uploaded', async () =>
      (await oldClient.backupStatus()).streams.some(
        ({ stream, lastCounter }) => stream === 'default' && lastCounter === nextCounter - 1,
      ),
    );
    await first.kill('SIGTERM');
    assert.equal((await listBackupHistories({ url })).length, 1);
    assert.deepEqual((await verifyBackupHistory({ url })).damages, []);
  });
}
