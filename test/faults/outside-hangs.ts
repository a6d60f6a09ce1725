/** A name server is silent for some webhooks while the backup mount of the uploading node hangs. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../../src/client/index.ts';
import { Receiver } from '../support/clients/receiver.ts';
import { SteadyLoads } from '../support/clients/steady-loads.ts';
import { HeldIo } from '../support/faults/held-io.ts';
import { Cluster } from '../support/processes/cluster.ts';
import type { ClusterNode } from '../support/processes/cluster-node.ts';
import { until } from '../support/until.ts';

const SILENT_WEBHOOKS = 5;
const REJOIN_MS = 15_000;
/** The promise of docs/operations/deployment.md. */
const EXIT_MS = 9000;
/** Each leader of the stream first has to learn which names fail. That takes ten seconds for every three. */
const WEBHOOK_GAP_MS = 30_000;
const LOAD_GAP_MS = 15_000;
/** Ten seconds to notice the hang, two upload intervals, and the restart of the node that took over. */
const BACKUP_LAG_MS = 45_000;

type Print = (row: Record<string, unknown>) => void;

export async function outsideHangs(seconds: number, print: Print): Promise<void> {
  // This process also resolves the members' names, and has no preloaded resolver.
  const spell = (port: number): string => `localhost:${port}`;
  const args = ['--webhook-allow', '127.0.0.1', '--backup-interval', '5s'];
  const cluster = await Cluster.plan({ spell, args });
  try {
    const io = new HeldIo(cluster);
    for (const node of cluster.nodes) {
      const settings = { FLOTILLA_SERVER_BACKUP_URL: io.backupUrl, FLOTILLA_SERVER_ADVERTISE: spell(node.port) };
      node.environment = { ...node.environment, ...settings };
    }
    await cluster.start();
    await endure(cluster, io, 1000 * seconds, print);
  } catch (error) {
    process.stderr.write(`${cluster.logs()}\n`);
    throw error;
  } finally {
    await cluster.close();
  }
}

async function endure(cluster: Cluster, io: HeldIo, durationMs: number, print: Print): Promise<void> {
  const client = cluster.client();
  const loads = await SteadyLoads.start(client);
  const victim = await until('a node uploads', () => cluster.nodes.find((node) => hasLogged(node, 'node uploads')));
  const deliveredMs = await startWebhooks(client);
  io.hold(victim, 'mount');
  const startMs = performance.now();
  let backupLagMs = 0;
  const watchUntil = async (share: number): Promise<void> => {
    for (; performance.now() - startMs < share * durationMs; await sleep(1000))
      backupLagMs = Math.max(backupLagMs, (await client.backupStatus()).lagMs ?? Number.POSITIVE_INFINITY);
  };
  await watchUntil(0.4);
  print({ findings: (await client.diagnose()).map(({ node, evidence }) => `node ${node}: ${evidence}`) });
  for (const [at, node] of [...cluster.nodes.filter((each) => each !== victim), victim].entries()) {
    const exitMs = await stop(node);
    const restartMs = performance.now();
    await cluster.start();
    const rejoinMs = Math.round(performance.now() - restartMs);
    print({ restarted: node.actor, isMountHanging: node === victim, exitMs, rejoinMs });
    assert.ok(rejoinMs <= REJOIN_MS, 'the node rejoined too late');
    await watchUntil(0.6 + 0.2 * at);
  }
  const gapsMs = loads.longestGapsMs(startMs);
  const times = [startMs, ...deliveredMs, performance.now()];
  const webhookGapMs = Math.round(Math.max(...times.map((ms, at) => ms - (times[at - 1] ?? ms))));
  await loads.stop();
  print({ gapsMs, webhookGapMs, backupLagMs, failures: loads.failures });
  assert.ok(Math.max(...Object.values(gapsMs)) <= LOAD_GAP_MS, 'a load stopped');
  assert.ok(webhookGapMs <= WEBHOOK_GAP_MS, 'the healthy webhook stopped');
  assert.ok(backupLagMs <= BACKUP_LAG_MS, 'the backup stopped');
  assert.ok(hasLogged(victim, 'check the mount'), 'the mount was not reported');
  assert.ok(!cluster.nodes.some((node) => hasLogged(node, 'the disk hangs')), 'a healthy disk was blamed');
  await client.recurring('tick').delete();
  await until('the delayed events are due', async () => (await client.scheduled().next()).done);
  const events = (await cluster.equalDumps()).length;
  print({ result: 'all other work continued', events, exitsMs: await Promise.all(cluster.nodes.map(stop)) });
}

/** Returns the growing list of the times at which the healthy webhook was delivered. */
async function startWebhooks(client: FlotillaClient): Promise<number[]> {
  const deliveredMs: number[] = [];
  const receiver = await Receiver.start(() => {
    deliveredMs.push(performance.now());
    // Each delivery then needs a lookup.
    return (response) => response.writeHead(204, { connection: 'close' }).end();
  });
  await client.append(Array.from({ length: 40 }, (_, at) => ({ namespace: `/pending/${at}` })));
  await client.webhook('healthy').create({ url: `http://healthy.test:${receiver.port}/`, glob: '/ordered' });
  for (let at = 0; at < SILENT_WEBHOOKS; at++)
    await client
      .webhook(`silent-${at}`)
      .create({ url: `http://host-${at}.silent.test/`, order: 'namespace', start: 'beginning' });
  return deliveredMs;
}

/** Returns the time that the node took to exit. */
async function stop(node: ClusterNode): Promise<number> {
  const startMs = performance.now();
  void node.kill('SIGTERM');
  await until(`node ${node.actor} has exited`, () => !node.running, { timeoutMs: EXIT_MS });
  assert.deepEqual(node.exit, { code: 0, signal: null });
  return Math.round(performance.now() - startMs);
}

function hasLogged({ logPath }: ClusterNode, text: string): boolean {
  return readFileSync(logPath, 'utf8').includes(text);
}
