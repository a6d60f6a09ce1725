/**
 * Times each feature through each interface. The reference of the plain client is PostgreSQL, and that of the other
 * interfaces is the plain client. It prints one JSON line per measurement, and ends with the worst ratios.
 */

import { randomBytes } from 'node:crypto';
import { builtClient } from '../harness/built-client.ts';
import { type Cluster, requireFree, SECOND_PORT_OFFSET, startCluster } from '../harness/cluster.ts';
import { ownCpuTimeUs } from '../harness/cpu-time.ts';
import { median, print, rounded, sum } from '../harness/figures.ts';
import { choices, count, defineBenchmark, type Settings, seconds } from '../harness/options.ts';
import { type Database, startDatabase } from '../postgres/database.ts';
import type { Api, Calls, Stop } from './api.ts';
import { cliApi, runScript } from './cli.ts';
import { plainApi, typedApi } from './clients.ts';
import { FEATURES, type Feature, historyOf, inputsOf, type Scene, type Try } from './features.ts';
import { httpApi, socketApi, webhookApi } from './http.ts';
import { postgresApi, tablesIn } from './postgres.ts';

const INTERFACES = ['typed', 'http', 'websocket', 'webhook', 'cli'] as const;
const SIZES = { small: [1, 100], large: [1, 4000], tenfold: [10, 100] } as const;
type Size = keyof typeof SIZES;

const OPTIONS = {
  interfaces: choices('the interfaces besides the plain client', INTERFACES),
  features: choices('the features', [...new Set(FEATURES.map(({ needs }) => needs))]),
  sizes: choices('events of 100 or 4,000 bytes, or ten times as many', Object.keys(SIZES) as Size[]),
  count: count('the items of a bulk call; the history has twenty times as many events', 200, 50),
  seconds: seconds('the time after which a measurement is not repeated', 0.2),
  worst: count('the ratios that are listed at the end', 10),
};
type Chosen = Settings<typeof OPTIONS>;

interface Place {
  readonly cluster: Cluster;
  readonly database: Database | undefined;
  readonly stream: string;
}

interface Timer {
  readonly seconds: number;
  cpuTimeUs(): number;
}

/** The median time of a try, and the mean CPU time of the nodes and of this process. */
interface Timing {
  readonly ms: number;
  readonly cpuMs: number;
}

const WARM_UP = 'warmup' as const;
const BATCH = 100;
const DAY_MS = 86_400_000;
const SOCKET_MESSAGE_BYTES = 256 * 1024;

export const benchmark = defineBenchmark(
  'Every feature through every interface, against the plain client and the PostgreSQL in POSTGRES_BIN, if set',
  OPTIONS,
  compare,
);

async function compare(settings: Chosen): Promise<void> {
  await requireFree(settings.port);
  const bin = process.env['POSTGRES_BIN'];
  const schemas = [WARM_UP, ...settings.sizes].map(tablesIn).join('');
  await using database = bin ? await startDatabase(bin, settings.port + SECOND_PORT_OFFSET, schemas) : undefined;
  await using cluster = await startCluster({ ...settings, serverArguments: ['--webhook-allow', '127.0.0.1'] });
  const results = new Results();
  const timer = { seconds: settings.seconds, cpuTimeUs: () => cluster.cpuTimeUs() + ownCpuTimeUs() };
  // Otherwise the first size would pay for compiling the code, and hide the growth.
  for (const stream of [WARM_UP, ...settings.sizes]) {
    const size = stream === WARM_UP ? 'small' : stream;
    const { scene, apis, script } = await setUp({ cluster, database, stream }, size, settings);
    if (stream === WARM_UP) apis.delete('cli');
    const startupMs = apis.has('cli') ? (await time(() => script, { ...timer, seconds: 5 * timer.seconds })).ms : 0;
    for (const feature of FEATURES.filter(({ needs }) => settings.features.includes(needs)))
      for (const [via, api] of apis) {
        if (!isAvailable(feature, via, api, scene)) continue;
        const timing = await measure(feature, api, scene, timer);
        if (stream !== WARM_UP) results.add({ feature, via, size }, timing, startupMs);
      }
    for (const api of apis.values()) await api.close?.();
  }
  results.printWorst(settings.worst);
}

/** Fills a new stream, and connects every interface to its leader. */
async function setUp({ cluster, database, stream }: Place, size: Size, settings: Chosen) {
  const { checkout } = settings;
  const count = SIZES[size][0] * settings.count;
  const note = randomBytes(SIZES[size][1] / 2).toString('hex');
  const client = cluster.connect({ stream });
  await client.createStream(stream);
  const { lastId: root } = await client.append(inputsOf('notes', 1, note));
  const postgres = database && postgresApi(database.pool, stream);
  const history = historyOf(count, note, root);
  const ids = { root, middle: root };
  for (let at = 0; at < history.length; at += BATCH) {
    const batch = history.slice(at, at + BATCH);
    const [{ lastId }] = await Promise.all([client.append(batch), postgres?.append(batch)]);
    if (at < history.length / 2) ids.middle = lastId;
  }
  await client.append(inputsOf('later', count, note).map((event) => ({ ...event, delayMs: DAY_MS })));
  await database?.pool.query('VACUUM ANALYZE');
  const leader = (await client.stream()).replicas.find((replica) => replica.leader)?.actorId ?? 1;
  const target = { checkout, host: cluster.hosts[leader - 1] ?? '', stream };
  const base = `${cluster.nodes[leader - 1]?.url}/v1/streams/${stream}`;
  const built = builtClient(checkout);
  const connect = {
    typed: () => typedApi(client, built),
    http: () => httpApi(base),
    websocket: () => socketApi(base),
    webhook: () => webhookApi(client),
    cli: () => cliApi(target),
  };
  const apis = new Map<string, Api>(postgres ? [['postgres', postgres]] : []).set('plain', plainApi(client));
  for (const via of settings.interfaces) apis.set(via, await connect[via]());
  return { scene: { client, count, note, ids }, apis, script: () => runScript(target, root) };
}

function isAvailable({ name, needs, isConcurrent }: Feature, via: string, api: Api, scene: Omit<Scene, 'defer'>) {
  // A subscription has no limit, and a message has one.
  const isTooLarge = name === 'append a batch' && scene.count * (scene.note.length + 100) > SOCKET_MESSAGE_BYTES;
  if ((via === 'websocket' && (name === 'page' || isTooLarge)) || (via === 'cli' && isConcurrent)) return false;
  const isNew = needs === 'enqueue' || needs === 'waitFor';
  return needs in api && (!isNew || needs in scene.client.group('any'));
}

async function measure(feature: Feature, api: Api, scene: Omit<Scene, 'defer'>, timer: Timer): Promise<Timing> {
  const stops: Stop[] = [];
  const timing = await time(await feature.begin(api as Calls, { ...scene, defer: (stop) => stops.push(stop) }), timer);
  for (const stop of stops.reverse()) await stop();
  return timing;
}

/** The first try only warms up, unless it takes very long. */
async function time(prepare: Try, { seconds, cpuTimeUs }: Timer): Promise<Timing> {
  const tries: Timing[] = [];
  const startMs = performance.now();
  do {
    const run = await prepare();
    const cpuUs = cpuTimeUs();
    const runMs = performance.now();
    await run();
    tries.push({ ms: performance.now() - runMs, cpuMs: (cpuTimeUs() - cpuUs) / 1000 });
  } while (performance.now() - startMs < (tries.length < 2 ? 5000 : 1000) * seconds);
  if (tries.length > 1) tries.shift();
  return { ms: median(tries.map(({ ms }) => ms)), cpuMs: sum(tries.map(({ cpuMs }) => cpuMs)) / tries.length };
}

class Results {
  private readonly times = new Map<string, number>();
  private readonly ratios: { readonly cells: string; readonly ratio: number }[] = [];

  add(
    { feature, via, size }: { feature: Feature; via: string; size: Size },
    { ms, cpuMs }: Timing,
    startupMs: number,
  ): void {
    const { name, isBulk } = feature;
    const timeOf = (...key: string[]): number => this.times.get([name, ...key].join()) ?? Number.NaN;
    this.times.set([name, via, size].join(), ms);
    if (via === 'postgres') return;
    const reference = via === 'plain' ? 'postgres' : 'plain';
    const ratio = ms / (timeOf(reference, size) + (via === 'cli' ? startupMs : 0));
    const growth = size === 'tenfold' ? ms / timeOf(via, 'small') / (isBulk ? SIZES.tenfold[0] : 1) : Number.NaN;
    print({ feature: name, via, size, ms, cpuMs, ratio, growth });
    for (const [against, value] of Object.entries({ [reference]: ratio, growth }))
      if (value > 0) this.ratios.push({ cells: [name, via, size, rounded(ms), against].join(' | '), ratio: value });
  }

  printWorst(count: number): void {
    console.log('\n| Feature | Interface | Size | ms | Reference | Ratio |\n|---|---|---|---|---|---|');
    for (const { cells, ratio } of this.ratios.sort((left, right) => right.ratio - left.ratio).slice(0, count))
      console.log(`| ${cells} | ${rounded(ratio)} |`);
  }
}
