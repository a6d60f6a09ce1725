/** Measures how many runs per second each system completes, with three replicas. */
import { cpuTimeUs } from '../harness/cpu-time.ts';
import { median, print, quantile, sum } from '../harness/figures.ts';
import { INSTANCES, Instance } from '../harness/instance.ts';
import { takeTurns } from '../harness/load.ts';
import { installPeers } from '../peers/packages.ts';
import { COMMIT_DELAYS_US } from '../postgres/postgres-cluster.ts';
import type { Figures } from '../postgres/sides.ts';
import { printRatios } from '../service/ratios.ts';
import { prepareFor, type Servers, startServers } from '../service/servers.ts';
import { STORES } from '../service/stores.ts';
import type { Steps } from './instance-main.ts';
import { SPEED_PARTS, type TaskSettings } from './settings.ts';
import type { Runner, RunnerOptions } from './work.ts';

type Part = (typeof SPEED_PARTS)[number];
type System = TaskSettings['only'][number];
type Speed = Readonly<Record<'perSecond' | 'p50Ms' | 'p99Ms' | 'serverCpuUs' | 'clientCpuUs', number>>;

interface Deployed {
  readonly system: System;
  readonly servers: Servers;
  readonly instances: readonly Instance<Steps>[];
}

/** One way to use a system. The sides of a system share its processes, so that those are never idle for long. */
interface Side extends Deployed {
  readonly name: keyof typeof TITLES;
  readonly kind: keyof Runner;
  readonly commitDelayUs?: number;
}

const PROGRAM = new URL('./instance-main.ts', import.meta.url);
const PARTS = {
  'no-steps': { title: 'Without steps', steps: 0, peer: 'bullmq' },
  steps: { title: 'With three steps', steps: 3, peer: 'dbos' },
} as const;
const TITLES = {
  flotilla: 'Flotilla',
  against: STORES.against.title,
  job: 'Plain job',
  bullmq: 'BullMQ',
  dbos: 'DBOS',
};
/** The systems warm up in turns, because an idle process discards its optimized code. */
const WARM_UP_TURNS = 3;
/** The share of a measurement's duration for which the same load precedes it. */
const LEAD_IN = 0.25;

const storeOf = (system: System) => (system === 'dbos' ? 'postgres' : system);
const isPeer = (system: System) => system === 'bullmq' || system === 'dbos';

export async function compareSpeed(settings: TaskSettings): Promise<void> {
  const only = settings.only.filter((system) => system !== 'against' || settings.against !== undefined);
  const systemsOf = (part: Part) => only.filter((system) => !isPeer(system) || system === PARTS[part].peer);
  const parts = SPEED_PARTS.filter((part) => settings.parts.includes(part) && systemsOf(part).length > 0);
  if (parts.length === 0) return;
  const systems = parts.flatMap(systemsOf);
  await prepareFor(systems.map(storeOf), settings.port);
  if (systems.includes('dbos')) installPeers();
  const rounds: Record<string, Figures>[] = [];
  for (const part of parts) rounds.push(...(await compare(part, systemsOf(part), settings)));
  printRatios(rounds, TITLES);
}

async function compare(part: Part, systems: readonly System[], settings: TaskSettings) {
  const { title, steps } = PARTS[part];
  await using running = new AsyncDisposableStack();
  const sides: Side[] = [];
  for (const system of systems) sides.push(...sidesOf(await deploy(system, steps, settings, running), steps));
  for (let turn = 0; turn < WARM_UP_TURNS; turn++)
    for (const side of sides.toReversed()) await drive(side, warmUpSeconds(side, settings) / WARM_UP_TURNS, settings);
  const rounds = await takeTurns(sides, settings.rounds, async (side, at) => {
    await drive(side, LEAD_IN * settings.seconds, settings);
    const speed = await drive(side, settings.seconds, settings);
    print({ part, side: side.name, commitDelayUs: side.commitDelayUs, round: at + 1, ...speed });
    return { side, speed };
  });
  const rateOf = (side: Side) =>
    median(rounds.flat().flatMap((result) => (result.side === side ? result.speed.perSecond : [])));
  const isBest = (side: Side) => sides.every((other) => other.name !== side.name || rateOf(other) <= rateOf(side));
  return rounds.map((results) =>
    Object.fromEntries(
      results.filter(({ side }) => isBest(side)).map(({ side, speed }) => [side.name, figuresOf(title, speed)]),
    ),
  );
}

async function deploy(
  system: System,
  steps: number,
  settings: TaskSettings,
  running: AsyncDisposableStack,
): Promise<Deployed> {
  const { concurrency, connections } = settings;
  const checkout = (system === 'against' && settings.against) || settings.checkout;
  const servers = running.use(await startServers(storeOf(system), { ...settings, checkout }));
  const address = { system: system === 'against' ? 'flotilla' : system, hosts: servers.hosts, checkout } as const;
  const options: RunnerOptions = { ...address, steps, concurrency, connections };
  const instances: Instance<Steps>[] = [];
  // One at a time, because DBOS's first process creates the tables.
  while (instances.length < INSTANCES) instances.push(running.use(await Instance.start<Steps>(PROGRAM, options)));
  return { system, servers, instances };
}

function sidesOf(deployed: Deployed, steps: number): Side[] {
  const side: Side = { ...deployed, name: deployed.system, kind: 'task' };
  if (side.name === 'dbos') return COMMIT_DELAYS_US.map((commitDelayUs) => ({ ...side, commitDelayUs }));
  return side.name === 'flotilla' && steps === 0 ? [side, { ...side, name: 'job', kind: 'job' }] : [side];
}

function warmUpSeconds({ system, kind }: Side, { warmUp, peersWarmUp }: TaskSettings): number {
  if (system === 'dbos') return peersWarmUp / COMMIT_DELAYS_US.length;
  if (isPeer(system)) return peersWarmUp;
  // A plain job runs mostly code that the tasks warm up.
  return kind === 'job' ? warmUp / 5 : warmUp;
}

async function drive(side: Side, seconds: number, { inFlight }: TaskSettings): Promise<Speed> {
  const { servers, instances, kind, commitDelayUs } = side;
  if (commitDelayUs !== undefined) servers.setCommitDelay?.(commitDelayUs);
  const clientsUs = () => sum(instances.map(({ pid }) => cpuTimeUs(pid)));
  const serversBeforeUs = servers.cpuTimeUs();
  const clientsBeforeUs = clientsUs();
  const startMs = performance.now();
  const results = await Promise.all(instances.map((each) => each.ask('send', kind, inFlight / INSTANCES, seconds)));
  const elapsedMs = performance.now() - startMs;
  const latenciesMs = results.flatMap((result) => result.latenciesMs);
  const runs = latenciesMs.length;
  return {
    perSecond: (1000 * runs) / elapsedMs,
    serverCpuUs: (servers.cpuTimeUs() - serversBeforeUs) / runs,
    clientCpuUs: (clientsUs() - clientsBeforeUs) / runs,
    p50Ms: median(latenciesMs),
    p99Ms: quantile(latenciesMs, 0.99),
  };
}

function figuresOf(title: string, speed: Speed): Figures {
  return {
    [`${title}: runs/s`]: speed.perSecond,
    [`${title}: 99th percentile ms`]: speed.p99Ms,
    [`${title}: servers' CPU µs per run`]: speed.serverCpuUs,
    [`${title}: clients' CPU µs per run`]: speed.clientCpuUs,
  };
}
