/** Measures how long each kind of load waits for a disk that hangs, and counts elections under milder faults. */

import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { SteadyLoads } from '../support/clients/steady-loads.ts';
import { HeldIo } from '../support/faults/held-io.ts';
import { Cluster } from '../support/processes/cluster.ts';
import type { ClusterNode } from '../support/processes/cluster-node.ts';

const FAULT_MS = 35_000;
const POLL_MS = 250;

interface Scene {
  readonly io: HeldIo;
  /** The node that the client uses. */
  readonly victim: ClusterNode;
  readonly nodes: readonly ClusterNode[];
}

type Row = Record<string, unknown>;

const slowDisks =
  (syncMs: number) =>
  ({ io, nodes }: Scene): void => {
    for (const node of nodes) io.slowDown(node, syncMs);
  };

const CASES: Readonly<Record<string, (scene: Scene) => void>> = {
  'leader: fsync hangs': ({ io, victim }) => io.hold(victim, 'sync'),
  'follower: fsync hangs': ({ io, victim }) => io.hold(victim, 'sync'),
  'leader: main thread hangs': ({ io, victim }) => io.hold(victim, 'write'),
  'follower: main thread hangs': ({ io, victim }) => io.hold(victim, 'write'),
  'leader: fsync and the log file hang': ({ io, victim }) => {
    io.hold(victim, 'sync');
    io.hold(victim, 'log');
  },
  'leader: paused': ({ victim }) => victim.pause(),
  'all: paused for 10 s': ({ nodes }) => {
    for (const node of nodes) node.pause();
    setTimeout(() => {
      for (const node of nodes) node.resume();
    }, 10_000);
  },
  'all: fsync takes 1.5 s': slowDisks(1500),
  'all: fsync takes 6 s': slowDisks(6000),
};

export async function hangingDisks(rounds: number, only: RegExp, print: (row: Row) => void): Promise<void> {
  for (let round = 1; round <= rounds; round++)
    for (const [fault, inject] of Object.entries(CASES).filter(([title]) => only.test(title))) {
      const cluster = await Cluster.plan();
      try {
        print({ round, fault, ...(await measure(cluster, fault.startsWith('follower'), inject)) });
      } finally {
        await cluster.close();
      }
    }
}

async function measure(cluster: Cluster, isOnFollower: boolean, inject: (scene: Scene) => void): Promise<Row> {
  const { nodes } = cluster;
  const io = new HeldIo(cluster);
  await cluster.start();
  const [victim = await cluster.leader()] = isOnFollower ? await cluster.followers() : [];
  const loads = await SteadyLoads.start(cluster.client({ hosts: victim.address, followLeader: !isOnFollower }));
  const term = async (): Promise<number> => (await (await cluster.leader()).status())?.term ?? 0;
  const firstTerm = await term();
  const startMs = performance.now();
  const elapsedMs = (): number => Math.round(performance.now() - startMs);
  const noticed: { notReadyMs?: number; loggedMs?: number } = {};
  inject({ io, victim, nodes });
  for (; elapsedMs() < FAULT_MS; await sleep(POLL_MS)) {
    if ((await victim.readiness())?.status === 503) noticed.notReadyMs ??= elapsedMs();
    if (readFileSync(victim.logPath, 'utf8').includes('the disk hangs')) noticed.loggedMs ??= elapsedMs();
  }
  const gapsMs = loads.longestGapsMs(startMs);
  victim.resume();
  for (const node of nodes) io.release(node);
  await cluster.ready();
  await loads.progress();
  await loads.stop();
  return { ...noticed, gapsMs, elections: (await term()) - firstTerm, failures: loads.failures };
}
