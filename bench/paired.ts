/**
 * Runs a cluster of each checkout, and alternates short time slices of the same load. The idle cluster is paused
 * with SIGSTOP, so that each pays for its own background work. Two clusters of the same code can differ by a sixth or
 * more for their whole lifetime, so each load is measured on several pairs of new clusters.
 *
 * Prints one JSON line per load, with the quartiles over the pairs of two ratios (this checkout / the other): the rate,
 * and the nodes' CPU time per operation, for which a value above 1 is worse.
 */
import type { FlotillaClient } from '../src/client/index.ts';
import { BACKLOG_BATCH_EVENTS } from './harness/backlog.ts';
import { type Cluster, SECOND_PORT_OFFSET, startCluster } from './harness/cluster.ts';
import { median, print, quartiles, rounded, sum } from './harness/figures.ts';
import { afterCalls, alternate, type Pair, repeat } from './harness/load.ts';
import { checkout, choices, count, defineBenchmark, type Settings, seconds, UsageError } from './harness/options.ts';
import { plainEvents } from './harness/payloads.ts';
import { LOADS, type Slice } from './paired-loads.ts';

const OPTIONS = {
  against: checkout('the other checkout (required)'),
  loads: choices(
    'what to measure',
    LOADS.map(({ name }) => name),
  ),
  pairs: count('pairs of new clusters', 8),
  rounds: count('slices of each load on each cluster', 8),
  seconds: seconds('the duration of a slice of appends, loads or commands', 1),
  events: count('events stored for each of loads, commands and groups', 100_000, BACKLOG_BATCH_EVENTS),
  readEvents: count('events in a slice of consume', 480_000),
  warmUpEntries: count('log entries before the first measurement', 6000),
};
type PairedSettings = Settings<typeof OPTIONS>;

const WARM_UP_SLICE_ENTRIES = 500;
/** A pause must not cause an election. */
const SERVER_ARGUMENTS = ['--election-timeout', '10s'];

interface Side {
  readonly cluster: Cluster;
  readonly client: FlotillaClient;
  /** Pauses the other cluster and resumes this one. */
  readonly runAlone: () => void;
}

interface Sample {
  readonly operations: number;
  readonly elapsedMs: number;
  readonly cpuTimeUs: number;
}

type Figures = Readonly<Record<'rate' | 'costUs', number>>;
type Result = { readonly load: string } & Readonly<Record<'ours' | 'theirs', Figures>>;

export const benchmark = defineBenchmark('This checkout against another', OPTIONS, run);

async function run(settings: PairedSettings): Promise<void> {
  const { against, pairs, port } = settings;
  if (against === undefined) throw new UsageError('--against: name the built checkout to compare with');
  const ours = { checkout: settings.checkout, port, serverArguments: SERVER_ARGUMENTS };
  const theirs = { checkout: against, port: port + SECOND_PORT_OFFSET, serverArguments: SERVER_ARGUMENTS };
  const results: Result[] = [];
  for (let pair = 1; pair <= pairs; pair++) {
    const isSwapped = pair % 2 === 0;
    await using first = await startCluster(isSwapped ? theirs : ours);
    await using second = await startCluster(isSwapped ? ours : theirs);
    const measured = await measurePair(isSwapped ? [second, first] : [first, second], settings);
    results.push(...measured);
    const ratios = measured.map((each) => `${each.load} ${rounded(each.ours.rate / each.theirs.rate)}`);
    console.error(`pair ${pair} of ${pairs}: ${ratios.join(', ')}`);
  }
  for (const load of new Set(results.map((each) => each.load))) {
    const own = results.filter((each) => each.load === load);
    const ratios = (figure: keyof Figures) => quartiles(own.map((each) => each.ours[figure] / each.theirs[figure]));
    const rates = [median(own.map((each) => each.ours.rate)), median(own.map((each) => each.theirs.rate))];
    print({ load, rates, rateRatio: ratios('rate'), costRatio: ratios('costUs') });
  }
}

async function measurePair([one, other]: Pair<Cluster>, settings: PairedSettings): Promise<Result[]> {
  const sides = [sideOf(one, other), sideOf(other, one)] as const;
  const results: Result[] = [];
  try {
    await warmUp(sides, settings.warmUpEntries);
    for (const { name, warmUpRounds, prepare } of LOADS.filter((load) => settings.loads.includes(load.name))) {
      const prepared = async (side: Side) => {
        side.runAlone();
        return { side, slice: await prepare(side.client, settings) };
      };
      const pair = [await prepared(sides[0]), await prepared(sides[1])] as const;
      const samples = (await alternate(pair, warmUpRounds + settings.rounds, sample)).slice(warmUpRounds);
      const figuresAt = (at: 0 | 1) => figuresOf(samples.map((each) => each[at]));
      results.push({ load: name, ours: figuresAt(0), theirs: figuresAt(1) });
    }
    return results;
  } finally {
    for (const node of [...one.nodes, ...other.nodes]) node.signal('SIGCONT');
  }
}

function sideOf(cluster: Cluster, other: Cluster): Side {
  const runAlone = (): void => {
    for (const node of other.nodes) node.signal('SIGSTOP');
    for (const node of cluster.nodes) node.signal('SIGCONT');
  };
  return { cluster, client: cluster.connect(), runAlone };
}

async function warmUp(sides: Pair<Side>, entries: number): Promise<void> {
  const event = plainEvents();
  for (let left = entries; left > 0; left -= WARM_UP_SLICE_ENTRIES) {
    for (const { client, runAlone } of sides) {
      runAlone();
      await repeat(() => client.produce(event()), 1, afterCalls(Math.min(left, WARM_UP_SLICE_ENTRIES)));
    }
  }
}

async function sample({ side, slice }: { side: Side; slice: Slice }): Promise<Sample> {
  side.runAlone();
  const startUs = side.cluster.cpuTimeUs();
  const startMs = performance.now();
  const operations = await slice();
  return { operations, elapsedMs: performance.now() - startMs, cpuTimeUs: side.cluster.cpuTimeUs() - startUs };
}

function figuresOf(samples: readonly Sample[]): Figures {
  const total = (field: keyof Sample): number => sum(samples.map((each) => each[field]));
  return { rate: (1000 * total('operations')) / total('elapsedMs'), costUs: total('cpuTimeUs') / total('operations') };
}
