/**
 * Measures the same work on aged stores of several sizes. Prints one JSON line for each cost and size. From the second
 * size on, `growth` holds the ratios to the first.
 */
import { once } from 'node:events';
import { defaultSegmentBytes, messageOf, present } from '../../src/base/index.ts';
import { requireFree, startCluster } from '../harness/cluster.ts';
import { print } from '../harness/figures.ts';
import type { NodeProcess } from '../harness/node-process.ts';
import { checkout, choices, count, counts, defineBenchmark, path, type Settings, seconds } from '../harness/options.ts';
import { BUCKET_STEPS } from './bucket-steps.ts';
import { Shop } from './shop.ts';
import { type Figures, flushFiles, indexed, MIB, STEPS, type Trial } from './steps.ts';
import { cachedAgedStore } from './store.ts';

type Step = keyof typeof STEPS;
type BucketStep = keyof typeof BUCKET_STEPS;
type Report = (cost: string, figures: Figures) => void;

const DEFAULT_STEPS = Object.keys(STEPS) as (Step | BucketStep)[];

const OPTIONS = {
  commands: counts('commands in each store', [200_000, 2_000_000]),
  steps: choices('what to measure', [...DEFAULT_STEPS, ...(Object.keys(BUCKET_STEPS) as BucketStep[])], DEFAULT_STEPS),
  limit: seconds('the time limit of one step on one store, in seconds', 600),
  seconds: seconds('the duration of idling, and of the commands after a restore', 30),
  segmentBytes: count('the size of a segment', defaultSegmentBytes()),
  writtenBy: checkout('the checkout that creates the stores, if not the measured one'),
  cache: path('the directory of generated stores, if not flotilla-aged in the temporary directory'),
};
const COMPARED = ['wallMs', 'cpuMs', 'readMiB', 'writtenMiB'];

interface Store {
  readonly commands: number;
  readonly dataDir: string;
}

const NOTES = `The store is that of a shop with one command every nine seconds. An order has three events, a
customer has two orders, and ten orders are refunded. It also has consumers' progress, parked and scheduled
events, snapshots, added tags and purged erasures. Stores are cached by size and cluster version, so delete
them after you change how a node writes its files.

Each step starts a single node on a new copy of the store:
  disk          the size of the log, checkpoints and index; with POSTGRES_BIN, also in PostgreSQL
  restart       a start after SIGKILL, until a keyed command succeeds
  commands      keyed commands
  reads, pages  reads by tag, type and glob; pages of events and namespaces
  new-client    a typed client's first command by tag
  scan          CPU time per log record; timesLevel compares it with a bare LevelDB
  projections   a build from the refunds, and one from all orders
  erase         erasing and purging one customer, and then another
  idle          one round of the scrub, and then --seconds without requests
  restore       a backup and a restore; firstSuccessMs counts from the start of the restore
  reindex       an index build; busy-reindex adds 20 commands per second

Two further steps need rclone. They keep a bucket beside the cached store, so they can run separately:
  bucket-backup   a first backup; then it stores the counts and checksums of the events
  bucket-restore  a restore, which must have the same; copyMs is a plain copy of the bucket's files

The figures include the scrub that follows every start, but not reads of memory-mapped files. "growth" has
the ratios to the first size. If a step fails, the benchmark continues and exits with code 1.

Examples:
  npm run bench -- aged --commands 5000,50000 --steps restart,reads --limit 60
  npm run bench -- aged --written-by ../before --steps erase
  npm run bench -- aged --commands 10000000 --steps bucket-backup,bucket-restore --limit 3600`;

export const benchmark = defineBenchmark('Costs that grow with the history of a store', OPTIONS, run, NOTES);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const { segmentBytes, writtenBy = settings.checkout, cache } = settings;
  await requireFree(settings.port);
  const stores: Store[] = [];
  for (const commands of settings.commands) {
    const beginMs = performance.now();
    const dataDir = await cachedAgedStore({ commands, segmentBytes, writtenBy }, cache);
    print({ commands, dataDir, preparedMs: performance.now() - beginMs });
    stores.push({ commands, dataDir });
  }
  const ofFirst = new Map<string, Figures>();
  for (const step of settings.steps)
    for (const store of stores) {
      const report: Report = (cost, figures) => {
        const first = ofFirst.get(cost);
        if (store === stores[0]) ofFirst.set(cost, figures);
        const ratios = first && COMPARED.map((name) => [name, Number(figures[name]) / Number(first[name])]);
        print({ step, cost, commands: store.commands, ...figures, growth: ratios && Object.fromEntries(ratios) });
      };
      await (isBucketStep(step)
        ? runBucketStep(step, store, settings, report)
        : runStep(step, store, settings, report));
    }
}

const isBucketStep = (step: string): step is BucketStep => step in BUCKET_STEPS;

async function runBucketStep(
  step: BucketStep,
  store: Store,
  settings: Settings<typeof OPTIONS>,
  report: Report,
): Promise<void> {
  const signal = AbortSignal.timeout(Math.ceil(1000 * settings.limit));
  try {
    await BUCKET_STEPS[step]({ ...settings, ...store, signal, report });
  } catch (error) {
    const problem = signal.aborted ? `not finished after ${settings.limit} s` : messageOf(error);
    print({ step, commands: store.commands, error: problem });
    process.exitCode = 1;
  }
}

/** A step that fails or times out is reported, and does not prevent the next one. */
async function runStep(
  step: Step,
  { commands, dataDir }: Store,
  settings: Settings<typeof OPTIONS>,
  report: Report,
): Promise<void> {
  const serverArguments = ['--segment-bytes', String(settings.segmentBytes)];
  await using cluster = await startCluster({ ...settings, nodes: 1, copyOf: dataDir, serverArguments });
  const node = present(cluster.nodes[0], 'the cluster has a node');
  flushFiles(cluster.directory);
  const ended = new AbortController();
  const { signal } = ended;
  const timer = setTimeout(
    () => ended.abort(new Error(`not finished after ${settings.limit} s`)),
    1000 * settings.limit,
  );
  let cost = 'preparation';
  const measure: Trial['measure'] = async (name, work) => {
    cost = name;
    const before = usageOf(node);
    const figures = await work();
    signal.throwIfAborted();
    const used = Object.entries(usageOf(node)).map(([key, value]) => [key, value - (before[key] ?? 0)]);
    report(name, { ...figures, ...Object.fromEntries(used), peakMiB: node.peakMiB() });
  };
  const trial = { ...settings, shop: new Shop(commands), cluster, node, client: cluster.connect(), signal, measure };
  try {
    await Promise.race([once(signal, 'abort'), indexed(trial).then(() => STEPS[step](trial))]);
    signal.throwIfAborted();
  } catch (error) {
    print({
      step,
      cost,
      commands,
      error: messageOf(signal.reason ?? error),
      peakMiB: node.isRunning ? node.peakMiB() : undefined,
    });
    process.exitCode = 1;
  } finally {
    clearTimeout(timer);
    ended.abort();
  }
}

function usageOf(node: NodeProcess): Figures {
  const wallMs = performance.now();
  if (!node.isRunning) return { wallMs };
  return {
    wallMs,
    cpuMs: node.cpuTimeUs() / 1000,
    readMiB: node.readBytes() / MIB,
    writtenMiB: node.writtenBytes() / MIB,
  };
}
