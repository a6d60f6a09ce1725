/**
 * Usage: node test/faults/main.ts KIND [NODES] [ROUNDS], after `npm run setup`
 *
 * mixed      Run producers, conditional appends, consumer groups and tails on a secured cluster under kills, pauses,
 *            partitions, bit flips on all nodes, stale files and a low descriptor limit. Also fails if a client call
 *            hangs, or gets an error that no outage explains. Options: [--duration 2m]
 *            [--seed N] [--streams 200] [--faults KIND...] [--aged COMMANDS [--written-by CHECKOUT]]
 *            With --aged, the stream `default` starts as the benchmarks' aged store, whose events must not change.
 *            Its index files are also corrupted, and nodes are killed while they merge them.
 * progress   Run three nodes and their clients in memory, on virtual time, under hanging, slow and full disks, silent
 *            links, wrong clocks, stalled clients, kills and wipes. Every kind of load must continue while the fault
 *            lasts. Options: [--seed N] [--count 50] [--faults KIND...]
 * kill       Send SIGKILL to a node at a random time under load, then run `flotilla verify` on its data. Repeats ROUNDS
 *            times (default 200).
 * disk       Fill a small tmpfs under load and free it, ROUNDS times (default 10). Rounds alternate between no restart
 *            and three restarts on the full disk, and between filling to the threshold and to the last byte. NODES is
 *            1, 3 or 3-one (only one of three nodes has the small disk). Requires root.
 * sync       Make fdatasync and fsync fail on one node, starting at a random time, ROUNDS times (default 10). Requires
 *            Debian's fiu-utils.
 * slow-sync  Check which syncs an acknowledgement waits for. Then delay every seventh sync of a thread by 50 to 1,000
 *            ms for 30 s, ROUNDS times (default 10), under load and with a filtered tail on each node. Requires strace.
 * pause      Pause the leader and a follower alternately (SIGSTOP) for 2 s to 5 min under load, ROUNDS times (default
 *            40). Each must accept events within 10 s of resuming.
 * leader     Kill, pause or partition the leader in one direction, ROUNDS times each (default 3), and report the
 *            longest client outage. Covers `default` and a created stream on three of four nodes. A pattern after
 *            ROUNDS selects cases: `leader 3 1 'created.*hear'`
 * hang       Hang the disk of the leader or a follower, pause the leader, or slow all disks, ROUNDS times each (default
 *            3). Reports each load's longest wait, and the elections. A pattern selects cases. Requires a C compiler.
 * outside    Silence the name server for some webhooks and hang one node's backup mount, for ROUNDS seconds (default
 *            300). All other work must continue, and each node must exit and rejoin in time. Requires a C compiler.
 * streams    Create, write, read and delete 200 streams during ROUNDS kills of random nodes (default 50).
 * growth     Grow a cluster from 1 to 3, 5 and 7 nodes and back while writing to ROUNDS streams (default 100).
 * lost-node  Permanently lose one of five nodes while writing to ROUNDS streams (default 100). Its replicas must move
 *            to other nodes.
 * group      Kill consumers and leaders while eight consumers respond to ROUNDS events (default one million). Each
 *            event must have exactly one response.
 * member     Pause a consumer for ROUNDS seconds (default 300) under load. Another one must receive its events.
 *
 * Finally, checks that no acknowledged event is lost, no rejected event is stored, and all nodes return the same
 * events. Prints one JSON object per round.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { RecordedProducers } from '../support/clients/recorded-producers.ts';
import { Cluster } from '../support/processes/cluster.ts';
import type { ClusterNode } from '../support/processes/cluster-node.ts';
import { flotilla } from '../support/processes/command-process.ts';
import { until } from '../support/until.ts';
import { groupWork, pausedConsumer } from './group-work.ts';
import { growth } from './growth.ts';
import { hangingDisks } from './hanging-disks.ts';
import { leaderOutages } from './leader-outages.ts';
import { lostNode } from './lost-node.ts';
import { mixedRun } from './mixed/run.ts';
import { outsideHangs } from './outside-hangs.ts';
import { pauses } from './pauses.ts';
import { slowSync } from './slow-sync.ts';
import { streamLives } from './stream-lifecycle.ts';

/**
 * The size of the small disk, which must hold the writes of all rounds. With `3-one`, the other two nodes keep
 * accepting events while it is full.
 */
const TMPFS_BYTES = { '1': 160 * 2 ** 20, '3': 160 * 2 ** 20, '3-one': 2 ** 30 };
/** The space that each round leaves free on the small disk before its load starts. */
const ROUND_BYTES = 8 * 2 ** 20;
/** The file that fills the disk. It is unrelated to the node's `ballast` file. */
const FILLER = 'filler';
const WORKERS = 16;
const FIU = '/usr/lib/fiu';
/** The number of consecutive restarts of a node while its disk is full. */
const STARTS_WHILE_FULL = 3;

type Shape = keyof typeof TMPFS_BYTES;

const [kind = '', shapeName = '3', times, only = ''] = process.argv.slice(2);
if (kind === 'mixed') {
  await mixedRun(process.argv.slice(3), print);
  process.exit(0);
}
if (kind === 'progress') {
  const main = fileURLToPath(new URL('progress/main.ts', import.meta.url));
  const args = [...process.execArgv, main, ...process.argv.slice(3)];
  process.exit(spawnSync(process.execPath, args, { stdio: 'inherit' }).status ?? 1);
}
const KINDS: Readonly<Record<string, (cluster: Cluster, rounds: number) => Promise<void>>> = {
  kill,
  disk,
  sync,
  'slow-sync': (all, rounds) => slowSync(all, rounds, print),
  pause: async (all, rounds) => await settle(await pauses(all, rounds, print)),
  leader: (_, rounds) => leaderOutages(rounds, new RegExp(only), print),
  hang: (_, rounds) => hangingDisks(rounds, new RegExp(only), print),
  outside: (_, seconds) => outsideHangs(seconds, print),
  streams: (all, rounds) => streamLives(all, rounds, print),
  growth: (_, streams) => growth(streams, print),
  'lost-node': (_, streams) => lostNode(streams, print),
  group: (all, events) => groupWork(all, events, print),
  member: (all, seconds) => pausedConsumer(all, seconds, print),
};
const ROUNDS: Readonly<Record<string, number>> = {
  kill: 200,
  pause: 40,
  leader: 3,
  hang: 3,
  outside: 300,
  streams: 50,
  growth: 100,
  'lost-node': 100,
  group: 1_000_000,
  member: 300,
};
const run = KINDS[kind];
if (run === undefined || !isShape(shapeName)) {
  process.stderr.write(`usage: node test/faults/main.ts ${Object.keys(KINDS).join('|')} [1|3|3-one] [ROUNDS]\n`);
  process.stderr.write(
    '       node test/faults/main.ts progress [--seed N] [--count 50] [--faults KIND...]\n' +
      '       node test/faults/main.ts mixed [--duration 2m] [--seed N] [--streams 200] [--faults KIND...]' +
      ' [--aged COMMANDS]\n',
  );
  process.exit(2);
}
const shape: Shape = shapeName;
const nodes = shape.startsWith('1') ? 1 : 3;
/** Settings that speed up the rounds. The pause tests use the default settings instead, as users do. */
const QUICK = ['--segment-bytes', '1MiB', '--election-timeout', '400ms', '--heartbeat-interval', '50ms'];
const cluster = await Cluster.plan({ nodes, args: kind === 'pause' || kind === 'member' ? [] : QUICK });
const mounts: string[] = [];
try {
  await run(cluster, Number(times ?? ROUNDS[kind] ?? 10));
} catch (error) {
  process.stderr.write(`${cluster.logs()}\n`);
  throw error;
} finally {
  for (const node of cluster.nodes) await node.kill('SIGKILL');
  for (const path of mounts) execFileSync('umount', [path]);
  await cluster.close();
}
process.exit(0);

function isShape(text: string): text is Shape {
  return Object.hasOwn(TMPFS_BYTES, text);
}

function print(row: Record<string, unknown>): void {
  process.stdout.write(`${JSON.stringify(row)}\n`);
}

function folderOf(node: ClusterNode): string {
  return join(cluster.dataDir, `node-${node.actor}`);
}

function produce(extraBytes: number, pauseMs: () => number = () => 0): RecordedProducers {
  const client = cluster.client({ timeoutMs: 5_000 });
  const metadata = extraBytes === 0 ? {} : { metadata: { filler: 'x'.repeat(extraBytes) } };
  return new RecordedProducers(
    async (event) => {
      try {
        const receipt = await client.produce({ ...event, ...metadata });
        if (pauseMs() > 0) await sleep(pauseMs());
        return receipt;
      } catch (error) {
        // Back off briefly after a rejection.
        await sleep(20);
        throw error;
      }
    },
    { workers: WORKERS },
  );
}

/** Waits until all nodes are running and have caught up, and checks their dumps against the producers' receipts. */
async function settle(producers: RecordedProducers): Promise<void> {
  await producers.stop();
  for (const node of cluster.nodes) if (!node.running) node.start();
  await cluster.ready();
  const dump = await cluster.equalDumps();
  producers.verify(dump);
  const { acknowledged, refused, unknown } = producers;
  print({
    events: dump.length,
    acknowledged: acknowledged.size,
    refused: refused.size,
    unknown: unknown.size,
    lost: 0,
  });
}

function anyNode(): ClusterNode {
  return cluster.node(1 + Math.floor(Math.random() * cluster.nodes.length));
}

async function verifyFolder(node: ClusterNode): Promise<void> {
  const { code, stdout, stderr } = await flotilla(['verify', '-d', cluster.dataDir, '-A', String(node.actor)]);
  assert.equal(code, 0, `${stdout}${stderr}`);
}

async function kill(_: Cluster, rounds: number): Promise<void> {
  await cluster.start();
  // Produce at the full rate only around a kill. A longer log takes longer to verify, and would grow even more
  // meanwhile.
  let isBusy = true;
  const producers = produce(1000, () => (isBusy ? 30 : 500));
  for (let round = 1; round <= rounds; round++) {
    const node = anyNode();
    isBusy = true;
    await sleep(Math.random() * 1000);
    await node.kill('SIGKILL');
    isBusy = false;
    await verifyFolder(node);
    node.start();
    // Sometimes skip the wait, so that nodes are also killed during startup.
    if (Math.random() < 0.8) await cluster.ready();
    if (round % 20 === 0) print({ round, acknowledged: producers.acknowledged.size });
  }
  await cluster.ready();
  await producers.progress(100);
  await settle(producers);
}

async function disk(_: Cluster, rounds: number): Promise<void> {
  const small = shape === '3-one' ? [cluster.node(1)] : cluster.nodes;
  for (const node of small) {
    mkdirSync(folderOf(node), { recursive: true });
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${TMPFS_BYTES[shape]}`, 'tmpfs', folderOf(node)]);
    mounts.push(folderOf(node));
  }
  await cluster.start();
  const producers = produce(4000, () => (shape === '3-one' ? 20 : 0));
  await producers.progress(100);
  let ended = 0;
  const startWhatEnded = (): void => {
    for (const node of small.filter(({ running }) => !running)) {
      node.start();
      ended++;
    }
  };
  for (let round = 1; round <= rounds; round++) {
    const toTheLastByte = round % 4 >= 2;
    const restart = round % 2 === 0;
    for (const node of small) fill(node, ROUND_BYTES);
    await until(
      'the small disks are nearly full',
      async () => (await Promise.all(small.map(hasDiskPressure))).every(Boolean),
      {
        timeoutMs: 60_000,
      },
    );
    if (toTheLastByte) for (const node of small) fill(node, 0);
    const before = producers.acknowledged.size;
    await sleep(500);
    if (shape === '3-one') await producers.progress(50);
    if (restart) await restartWhileFull(small, round % 4 === 0 ? 'SIGTERM' : 'SIGKILL');
    let lastFailure = '';
    const readable = await until(
      'all events are readable',
      async () => {
        startWhatEnded();
        if (!(await Promise.all(cluster.nodes.map(isReady))).every(Boolean)) return false;
        return await Promise.all(small.map(async (node) => (await node.dump()).length)).catch((error: unknown) => {
          lastFailure = String(error);
          return false as const;
        });
      },
      { timeoutMs: 60_000, state: () => lastFailure },
    );
    const whileFull = producers.acknowledged.size - before;
    for (const node of small) rmSync(join(folderOf(node), FILLER));
    await until(
      'appends succeed again',
      async () => {
        startWhatEnded();
        return producers.acknowledged.size > before + whileFull + 50;
      },
      { timeoutMs: 60_000, state: () => cluster.logs() },
    );
    print({
      round,
      toTheLastByte,
      restart,
      whileFull,
      readable,
      ended,
      acknowledged: producers.acknowledged.size,
      refused: producers.refused.size,
    });
  }
  await settle(producers);
  for (const node of cluster.nodes) await node.kill('SIGTERM');
  for (const node of cluster.nodes) await verifyFolder(node);
}

async function restartWhileFull(nodes: readonly ClusterNode[], signal: NodeJS.Signals): Promise<void> {
  for (let start = 1; start <= STARTS_WHILE_FULL; start++) {
    for (const node of nodes) {
      await node.kill(signal);
      await verifyFolder(node);
      node.start();
    }
    if (Math.random() < 0.7)
      await until('the nodes are ready', async () => (await Promise.all(nodes.map(isReady))).every(Boolean));
  }
}

/** Fills the node's disk until only `freeBytes` are left. */
function fill(node: ClusterNode, freeBytes: number): void {
  const { bavail, bsize } = statfsSync(folderOf(node));
  const bytes = bavail * bsize - freeBytes;
  if (bytes <= 0) return;
  const file = join(folderOf(node), FILLER);
  try {
    writeFileSync(file, Buffer.alloc(bytes), { flag: 'a' });
  } catch (error) {
    // The node writes concurrently, so it may take the last bytes first.
    if (!(error instanceof Error && 'code' in error && error.code === 'ENOSPC')) throw error;
  }
}

async function isReady(node: ClusterNode): Promise<boolean> {
  return (await node.readiness())?.status === 200;
}

/**
 * Whether a node reports disk pressure. Also true if it has exited, because the disk may have filled before its next
 * poll.
 */
async function hasDiskPressure(node: ClusterNode): Promise<boolean> {
  if (!node.running) return true;
  return /^flotilla_disk_pressure\{state="ok"\} 0$/m.test((await node.http('/metrics'))?.text ?? '');
}

async function sync(_: Cluster, rounds: number): Promise<void> {
  const fifo = join(cluster.dataDir, '..', 'fiu');
  // `write` is excluded, because failing all such calls also breaks Node.js's wake-ups between threads, and it aborts.
  const names = ['posix/io/sync/fdatasync', 'posix/io/sync/fsync', 'posix/io/rw/pwrite'];
  for (const node of cluster.nodes) startWithFaultInjection(node, fifo);
  await cluster.ready();
  const producers = produce(4000);
  for (let round = 1; round <= rounds; round++) {
    const node = anyNode();
    const name = names[(round - 1) % names.length] ?? '';
    await sleep(Math.random() * 1000);
    execFileSync('fiu-ctrl', ['-f', fifo, '-c', `enable name=${name},failinfo=5`, String(node.pid)]);
    const exit = await node.end();
    assert.deepEqual(exit, { code: 1, signal: null }, `${name}\n${node.lastLogLines()}`);
    await verifyFolder(node);
    print({
      round,
      name,
      exit: exit.code,
      last: node
        .lastLogLines()
        .match(/"reason":"[^"]*"/g)
        ?.at(-1),
      acknowledged: producers.acknowledged.size,
    });
    startWithFaultInjection(node, fifo);
    await cluster.ready();
    await producers.progress(50);
  }
  await settle(producers);
}

/** Starts a node with libfiu preloaded, which makes system calls fail on demand. */
function startWithFaultInjection(node: ClusterNode, fifo: string): void {
  process.env['LD_PRELOAD'] = `${FIU}/fiu_run_preload.so ${FIU}/fiu_posix_preload.so`;
  process.env['FIU_CTRL_FIFO'] = fifo;
  try {
    node.start();
  } finally {
    delete process.env['LD_PRELOAD'];
    delete process.env['FIU_CTRL_FIFO'];
  }
}
