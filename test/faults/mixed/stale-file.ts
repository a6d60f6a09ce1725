import assert from 'node:assert/strict';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { verifyNode } from '../../../src/offline/index.ts';
import { fingerprint } from '../../damage/node-folder.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { until } from '../../support/until.ts';
import { type FaultContext, pick } from './fault-context.ts';
import { SETTLE_MS } from './settled.ts';
import { BUSY_STREAMS } from './workload.ts';

/** Long enough for two nodes to elect leaders and overwrite events that both lack. */
const WITHOUT_WITNESS_MS = 5000;

/**
 * Replaces one of the victim's files or directories, alone or with its marker, with a copy from before its last start.
 * Only the victim and one other node, the witness, have the events since that copy, and the witness restarts last.
 * `stale` in the result lists the restored paths. A stale journal makes the victim discard all its replicas, so
 * `recoveryMs`, the time until all vote again, can be as long as replacing a node. `checkMs` is this tool's own work.
 */
export async function restoreStaleFile(scene: FaultContext): Promise<object> {
  const { cluster, victim, random, workload } = scene;
  const others = cluster.nodes.filter((node) => node !== victim);
  const lagging = pick(random, others);
  const witness = others.find((node) => node !== lagging) ?? assert.fail();
  const folder = join(cluster.dataDir, `node-${victim.actor}`);
  const copy = join(dirname(cluster.dataDir), 'stale');

  // Restarting all nodes also makes them find and repair the corruption from earlier faults.
  await kill(cluster.nodes);
  const paths = choosePaths(scene, folder);
  rmSync(copy, { recursive: true, force: true });
  for (const path of paths) cpSync(join(folder, path), join(copy, path), { recursive: true });
  await cluster.start();
  await workload.requireVoters();

  await kill([lagging]);
  await workload.requireProgress();
  await kill([victim, witness]);
  const stale = paths.filter((path) => differs(join(copy, path), join(folder, path)));
  const checkFromMs = performance.now();
  // The victim may discard all its data, which the cluster only survives if the others are intact.
  if (stale.length === 0 || !(await areIntact(scene, others))) {
    await cluster.start();
    return { actor: victim.actor, skipped: stale.length === 0 ? 'unchanged' : 'another node has corrupt data' };
  }
  const checkMs = Math.round(performance.now() - checkFromMs);
  for (const path of stale) {
    rmSync(join(folder, path), { recursive: true, force: true });
    cpSync(join(copy, path), join(folder, path), { recursive: true });
  }
  for (const node of [victim, lagging]) node.start();
  await until(`node ${lagging.actor} responds`, () => lagging.readiness(), { timeoutMs: SETTLE_MS });
  await sleep(WITHOUT_WITNESS_MS);
  witness.start();
  const startedMs = performance.now();
  await workload.requireVoters();
  return { actor: victim.actor, stale, checkMs, recoveryMs: Math.round(performance.now() - startedMs) };
}

/** Picks the journal half of the time, because it holds the newest events of all busy streams. */
function choosePaths({ random }: FaultContext, folder: string): string[] {
  const [journalDraw, markerDraw] = [random(), random()];
  const group = `groups/${Math.floor(random() * (1 + BUSY_STREAMS))}`;
  const kindOf = (path: string): string => path.replaceAll(/\d+/g, '#');
  const below = existsSync(join(folder, group))
    ? readdirSync(join(folder, group), { recursive: true, encoding: 'utf8' })
    : [];
  const candidates = ['identity', 'known-members', 'groups/journal.marker', 'groups', group]
    .concat(below.sort().map((name) => `${group}/${name}`))
    .filter((path) => existsSync(join(folder, path)) && !/\/(LOCK|LOG|LOG\.old)$/.test(path));
  // The newest file of each kind is the most likely to change.
  const other = pick(random, [...new Map(candidates.map((path) => [kindOf(path), path])).values()]);
  const isJournal = journalDraw < 0.5 && existsSync(join(folder, 'groups/journal'));
  const path = isJournal ? 'groups/journal' : other;
  const marker = isJournal ? 'groups/journal.marker' : `${group}/marker`;
  const hasMarker = (isJournal || path.startsWith(`${group}/`)) && path !== marker;
  return hasMarker && markerDraw < 0.5 ? [path, marker] : [path];
}

/** Whether a path differs from its copy. A deleted file counts as different, unless its directory is gone too. */
function differs(copy: string, current: string): boolean {
  if (!existsSync(current)) return existsSync(dirname(current));
  if (statSync(copy).isDirectory()) return fingerprint(copy) !== fingerprint(current);
  return !readFileSync(copy).equals(readFileSync(current));
}

async function areIntact({ cluster: { dataDir } }: FaultContext, nodes: readonly ClusterNode[]): Promise<boolean> {
  for (const node of nodes) {
    if (node.storedGroups().some((name) => name.endsWith('.quarantined'))) return false;
    if ((await verifyNode({ dataDir, actor: node.actor }, () => undefined)).damages.length > 0) return false;
  }
  return true;
}

async function kill(nodes: readonly ClusterNode[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.kill('SIGKILL')));
}
