/**
 * Compares Flotilla with its peers as the store of a deployed service: four processes, each with its own client, get
 * requests at random times. Unlike the requests of one busy client, these rarely share a message or an fsync.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { scratchKey } from '../harness/cluster-key.ts';
import { median, print, quantile } from '../harness/figures.ts';
import { takeTurns } from '../harness/load.ts';
import { defineBenchmark, UsageError } from '../harness/options.ts';
import type { Figures } from '../postgres/sides.ts';
import { printCounts } from './counts.ts';
import { Deployment, LEVELS, type Rate } from './deployment.ts';
import { printRatios, type Round } from './ratios.ts';
import { prepareFor, type Servers, startServers } from './servers.ts';
import { OPTIONS, type ServiceSettings } from './settings.ts';
import { isFlotilla, LOADS, type Load, STORE_NAMES, STORES, type StoreName } from './stores.ts';

const NOTES = `Loads:
  load         reads an aggregate of about 20 events
  command      loads one and appends to it conditionally
  recommended  a typed command with a tag and an idempotency key, over TLS
  job          enqueues a job; its latency ends when a handler starts
  application  commands, while every consumer handles every event; half are projections, half consumer groups

Stores, each with fsync on two of three replicas:
  flotilla     every load
  against      the same for the checkout in --against, if there is one
  postgres     a table whose consumers poll every 50 ms; every load except job
  graphile     the same table, with Graphile Worker for jobs and consumer groups; job and application
  bullmq       BullMQ on Redis 7.2 or later; job

Setup for the other stores (their npm packages are installed in bench/peers on first use):
  micromamba create -y -p /tmp/peers -c conda-forge postgresql=18 redis-server
  export POSTGRES_BIN=/tmp/peers/bin REDIS_BIN=/tmp/peers/bin

Steps of the speed part, for each load and number of consumers:
  1. Start new servers for each store, import the aggregates, and start four processes with a client each.
     With --history, Flotilla starts from a cached aged store, and PostgreSQL first imports the same commands.
  2. Cold: run each store at full load for --warm-up seconds, and measure it once.
  3. Warm: continue the full load up to --warm-after seconds, then let the stores take turns for --rounds rounds.
  A turn measures each of --rates with random arrivals, then each of --levels: light load has 8 requests
  in flight, and capacity 128. If a load writes, PostgreSQL runs each level once for each of --commit-delays.
  With --idle, the turn then pauses and measures the last level again.
  Each measurement ends when its jobs and events have been handled, and prints one JSON line.
  The final table has the medians, and Flotilla's ratio to each peer.

Counts:
  messages     messages, new gRPC calls, log entries and synced writes; every load except recommended
  bytes        bytes that the main threads allocate on the JavaScript heap
  calls        their calls of JavaScript functions, including those of Node.js and libraries, and their promises

Steps of the counts part, for each of --counts:
  1. Start a Flotilla cluster and four processes that count, and import the aggregates.
  2. Warm up each load, run it at the lowest rate, and print its work per request with the largest sources.`;

/** The stores warm up in turns, because a process that idles for half a minute may discard its optimized code. */
const WARM_UP_TURN_SECONDS = 5;

/** A load, and its number of consumers if it has any. */
interface Trial {
  readonly load: Load;
  readonly consumers?: number;
}

interface Contender {
  readonly store: StoreName;
  readonly servers: Servers;
  readonly service: Deployment;
}

interface Speed extends Readonly<Record<'perSecond' | 'p50Ms' | 'p99Ms' | 'serverCpuUs' | 'clientCpuUs', number>> {
  readonly handledP50Ms?: number;
  readonly handledP99Ms?: number;
}

export const benchmark = defineBenchmark(
  'A service of four processes, on Flotilla, PostgreSQL, Graphile Worker and BullMQ',
  OPTIONS,
  run,
  NOTES,
);

async function run(given: ServiceSettings): Promise<void> {
  const settings = { ...given, loads: LOADS.filter((load) => given.loads.includes(load)) };
  const { parts, only } = settings;
  const hasCounts = only.includes('flotilla');
  if (!hasCounts && !parts.includes('speed')) throw new UsageError('--parts: only Flotilla has counts');
  if (parts.includes('counts') && settings.rates.length === 0) throw new UsageError('--rates: the counts need a rate');
  if (parts.includes('speed')) await compareSpeed(settings);
  if (parts.includes('counts') && hasCounts) await printCounts(settings);
}

async function compareSpeed(settings: ServiceSettings): Promise<void> {
  const { loads, against } = settings;
  const only = settings.only.filter((store) => store !== 'against' || against !== undefined);
  const storesFor = (load: Load) => STORE_NAMES.filter((it) => only.includes(it) && STORES[it].loads.includes(load));
  const trials = loads
    .filter((load) => storesFor(load).length > 0)
    .flatMap((load): Trial[] =>
      load === 'application' ? settings.consumers.map((consumers) => ({ load, consumers })) : [{ load }],
    );
  if (trials.length === 0) throw new UsageError(`--only: none of these stores runs ${loads.join(' or ')}`);
  await prepareFor([...new Set(loads.flatMap(storesFor))], settings.port);
  const rounds: Round[] = [];
  for (const trial of trials) rounds.push(...(await compare(trial, storesFor(trial.load), settings)));
  printRatios(rounds);
}

/** Starts new servers and instances, because an earlier load would have warmed them up. */
async function compare(trial: Trial, stores: readonly StoreName[], settings: ServiceSettings): Promise<Round[]> {
  const { load, consumers = 0 } = trial;
  const isTyped = load === 'recommended';
  const key = isTyped ? scratchKey() : undefined;
  await using running = new AsyncDisposableStack();
  const started: (Omit<Contender, 'service'> & { readonly checkout: string })[] = [];
  for (const store of stores) {
    const checkout = (store === 'against' && settings.against) || settings.checkout;
    const servers = await startServers(store, { ...settings, checkout }, key);
    running.use(servers);
    started.push({ store, servers, checkout });
  }
  const contenders = await Promise.all(
    started.map(async ({ store, servers, checkout }): Promise<Contender> => {
      const address = { store, checkout, hosts: servers.hosts, credentials: servers.credentials };
      const service = await Deployment.start(address, { ...settings, isTyped });
      running.use(service);
      await service.prepare(load, consumers);
      return { store, servers, service };
    }),
  );
  const rounds: Round[] = [];
  const level = settings.levels.at(-1) ?? 'capacity';
  for (const phase of (['cold', 'warm'] as const).filter((each) => settings.phases.includes(each))) {
    const warmAfter = (store: StoreName) => (isFlotilla(store) ? settings.warmAfter : settings.peersWarmAfter);
    const totalOf = ({ store }: Contender): number => (phase === 'cold' ? settings.warmUp : warmAfter(store));
    for (let left = Math.max(...contenders.map(totalOf)); left > 0; left -= WARM_UP_TURN_SECONDS)
      for (const each of contenders.toReversed())
        await each.service.warmUpTo(load, level, totalOf(each) - Math.max(0, left - WARM_UP_TURN_SECONDS));
    const results = await takeTurns(contenders, phase === 'cold' ? 1 : settings.rounds, async (contender, at) => [
      contender.store,
      await takeTurn(contender, { ...trial, phase, round: at + 1 }, settings),
    ]);
    rounds.push(...results.map((entries): Round => Object.fromEntries(entries)));
  }
  return rounds;
}

async function takeTurn(
  { store, servers, service }: Contender,
  turn: Trial & { readonly phase: string; readonly round: number },
  settings: ServiceSettings,
): Promise<Figures> {
  const { phase, load, consumers } = turn;
  const name = consumers === undefined ? `${phase} ${load}` : `${phase} ${load} with ${consumers} consumers`;
  const figures: Figures = {};
  for (const rate of [...settings.rates, ...settings.levels]) {
    const isTuned = servers.setCommitDelay !== undefined && typeof rate === 'string' && load !== 'load';
    const speeds: Speed[] = [];
    for (const commitDelayUs of isTuned ? settings.commitDelays.map(Number) : [undefined]) {
      servers.setCommitDelay?.(commitDelayUs ?? 0);
      const speed = await speedOf(servers, service, [load, rate, settings.seconds]);
      print({ store, ...turn, rate, commitDelayUs, ...speed });
      speeds.push(speed);
    }
    const fastest = speeds.reduce((best, speed) => (speed.perSecond > best.perSecond ? speed : best));
    Object.assign(figures, figuresOf(name, rate, fastest));
    if (settings.idle === 0 || rate !== settings.levels.at(-1)) continue;
    await sleep(1000 * settings.idle);
    const after = await speedOf(servers, service, [load, rate, settings.seconds]);
    print({ store, ...turn, rate, idleSeconds: settings.idle, ...after });
    figures[`${name}: share of the rate that remains after idling`] =
      after.perSecond / Number(speeds.at(-1)?.perSecond);
  }
  return figures;
}

async function speedOf(servers: Servers, service: Deployment, work: Parameters<Deployment['drive']>): Promise<Speed> {
  const serversUs = servers.cpuTimeUs();
  const serviceUs = service.cpuTimeUs();
  const { requests, elapsedMs, latenciesMs, delaysMs } = await service.drive(...work);
  // A job's latency ends when its handler starts.
  const handledMs = work[0] === 'job' ? latenciesMs : delaysMs;
  return {
    perSecond: (1000 * requests) / elapsedMs,
    serverCpuUs: (servers.cpuTimeUs() - serversUs) / requests,
    clientCpuUs: (service.cpuTimeUs() - serviceUs) / requests,
    p50Ms: median(latenciesMs),
    p99Ms: quantile(latenciesMs, 0.99),
    ...(handledMs.length > 0 && { handledP50Ms: median(handledMs), handledP99Ms: quantile(handledMs, 0.99) }),
  };
}

/** Latencies are comparable only at the same rate, and CPU time per request only if little of it is idle work. */
function figuresOf(load: string, rate: Rate, speed: Speed): Figures {
  const name = `${load} at ${typeof rate === 'string' ? LEVELS[rate].title : `${rate}/s`}`;
  const handled = speed.handledP50Ms !== undefined && { [`${name}: time to a handler ms`]: speed.handledP50Ms };
  if (typeof rate === 'number') return { [`${name}: latency ms`]: speed.p50Ms, ...handled };
  return {
    [`${name}: requests/s`]: speed.perSecond,
    [`${name}: 99th percentile ms`]: speed.p99Ms,
    ...handled,
    ...(speed.handledP99Ms !== undefined && { [`${name}: 99th percentile to a handler ms`]: speed.handledP99Ms }),
    [`${name}: servers' CPU µs`]: speed.serverCpuUs,
    [`${name}: clients' CPU µs`]: speed.clientCpuUs,
  };
}
