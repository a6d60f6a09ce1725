import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { cpSync, mkdtempSync, readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command, Option } from 'commander';
import { DURATION_UNITS, parseQuantity, seededRandom } from '../../../src/base/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { startOnAgedStore } from './aged-history.ts';
import { type FaultContext, pick } from './fault-context.ts';
import { FAULTS, OPEN_FILES } from './faults.ts';
import { INDEX_FAULTS } from './index-faults.ts';
import { NetworkProcess } from './network-process.ts';
import { atLeast, invalid } from './option-values.ts';
import { BUSY_STREAMS, Workload } from './workload.ts';

interface MixedOptions {
  readonly duration: number;
  readonly seed: number;
  readonly streams: number;
  readonly faults: readonly string[];
  readonly aged?: number;
  readonly writtenBy?: string;
}

/** The faults that can miss their target. The report counts the results that have these fields. */
const HITS = { stale: 'staleFiles', corrupted: 'corruptIndexes', interrupted: 'interruptedMerges' };

type Print = (row: Record<string, unknown>) => void;

/** Runs all features under all faults on three secured nodes. The seed determines the faults, but not their timing. */
export async function mixedRun(args: readonly string[], print: Print): Promise<void> {
  const options = optionsOf(args);
  print({ seed: options.seed, seconds: options.duration / 1000, streams: options.streams, aged: options.aged });
  const network = new NetworkProcess();
  const cluster = await Cluster.plan({
    isSecure: true,
    startProxies: (ports) => network.start(ports),
    args: ['--segment-bytes', '1MiB'],
  });
  const namesIn = (folder: string): string[] =>
    cluster.nodes.flatMap(({ actor }) => readdirSync(join(cluster.dataDir, `node-${actor}`, folder)));
  try {
    for (const node of cluster.nodes) node.openFiles = OPEN_FILES;
    const { aged: commands, writtenBy } = options;
    const history = commands === undefined ? undefined : await startOnAgedStore(cluster, { commands, writtenBy });
    await cluster.start();
    const workload = await Workload.start(cluster, options.streams, history);
    const injected = await injectFaults({ cluster, network, workload, history }, options, print);
    await workload.finish();
    // After a restart, the checks read the disks instead of the caches.
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    await cluster.start();
    const events = await workload.verify();
    await history?.verify(cluster.nodes);
    await cluster.ready(cluster.nodes);
    const quarantines = namesIn('').filter((name) => name.startsWith('damaged-')).length;
    print({ result: 'nothing lost or duplicated', ...injected, quarantines, events, ...workload.counts });
  } catch (error) {
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    const kept = mkdtempSync(join(tmpdir(), 'flotilla-faults-'));
    cpSync(dirname(cluster.dataDir), kept, { recursive: true, filter: (path) => !path.endsWith('ballast') });
    print({ result: 'failed', seed: options.seed, logsAndData: kept });
    throw error;
  } finally {
    network.close();
    await cluster.close();
  }
}

/** Uses every kind of fault once, in random order, before repeating any. */
async function injectFaults(
  scene: Pick<FaultContext, 'cluster' | 'network' | 'workload' | 'history'>,
  { seed, duration, streams, faults }: MixedOptions,
  print: Print,
): Promise<Record<string, number>> {
  const { cluster, workload } = scene;
  const random = seededRandom(seed);
  const startMs = performance.now();
  let left: string[] = [];
  let round = 0;
  const results: object[] = [];
  while (performance.now() - startMs < duration) {
    await sleep(1000 + random() * 3000);
    // Also fails if a node has exited.
    await cluster.ready(cluster.nodes);
    if (left.length === 0) left = [...faults];
    const fault = pick(random, left);
    left = left.filter((each) => each !== fault);
    const inject = FAULTS[fault] ?? INDEX_FAULTS[fault] ?? assert.fail();
    const details = await inject({ ...scene, victim: pick(random, cluster.nodes), random, streams });
    results.push(details);
    print({
      round: ++round,
      second: Math.round((performance.now() - startMs) / 1000),
      fault,
      ...details,
      ...workload.counts,
    });
    await cluster.ready(cluster.nodes);
    await workload.requireProgress();
  }
  const hits = Object.entries(HITS).map(([field, name]) => [name, results.filter((each) => field in each).length]);
  return { faults: round, ...Object.fromEntries(hits) };
}

function optionsOf(args: readonly string[]): MixedOptions {
  const duration = (text: string): number => parseQuantity(text, DURATION_UNITS) ?? invalid('a duration such as 20m');
  const kinds = Object.keys({ ...FAULTS, ...INDEX_FAULTS });
  const options = new Command('node test/faults/main.ts mixed')
    .option('--duration <time>', 'how long to inject faults', duration, 120_000)
    .option('--seed <number>', 'random seed for fault selection', atLeast(0), randomInt(2 ** 31))
    .option('--streams <count>', 'number of streams', atLeast(BUSY_STREAMS), 200)
    .option('--aged <commands>', 'start from an aged store with this number of commands', atLeast(100))
    .option('--written-by <checkout>', 'the built checkout that creates the aged store', (path) => resolve(path))
    .addOption(new Option('--faults <kind...>', 'kinds of fault to inject (default: all)').choices(kinds))
    .parse(args, { from: 'user' })
    .opts<Omit<MixedOptions, 'faults'> & Partial<MixedOptions>>();
  // Only an aged store has enough index files.
  return { faults: options.aged === undefined ? Object.keys(FAULTS) : kinds, ...options };
}
