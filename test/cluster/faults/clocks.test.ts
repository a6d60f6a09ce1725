import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { StreamInfo } from '../../../src/client/index.ts';
import { type Cluster, withCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { COMMAND } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const PRELOAD = fileURLToPath(new URL('../../support/faults/shifted-clock.cjs', import.meta.url));
const MINUTE_MS = 60_000;
const DAYS_30_MS = 30 * 24 * 60 * MINUTE_MS;
const EVENTS = 300;
/** The tolerance for delays on a busy machine. */
const SLACK_MS = 60_000;

/** Offsets the node's wall clock by `shiftMs` from its next start. */
function shift(node: ClusterNode, shiftMs: number): void {
  node.program = ['--require', PRELOAD, COMMAND];
  node.environment = { SHIFTED_CLOCK_MS: String(shiftMs) };
}

/** Appends events that are ten minutes old, then stops all nodes. */
async function fill(cluster: Cluster): Promise<void> {
  for (const node of cluster.nodes) shift(node, -10 * MINUTE_MS);
  await cluster.start();
  const [first] = cluster.nodes;
  assert.ok(first !== undefined);
  await until('the age limit is set', async () => (await show(cluster, first)).settings.maxAgeMs === 60 * MINUTE_MS);
  await append(cluster, first, EVENTS);
  for (const node of cluster.nodes) await node.kill('SIGTERM');
}

async function append(cluster: Cluster, node: ClusterNode, count: number): Promise<void> {
  await cluster
    .client({ hosts: node.address })
    .append(Array.from({ length: count }, (_, position) => ({ namespace: '/clock', data: `${position}` })));
}

/** Returns the stream info from this specific node. */
async function show(cluster: Cluster, node: ClusterNode): Promise<StreamInfo> {
  return await cluster.client({ hosts: node.address }).stream();
}

/** Exceeds maxEvents and waits for the deletion, which proves that the leader has also evaluated the age limit. */
async function triggerRetention(cluster: Cluster, leader: ClusterNode): Promise<void> {
  const set = await cluster.command(leader, ['stream', 'set', '--max-events', String(EVENTS + 5)]);
  assert.equal(set.code, 0, set.stderr);
  await append(cluster, leader, 10);
  for (const node of cluster.nodes)
    await until(
      `node ${node.actor} has deleted events`,
      async () => Number((await show(cluster, node)).firstId?.slice(0, 20)) > 1,
      {
        state: () => cluster.logs(),
      },
    );
}

async function consumeUntilNow(cluster: Cluster, node: ClusterNode): Promise<{ timestamp: string }[]> {
  const consumed = await cluster.command(node, ['consume', '--until', '0s', '--json']);
  assert.equal(consumed.code, 0, consumed.stderr);
  return consumed.stdout
    .trim()
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line));
}

test(
  'a leader whose clock is 30 days ahead expires no recent events, uses cluster time, and reports the skew',
  withCluster({ args: ['--max-age', '1h'] }, async (cluster) => {
    await fill(cluster);
    for (const node of cluster.nodes) shift(node, node.actor === 3 ? DAYS_30_MS : 0);
    await cluster.start();
    const wrong = cluster.node(3);
    const leader = await cluster.leader();
    if (leader !== wrong) {
      const transfer = await cluster.command(leader, ['cluster', 'transfer', '3']);
      assert.equal(transfer.code, 0, transfer.stderr);
    }
    await triggerRetention(cluster, wrong);
    assert.equal(await cluster.leader(), wrong);

    for (const node of cluster.nodes) {
      const { events } = await show(cluster, node);
      assert.equal(events, EVENTS + 5, `node ${node.actor}`);
      const found = await consumeUntilNow(cluster, node);
      assert.equal(found.length, EVENTS + 5, `node ${node.actor}, until now`);
      const offMs = Math.max(...found.slice(-10).map(({ timestamp }) => Math.abs(Date.parse(timestamp) - Date.now())));
      assert.ok(offMs < SLACK_MS, `the timestamps of the skewed leader are off by ${offMs} ms`);
    }
    await until('the skewed node reports its skew', async () => {
      const { status, text } = (await wrong.http('/readyz')) ?? {};
      return status === 200 && /this node's clock is 30\.0 d ahead of a majority/.test(text ?? '');
    });
    const skew = /^flotilla_clock_skew_seconds\{peer="1"\} (-?[\d.]+)/m.exec(
      (await wrong.http('/metrics'))?.text ?? '',
    );
    assert.ok(Math.abs(Number(skew?.[1]) + DAYS_30_MS / 1000) < SLACK_MS / 1000, `skew ${skew?.[1]}`);
    assert.match(cluster.logs(), /this node's clock is 30\.0 d ahead of a majority/);
  }),
);

test(
  'a single node that starts 30 days ahead expires nothing, and time filters work once its clock is fixed',
  withCluster({ nodes: 1, args: ['--max-age', '1h'] }, async (cluster) => {
    await fill(cluster);
    const node = cluster.node(1);
    shift(node, DAYS_30_MS);
    await cluster.start();
    await triggerRetention(cluster, node);
    assert.equal((await show(cluster, node)).events, EVENTS + 5);
    await node.kill('SIGTERM');
    shift(node, 0);
    await cluster.start();
    await append(cluster, node, 1);
    await until(
      'retention has deleted the excess events',
      async () => (await show(cluster, node)).events === EVENTS + 5,
    );
    assert.equal((await consumeUntilNow(cluster, node)).length, EVENTS + 5);
  }),
);
