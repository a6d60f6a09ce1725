/**
 * Measures whether response times reveal hidden events to a caller that is restricted to some namespaces. It alternates
 * between two calls that differ only in hidden data: the first matches all hidden events, and the second none. Prints
 * the quartiles of both.
 */
import assert from 'node:assert/strict';
import type { FlotillaError } from '../src/client/index.ts';
import { startCluster } from './harness/cluster.ts';
import { scratchKey } from './harness/cluster-key.ts';
import { print, quartiles } from './harness/figures.ts';
import { alternate, type Operation, type Pair, times } from './harness/load.ts';
import { count, defineBenchmark, type Settings } from './harness/options.ts';

const BATCH_EVENTS = 1000;
const OPTIONS = {
  events: count('hidden events', 100_000, BATCH_EVENTS),
  rounds: count('repetitions of each call', 40),
};

export const benchmark = defineBenchmark('Response times with events that the caller may not read', OPTIONS, run);

async function run({ events, rounds, ...target }: Settings<typeof OPTIONS>): Promise<void> {
  const key = scratchKey();
  await using cluster = await startCluster({ ...target, nodes: 1, key });
  const admin = cluster.connect({ identity: key.identity });
  const [cause, childless] = (await admin.append([{ namespace: '/a/cause' }, { namespace: '/a/childless' }])).ids();
  assert.ok(cause !== undefined && childless !== undefined);
  const hidden = { namespace: '/b/there', type: 'there', data: 'there', parentId: cause };
  for (let sent = 0; sent < events; sent += BATCH_EVENTS) await admin.append(times(BATCH_EVENTS, () => hidden));
  const { secret } = await admin.access.createKey('limited', [{ actions: ['read'], namespaces: ['/a/**'] }]);
  const client = cluster.connect({ apiKey: secret });
  const compare = async (call: string, inputs: Pair<string>, send: (input: string) => Promise<unknown>) => {
    const pairs = await alternate(inputs, rounds, (input) => timeOf(() => send(input)));
    print({ call, hiddenMs: quartiles(pairs.map(([ms]) => ms)), noneMs: quartiles(pairs.map(([, ms]) => ms)) });
  };
  await compare('trace', [cause, childless], (id) => client.trace(id));
  await compare('read by namespace', ['/b/there', '/b/absent'], (glob) => expectNone(client.read({ glob })));
  await compare('read by type', ['there', 'absent'], (type) => expectNone(client.read({ types: [type] })));
  await compare('namespaces', ['/b/**', '/c/**'], (glob) => expectNone(client.namespaces(glob)));
}

async function expectNone(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items) assert.fail('a restricted caller received hidden data');
}

/** NOT_FOUND and PERMISSION_DENIED count as normal responses. */
async function timeOf(operation: Operation): Promise<number> {
  const startMs = performance.now();
  await operation().catch((error: FlotillaError) => {
    if (error.code !== 'NOT_FOUND' && error.code !== 'PERMISSION_DENIED') throw error;
  });
  return performance.now() - startMs;
}
