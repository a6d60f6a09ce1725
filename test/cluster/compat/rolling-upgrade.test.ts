/** Relayed calls have no schema, so only running both builds together shows that they still understand each other. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { LOOPBACK_WEBHOOKS } from '../../../scripts/compat/node-surface.ts';
import { defineTask, type FlotillaClient } from '../../../src/client/index.ts';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { listBackupHistories, verifyBackupHistory } from '../../../src/offline/index.ts';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { ROOT } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { relayEveryCall } from './calls/cluster.ts';
import { workflowOf } from './calls/tasks.ts';
import { pinnedClient } from './pinned-client.ts';
import { LAST_RELEASE, LAST_RELEASE_VERSION, releaseBuild, releasedClientModule } from './release-build.ts';

/** The number of relayed calls that the last release defines. */
const RELEASED_CALL_COUNT = 124;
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

/** Keeps workers running, and runs open, so that each restart of a node falls between two steps of those runs. */
class OpenRuns {
  private readonly tasks;
  private readonly stops;
  private open = [];
  private count = 0;

  constructor(workflows: ReturnType<typeof workflowOf>[]) {
    this.tasks = workflows.map(({ task }) => task);
    this.stops = workflows.map(({ work }) => work());
  }

  /** Lets the open runs finish, and starts the next ones. */
  async progress(): Promise<void> {
    for (const [run, input] of this.open) {
      assert.equal(await run.send('add', 10), true);
      assert.equal(await run.result(), 2 * input + 11);
    }
    this.open = [];
    for (const task of [...this.tasks, ...this.tasks]) {
      const input = ++this.count;
      this.open.push([await task.start(input), input]);
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.stops.map((stop) => stop()));
  }
}

test(
  'a cluster of the last release is upgraded node by node under load, and rolled back',
  withCluster({ args: ARGS }, async (cluster, context) => {
    const version = LAST_RELEASE_VERSION;
    const released = await releaseBuild(LAST_RELEASE);
    const release = await releasedClientModule(LAST_RELEASE);
    const { FlotillaClient: ReleasedClient } = release;
    const [first, second, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
    const hosts = [first, second, third].map(({ address }) => address);
    // Only the first node uploads, so it must relay the uploader's calls, and both builds continue one history.
    const url = pathToFileURL(join(dirname(cluster.dataDir), 'bucket')).href;
    first.environment = { FLOTILLA_SERVER_BACKUP_URL: url, FLOTILLA_SERVER_BACKUP_INTERVAL: '1s' };
    for (const node of cluster.nodes) install(node, released);
    await cluster.start();

    await using oldClient = new ReleasedClient({ hosts });
    const loads = Object.entries({ old: oldClient, new: cluster.client() }).map(
      ([name, client]) => new RecordedProducers((event) => client.produce(event), { workers: 4, name, isPaced: true }),
    );
    await oldClient.createStream('runs');
    const workflows = new OpenRuns([
      workflowOf(oldClient.forStream('runs'), release.defineTask, 'old'),
      workflowOf(oldClient.forStream('runs'), release.defineTask, 'shared'),
      workflowOf(cluster.client({ stream: 'runs' }), defineTask, 'shared'),
    ]);
    const progress = () => Promise.all([...loads.map((load) => load.progress(20)), workflows.progress()]);
    const activeVersions = () =>
      Promise.all(cluster.running.map(async (node) => (await node.clusterStatus()).activeVersion));
    const isActive = async (wanted: number) => (await activeVersions()).every((active) => active === wanted);
    const restart = async (node: ClusterNode, root: string): Promise<void> => {
      assert.deepEqual(await activeVersions(), [version, version, version]);
      const check = await cluster.command(node, ['cluster', 'safe-to-stop', String(node.actor), '--wait', '50s']);
      assert.equal(check.code, 0, check.stdout + check.stderr);
      assert.equal((await node.kill('SIGTERM')).code, 0);
      install(node, root);
      node.start();
      await cluster.ready();
      await progress();
      assert.match((await node.http('/metrics'))?.text ?? '', /^flotilla_new_beginnings_total 0$/m);
    };
    /** Returns the calls that the first and the second node have answered for each other. */
    const relay = async (): Promise<[byFirst: string[], bySecond: string[]]> => {
      const connect = (stream: string): FlotillaClient => pinnedClient(ReleasedClient, first, stream);
      await relayEveryCall({ caller: first, leader: second, bystander: third, connect, release });
      await checkDiskOf(second, first);
      return [traced(first, second.actor), traced(second, first.actor)];
    };

    try {
      await progress();
      await until('the release has activated its version', () => isActive(version));
      await restart(first, ROOT);
      // The list comes from the release's own registry, so no call can be overlooked.
      const calls = traced(second, 'defines');
      assert.equal(calls.length, RELEASED_CALL_COUNT);
      const [byNewCaller, byOldLeader] = await relay();

      await cluster.client().transferLeadership(first.actor);
      await restart(second, ROOT);
      await restart(first, released);
      const [byOldCaller, byNewLeader] = await relay();
      const unused = (...answered: string[][]): string[] => calls.filter((name) => !answered.flat().includes(name));
      assert.deepEqual(
        { old: unused(byOldLeader, byOldCaller), new: unused(byNewLeader, byNewCaller) },
        { old: [], new: [] },
      );
      // Even a release with a new cluster version can be rolled back until the last node is upgraded.
      await restart(third, ROOT);
      for (const node of [second, third]) await restart(node, released);
      for (const node of cluster.nodes) await restart(node, ROOT);
      await until('the highest version is active', () => isActive(SUPPORTED_VERSIONS.highest));
      await progress();
    } finally {
      await Promise.all([...loads.map((load) => load.stop()), workflows.stop()]);
    }
    const events = await cluster.equalDumps();
    context.diagnostic(`${events.length} events were appended during the upgrade`);
    for (const load of loads) {
      load.verify(events);
      assert.deepEqual([...load.refused, ...load.unknown], []);
    }
    const { nextCounter } = await oldClient.stream();
    await until('all events are uploaded', async () =>
      (await oldClient.backupStatus()).streams.some(
        ({ stream, lastCounter }) => stream === 'default' && lastCounter === nextCounter - 1,
      ),
    );
    await first.kill('SIGTERM');
    assert.equal((await listBackupHistories({ url })).length, 1);
    assert.deepEqual((await verifyBackupHistory({ url })).damages, []);
  }),
);
