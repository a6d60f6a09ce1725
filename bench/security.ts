/**
 * Alternates time slices between two clusters of three replicas: an unsecured one, and one with a cluster key and a
 * producer that is restricted to some namespaces. Even identical clusters differ for their whole lifetime, so it
 * measures several pairs. Prints the quartiles of the rate (secured / unsecured) and of the added median latency.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { FlotillaClient } from '../src/client/index.ts';
import { SECOND_PORT_OFFSET, startCluster } from './harness/cluster.ts';
import { scratchKey } from './harness/cluster-key.ts';
import { median, print, quartiles } from './harness/figures.ts';
import { afterSeconds, alternate, type Pair, repeat, times } from './harness/load.ts';
import { count, defineBenchmark, type Settings, seconds } from './harness/options.ts';
import { BATCH_EVENTS, plainEvents, REPEATED } from './harness/payloads.ts';

const OPTIONS = {
  pairs: count('pairs of new clusters', 3),
  rounds: count('slices of each load on each cluster', 10),
  seconds: seconds('the duration of a slice', 0.7),
  warmUp: seconds('seconds of warm-up with single events; batches get a fifth', 10),
};

const EVENT = { namespace: '/s/a/0', data: REPEATED };
const BATCH = times(BATCH_EVENTS, plainEvents());
const LOADS = [
  { load: 'one in flight', inFlight: 1, warmUpShare: 1, call: (client: FlotillaClient) => client.produce(EVENT) },
  { load: 'batches', inFlight: 8, warmUpShare: 0.2, call: (client: FlotillaClient) => client.append(BATCH) },
];

export const benchmark = defineBenchmark('The cost of TLS and permission checks', OPTIONS, run);

async function run(settings: Settings<typeof OPTIONS>): Promise<void> {
  const key = scratchKey();
  for (let pair = 0; pair < settings.pairs; pair++) {
    await using plain = await startCluster(settings);
    await using secured = await startCluster({ ...settings, port: settings.port + SECOND_PORT_OFFSET, key });
    const admin = secured.connect({ identity: key.identity });
    const { secret } = await admin.access.createKey('bench', [{ actions: ['append'], namespaces: ['/s/**'] }]);
    await admin.close();
    // A new key reaches every node within a second.
    await sleep(1000);
    await compare([plain.connect(), secured.connect({ apiKey: secret })], settings);
  }
}

async function compare(clients: Pair<FlotillaClient>, settings: Settings<typeof OPTIONS>): Promise<void> {
  for (const { load, inFlight, warmUpShare, call } of LOADS) {
    const slices = (rounds: number, duration: number) =>
      alternate(clients, rounds, (client) => repeat(() => call(client), inFlight, afterSeconds(duration)));
    await slices(1, warmUpShare * settings.warmUp);
    const pairs = await slices(settings.rounds, settings.seconds);
    print({
      load,
      baseCallsPerSecond: median(pairs.map(([plain]) => plain.perSecond)),
      rate: quartiles(pairs.map(([plain, secured]) => secured.perSecond / plain.perSecond)),
      p50MoreMs: quartiles(pairs.map(([plain, secured]) => median(secured.latenciesMs) - median(plain.latenciesMs))),
    });
  }
}
