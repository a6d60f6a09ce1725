import { closeSync, openSync, readdirSync, readSync, statSync, writeSync } from 'node:fs';
import { connect } from 'node:net';
import { join, relative } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { type FaultContext, pick } from './fault-context.ts';
import { restoreStaleFile } from './stale-file.ts';
import { BUSY_STREAMS } from './workload.ts';

export const OPEN_FILES = 1024;
const FEW_OPEN_FILES = 512;

/** Each fault ends with all nodes running, and returns details for the report. */
export const FAULTS: Readonly<Record<string, (scene: FaultContext) => Promise<object>>> = {
  async kill({ victim, random }) {
    await restart([victim], () => sleep(random() * 3000));
    return { actor: victim.actor };
  },
  async 'bit-flips'(scene) {
    const { nodes } = scene.cluster;
    return { flipped: await restart(nodes, async () => nodes.map((node) => flipBit(scene, node))) };
  },
  async 'live-bit-flips'(scene) {
    const flipped = scene.cluster.nodes.map((node) => flipBit(scene, node));
    await sleep(2000);
    return { flipped };
  },
  'stale-file': restoreStaleFile,
  async pause({ victim, random }) {
    victim.pause();
    await sleep(500 + random() * 5000);
    victim.resume();
    return { actor: victim.actor };
  },
  async partition({ network, victim, random }) {
    const how = pick(random, ['isolate', 'silence', 'deafen'] as const);
    network.change({ how, actor: victim.actor });
    await sleep(1000 + random() * 5000);
    network.change('heal');
    return { actor: victim.actor, how };
  },
  /** The lower limit lasts until the node's next restart. */
  async descriptors({ cluster, victim }) {
    await victim.kill('SIGTERM');
    victim.openFiles = FEW_OPEN_FILES;
    victim.start();
    victim.openFiles = OPEN_FILES;
    await cluster.ready();
    const sockets = Array.from({ length: FEW_OPEN_FILES + 100 }, (_, at) =>
      connect(victim.port + (at % 2) * 1000, '127.0.0.1').on('error', () => undefined),
    );
    await sleep(3000);
    for (const socket of sockets) socket.destroy();
    return { actor: victim.actor, openFiles: FEW_OPEN_FILES, connections: sockets.length };
  },
};

async function restart<Result>(nodes: readonly ClusterNode[], meanwhile: () => Promise<Result>): Promise<Result> {
  await Promise.all(nodes.map((node) => node.kill('SIGKILL')));
  const result = await meanwhile();
  for (const node of nodes) node.start();
  return result;
}

/**
 * Flips a random bit in a segment. Corruption can go unnoticed for minutes, so each Raft group is only ever corrupted
 * on one node, which keeps a majority intact.
 */
function flipBit({ cluster, random, streams }: FaultContext, { actor }: ClusterNode): string | undefined {
  const groups = Array.from({ length: 1 + (random() < 0.7 ? BUSY_STREAMS : streams) }, (_, group) => group);
  const group = pick(
    random,
    groups.filter((each) => each % cluster.nodes.length === actor - 1),
  );
  const [fileDraw, bitDraw] = [random(), random()];
  const folder = join(cluster.dataDir, `node-${actor}`, 'groups', String(group), 'segments');
  try {
    const paths = readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .sort()
      .map((name) => join(folder, name));
    const files = paths.filter((path) => /\.(log|ldb)$/.test(path) && statSync(path).size > 0);
    // Favor the newest files, so that open segments are still likely to be hit as the logs grow.
    const path = files.at(-1 - Math.floor(fileDraw ** 3 * files.length));
    if (path === undefined) return undefined;
    const bit = Math.floor(bitDraw * statSync(path).size * 8);
    const [file, byte] = [openSync(path, 'r+'), Buffer.alloc(1)];
    readSync(file, byte, 0, 1, bit >> 3);
    writeSync(file, Buffer.of(byte.readUInt8() ^ (1 << (bit % 8))), 0, 1, bit >> 3);
    closeSync(file);
    return `${relative(cluster.dataDir, path)}@${bit >> 3}`;
  } catch (error) {
    // The node may be replacing the file or the whole replica.
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw error;
  }
}
