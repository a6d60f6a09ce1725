/**
 * Compares Flotilla with PostgreSQL as the store of a deployed service: four processes, each with its own client, get
 * requests at random times. Unlike the requests of one busy client, these rarely share a message or an fsync.
 *
 * The loads are:
 * - load: reads an aggregate of about 20 events
 * - command: loads one and appends to it conditionally
 * - recommended: a typed command with a tag and an idempotency key, over TLS
 * - job: enqueues a job; its latency ends when a handler starts
 * - application: commands, while five projections and five consumer groups handle every event
 *
 * It prints one JSON line per measurement, and a table after each part.
 */
import { SECOND_PORT_OFFSET, startCluster } from '../harness/cluster.js';
import { scratchKey } from '../harness/cluster-key.js';
import { median, print, quantile, rounded } from '../harness/figures.js';
import { times } from '../harness/load.js';
import {
  choice,
  choices,
  count,
  counts,
  defineBenchmark,
  type Settings,
  seconds,
  UsageError,
} from '../harness/options.js';
import { type Figures, postgresBin, printRatios, type Round, SIDES, type Side } from '../postgres/sides.js';
import { COUNTED, Counter } from './counter.js';
import { Deployment, LOADS, type Load, type Rate } from './deployment.js';
import { type Servers, startFlotilla, startPostgres } from './servers.js';

const OPTIONS = {
  parts: choices("the speed of the stores, and Flotilla's work per request", ['speed', 'counts']),
  loads: choices('what to measure', LOADS),
  only: choice('measure one store', SIDES),
  rounds: count('runs of the speed part on each store', 1),
  rates: counts('requests per second, before an unpaced measurement; counts use the lowest', [20, 100]),
  aggregates: count('aggregates of 20 events in the log', 10_000),
  seconds: seconds('the duration of a measurement; counts take twice as long', 5),
  warmUp: seconds('seconds of full load before the cold measurements and the counts', 8),
  warmAfter: seconds('total seconds of full load before the warm measurements', 45),
  pause: seconds("seconds for Flotilla's index to merge after the import", 15),
};
type ServiceSettings = Settings<typeof OPTIONS>;

interface Trial {
  readonly round: number;
  readonly store: Side;
  readonly load: Load;
}

interface Speed extends Readonly<Record<'perSecond' | 'p50Ms' | 'p99Ms' | 'serverCpuUs' | 'clientCpuUs', number>> {
  readonly handledP50Ms?: number;
  readonly handledP99Ms?: number;
}

export const benchmark = defineBenchmark('A service of four processes, on Flotilla and on PostgreSQL', OPTIONS, run);

async function run(given: ServiceSettings): Promise<void> {
  const settings = { ...given, loads: LOADS.filter((load) => given.loads.includes(load)) };
  const { parts, only } = settings;
  // The counter reads metrics without TLS.
  const counted = only === 'postgres' ? [] : settings.loads.filter((load) => load !== 'recommended');
  if (counted.length === 0 && !parts.includes('speed'))
    throw new UsageError('--parts: only Flotilla has counts, and not for the load "recommended"');
  if (parts.includes('speed')) await compareSpeed(settings);
  if (parts.includes('counts') && counted.length > 0) await countWork({ ...settings, loads: counted });
}

async function compareSpeed(settings: ServiceSettings): Promise<void> {
  const sides = SIDES.filter((side) => side === (settings.only ?? side));
  const bin = postgresBin(sides);
  const rounds = times(settings.rounds, (): Round => ({ flotilla: {}, postgres: {} }));
  for (const [at, round] of rounds.entries())
    for (const load of settings.loads)
      for (const store of sides)
        Object.assign(round[store], await measure({ round: at + 1, store, load }, bin, settings));
  printRatios(rounds);
}

/** Starts new servers and instances, because an earlier load would have warmed them up. */
async function measure(trial: Trial, bin: string, settings: ServiceSettings): Promise<Figures> {
  const { store: side, load } = trial;
  const { checkout, port, rates } = settings;
  const isTyped = load === 'recommended';
  const key = isTyped ? scratchKey() : undefined;
  await using servers =
    side === 'flotilla' ? await startFlotilla(settings, key) : startPostgres(bin, port + SECOND_PORT_OFFSET, key);
  const { hosts, credentials } = servers;
  await using service = await Deployment.start({ side, checkout, hosts, credentials }, { ...settings, isTyped });
  await service.prepare(load, settings.warmUp);
  const figures: Figures = {};
  for (const phase of ['cold', 'warm']) {
    if (phase === 'warm') await service.warmUpTo(load, settings.warmAfter);
    for (const rate of [...rates, 'unpaced'] as const) {
      const speed = await speedOf(servers, service, [load, rate, settings.seconds]);
      print({ ...trial, phase, rate, ...speed });
      Object.assign(figures, figuresOf(`${phase} ${load}`, rate, speed));
    }
  }
  return figures;
}

async function speedOf(servers: Servers, service: Deployment, work: Parameters<Deployment['drive']>): Promise<Speed> {
  const [serversUs, serviceUs] = [servers.cpuTimeUs(), service.cpuTimeUs()];
  const { requests, elapsedMs, latenciesMs, delaysMs } = await service.drive(...work);
  return {
    perSecond: (1000 * requests) / elapsedMs,
    serverCpuUs: (servers.cpuTimeUs() - serversUs) / requests,
    clientCpuUs: (service.cpuTimeUs() - serviceUs) / requests,
    p50Ms: median(latenciesMs),
    p99Ms: quantile(latenciesMs, 0.99),
    ...(delaysMs.length > 0 && { handledP50Ms: median(delaysMs), handledP99Ms: quantile(delaysMs, 0.99) }),
  };
}

/** Latencies are comparable only at the same rate, and CPU time per request only if little of it is idle work. */
function figuresOf(load: string, rate: Rate, speed: Speed): Figures {
  if (rate === 'unpaced')
    return {
      [`${load}: requests/s`]: speed.perSecond,
      [`${load}: servers' CPU µs`]: speed.serverCpuUs,
      [`${load}: clients' CPU µs`]: speed.clientCpuUs,
    };
  return {
    [`${load} at ${rate}/s: latency ms`]: speed.p50Ms,
    ...(speed.handledP50Ms !== undefined && { [`${load} at ${rate}/s: time to a handler ms`]: speed.handledP50Ms }),
  };
}

/** Uses a separate cluster, because counting slows every process. */
async function countWork(settings: ServiceSettings): Promise<void> {
  const { checkout, port, loads } = settings;
  const rate = Math.min(...settings.rates);
  using counter = new Counter();
  await using cluster = await startCluster({ checkout, port, env: counter.env });
  await using service = await Deployment.start(
    { side: 'flotilla', checkout, hosts: cluster.hosts },
    settings,
    counter.env,
  );
  const lines: string[] = [];
  for (const load of loads) {
    await service.prepare(load, settings.warmUp);
    const before = await counter.read(cluster, service.instances);
    const { requests } = await service.drive(load, rate, 2 * settings.seconds);
    const after = await counter.read(cluster, service.instances);
    const perRequest = Object.fromEntries(COUNTED.map((name) => [name, (after[name] - before[name]) / requests]));
    print({ counted: load, rate, requests, ...perRequest });
    lines.push(`| ${load} | ${Object.values(perRequest).map(rounded).join(' | ')} |`);
  }
  console.log(`\n| Per request at ${rate}/s | Messages | New gRPC calls | Log entries | Synced writes per node |`);
  console.log(['|---|---|---|---|---|', ...lines].join('\n'));
}
