import type * as Client from '../../src/client/index.ts';
import { builtClient } from '../harness/built-client.ts';
import { type ClusterOptions, startCluster } from '../harness/cluster.ts';
import { KINDS, ORDER_DATA, type OrderEvent, type OrderQuery, type OrderStore, token } from './orders.ts';

const REBUILD_TIMEOUT_MS = 600_000;

const amountOf = (event: Client.Event): number => (event.json() as OrderEvent['data']).amount;
const globOf = (kinds: OrderQuery['kinds']): string[] | undefined =>
  kinds === 'any' ? ['/orders/**'] : kinds?.map((kind) => `/orders/*/${kind}`);

export async function startFlotilla(options: ClusterOptions): Promise<OrderStore> {
  const built = builtClient(options.checkout);
  const definitions = Object.fromEntries(KINDS.map((kind) => [`/orders/{id}/${kind}`, { data: ORDER_DATA }]));
  const cluster = await startCluster(options);
  const client = cluster.connect();
  const typed = client.typed(built.defineEvents(definitions));
  return {
    version: 'Flotilla',
    async append(events) {
      const inputs = events.map(({ order, kind, data }) => ({ namespace: `/orders/${order}/${kind}`, data }));
      return (await client.append(inputs)).lastId;
    },
    async read({ kinds, ...range }) {
      let total = 0;
      for await (const event of client.read(kinds ? { glob: globOf(kinds), ...range } : range))
        total += amountOf(event);
      return total;
    },
    rebuild: (kinds) => build(client.projection(token(), { glob: globOf(kinds) }), amountOf),
    rebuildTyped: () => build(typed.projection(token()), ({ data }) => data.amount),
    cpuTimeUs: cluster.cpuTimeUs,
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  };
}

async function build<Out>(projection: Client.Projection<Out>, amountIn: (event: Out) => number): Promise<number> {
  const stop = new AbortController();
  let total = 0;
  const handle = (events: readonly Out[]): void => {
    for (const event of events) total += amountIn(event);
  };
  let running: Promise<void> | undefined;
  await new Promise((onActive, reject) => {
    running = projection.run(handle, { onActive, signal: stop.signal });
    running.catch(reject);
  });
  await Promise.all([
    running,
    projection.waitFor(undefined, { timeoutMs: REBUILD_TIMEOUT_MS }).finally(() => stop.abort()),
  ]);
  return total;
}
