/**
 * Usage: node test/hostile/main.ts [--minutes 2] [--seed N] [--only PATTERN] [--untimed], after `npm run setup`
 *
 * A separate process sends random hostile input to three local nodes while a producer appends 50 events per second. The
 * input includes valid and malformed messages for every client and peer method, decompression bombs, HTTP/2 and
 * WebSocket floods and fragments, stalled readers, and thousands of streams and sockets. `--only` selects attacks by
 * regular expression; see hostile/attacker.ts. The same seed gives the same attacks in the same order.
 *
 * No node may exit or use more than 600 MB, and no acknowledgement may take more than three seconds. One minute after
 * the last attack, each node's memory must be within 30 MB of its baseline, and all acknowledged events must be
 * present. Prints JSON lines, ending with a summary, and exits with code 1 if a check fails. `--untimed` skips the
 * three-second limit and the final minute, which depend on the speed of the machine.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { existsSync } from 'node:fs';
import { arch } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import type { FlotillaClient } from '../../src/client/index.ts';
import { RecordedProducers } from '../support/clients/recorded-producers.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { readThrough } from '../support/processes/cluster-node.ts';

const MB = 1_000_000;
const RESIDENT_BYTES_MAX = 600 * MB;
const RESIDENT_BYTES_KEPT = 30 * MB;
const GAP_MS_MAX = 3000;
const REST_MS = 60_000;
const LOOK_MS = 250;
const TOLD_EVERY_MS = 10_000;
/** Each worker sends one event per period, for a total of 50 per second. */
const WORKERS = 10;
const PERIOD_MS = 200;
/** The log size before the attacks start, so that readers have data and the nodes' caches are full. */
const LOG_BYTES = 100 * MB;

/** Uses jemalloc if installed, and otherwise tunes glibc; see docs/operations/deployment.md#memory. */
const JEMALLOC = `/usr/lib/${arch() === 'arm64' ? 'aarch64' : 'x86_64'}-linux-gnu/libjemalloc.so.2`;
const HAS_JEMALLOC = existsSync(JEMALLOC);
const ALLOCATOR = HAS_JEMALLOC
  ? { LD_PRELOAD: JEMALLOC, MALLOC_CONF: 'background_thread:true,narenas:2,dirty_decay_ms:1000,muzzy_decay_ms:0' }
  : { MALLOC_ARENA_MAX: '2', MALLOC_MMAP_THRESHOLD_: '65536', MALLOC_TRIM_THRESHOLD_: '131072' };

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '2' },
    seed: { type: 'string', default: String(Math.floor(Date.now() / 1000) % 1_000_000) },
    untimed: { type: 'boolean', default: false },
    only: { type: 'string', default: '' },
  },
});
const minutes = Number(values.minutes);
const beganMs = performance.now();

/** Monitors the nodes and the producer. Throws if a node exits or receipts stop arriving. */
class Watch {
  readonly peaks: number[] = [];
  longestGapMs = 0;
  private lastReceiptMs = performance.now();
  private readonly cluster: Cluster;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  onReceipt(): void {
    this.longestGapMs = Math.max(this.longestGapMs, performance.now() - this.lastReceiptMs);
    this.lastReceiptMs = performance.now();
  }

  async during(ms: number, tell: () => void = () => undefined): Promise<void> {
    let loggedMs = performance.now();
    for (const endMs = performance.now() + ms; performance.now() < endMs; await sleep(LOOK_MS)) {
      this.look();
      if (performance.now() - loggedMs < TOLD_EVERY_MS) continue;
      tell();
      loggedMs = performance.now();
    }
  }

  private look(): void {
    const gapMs = performance.now() - this.lastReceiptMs;
    assert.ok(gapMs < REST_MS, `no event was acknowledged for ${Math.round(gapMs)} ms`);
    for (const [place, node] of this.cluster.nodes.entries()) {
      assert.ok(node.running, `node ${node.actor} exited: ${JSON.stringify(node.exit)}`);
      this.peaks[place] = Math.max(this.peaks[place] ?? 0, node.residentBytes());
    }
  }
}

function print(row: Record<string, unknown>): void {
  process.stdout.write(`${JSON.stringify({ seconds: Math.round((performance.now() - beganMs) / 1000), ...row })}\n`);
}

const inMegabytes = (bytes: readonly number[]): number[] => bytes.map((each) => Math.round(each / MB));

async function fillLog(client: FlotillaClient): Promise<void> {
  const events = Array.from({ length: 100 }, (_, at) => ({
    namespace: `/filler/${at % 10}`,
    data: 'x'.repeat(MB / 100),
  }));
  for (let bytes = 0; bytes < LOG_BYTES; bytes += MB) await client.append(events);
}

/** Starts the attacker process, and counts its attacks in `made`. */
function attack(cluster: Cluster, made: Map<string, number>, inFlight: Map<number, string>): ChildProcess {
  const attacker = fork(fileURLToPath(new URL('attacker.ts', import.meta.url)), [
    values.seed,
    values.only,
    ...cluster.nodes.map(({ port }) => String(port)),
  ]);
  attacker.on('message', ({ lane, name, place }: { lane: number; name: string; place: number }) => {
    made.set(name, (made.get(name) ?? 0) + 1);
    inFlight.set(lane, `${name} on node ${place + 1}`);
  });
  return attacker;
}

async function run(cluster: Cluster): Promise<void> {
  await cluster.start();
  const client = cluster.client();
  await fillLog(client);
  const watch = new Watch(cluster);
  const producers = new RecordedProducers(
    async (event) => {
      const sentMs = performance.now();
      const receipt = await client.produce(event);
      watch.onReceipt();
      await sleep(Math.max(0, sentMs + PERIOD_MS - performance.now()));
      return receipt;
    },
    { workers: WORKERS, name: 'acknowledged' },
  );
  const resident = (): number[] => cluster.nodes.map((node) => (node.running ? node.residentBytes() : 0));
  await watch.during(TOLD_EVERY_MS);
  const baseline = resident();
  print({ seed: Number(values.seed), minutes, jemalloc: HAS_JEMALLOC, baselineMB: inMegabytes(baseline) });

  const made = new Map<string, number>();
  const inFlight = new Map<number, string>();
  const attacker = attack(cluster, made, inFlight);
  const state = (): Record<string, unknown> => ({
    acknowledged: producers.acknowledged.size,
    longestGapMs: Math.round(watch.longestGapMs),
    residentMB: inMegabytes(resident()),
    peakMB: inMegabytes(watch.peaks),
    longestTurnMs: cluster.nodes.map((node) => node.takeLongestTurnMs()),
  });
  try {
    await watch.during(minutes * 60_000, () => {
      assert.equal(attacker.exitCode, null, 'the attacker process exited early');
      print({ ...state(), inFlight: [...inFlight.values()] });
    });
  } catch (error) {
    print({ breach: String(error), ...state(), inFlight: [...inFlight.values()] });
    throw error;
  } finally {
    attacker.kill();
  }
  const kept = (): number[] => resident().map((bytes, place) => bytes - (baseline[place] ?? 0));
  if (!values.untimed) await watch.during(REST_MS, () => print({ keptMB: inMegabytes(kept()) }));
  const after = kept();
  await producers.stop();
  const events = await readThrough(cluster.node(1).connect(), { glob: '/acknowledged' });
  producers.verifyOwn(events);
  print({ ...state(), attacks: Object.fromEntries(made), keptMB: inMegabytes(after), lost: 0 });
  assert.ok(Math.max(...watch.peaks) < RESIDENT_BYTES_MAX, `peak memory is too high: ${inMegabytes(watch.peaks)} MB`);
  if (values.untimed) return;
  assert.ok(watch.longestGapMs < GAP_MS_MAX, `no event was acknowledged for ${Math.round(watch.longestGapMs)} ms`);
  const hint = HAS_JEMALLOC ? '' : '; glibc retains freed memory, so install libjemalloc2 to rule out a leak';
  for (const [place, bytes] of after.entries())
    assert.ok(bytes < RESIDENT_BYTES_KEPT, `node ${place + 1} retained ${Math.round(bytes / MB)} MB${hint}`);
}

const cluster = await Cluster.plan();
for (const node of cluster.nodes) node.environment = ALLOCATOR;
let exitCode = 0;
try {
  await run(cluster);
} catch (error) {
  process.stderr.write(`${cluster.logs()}\n${String(error)}\n`);
  exitCode = 1;
} finally {
  await cluster.close();
}
process.exit(exitCode);
