/**
 * Compares Flotilla with a PostgreSQL table on reads across aggregates, as lists and projection rebuilds make them. It
 * alternates between the two, prints one JSON line per measurement, and ends with a table of the medians.
 */
import assert from 'node:assert/strict';
import { SECOND_PORT_OFFSET } from '../harness/cluster.ts';
import { ownCpuTimeUs, untilIdle } from '../harness/cpu-time.ts';
import { median, print } from '../harness/figures.ts';
import { times } from '../harness/load.ts';
import { choice, count, defineBenchmark, type Settings, seconds } from '../harness/options.ts';
import { postgresBin, printRatios, type Round, SIDES } from '../postgres/sides.ts';
import { startFlotilla } from './flotilla-orders.ts';
import {
  EVENTS_PER_ORDER,
  KINDS,
  ORDERS_PER_DISPUTE,
  ORDERS_PER_REFUND,
  type OrderStore,
  orderEvents,
} from './orders.ts';
import { startPostgres } from './postgres-orders.ts';

const OPTIONS = {
  only: choice('measure one store', SIDES),
  rounds: count('runs on each store', 3),
  orders: count('orders, each with four events', 100_000, ORDERS_PER_DISPUTE),
  batch: count('events per append', 20),
  seconds: seconds('the time after which a measurement is not repeated', 4),
  pause: seconds('the seconds for which the servers must be idle after the import', 6),
};

const TRIES = 5;
const WARM_TRIES = 2000;
const SHORT_EVENTS = 1000;
const WRITERS = 4;
const PAGE_EVENTS = 50;

type Work = readonly [name: string, events: number, run: () => Promise<number>, tries?: number];

export const benchmark = defineBenchmark(
  'Lists and projection rebuilds against the PostgreSQL in POSTGRES_BIN',
  OPTIONS,
  compare,
);

async function compare(settings: Settings<typeof OPTIONS>): Promise<void> {
  const sides = SIDES.filter((side) => side === (settings.only ?? side));
  const bin = postgresBin(sides);
  const rounds = times(settings.rounds, (): Round => ({ flotilla: {}, postgres: {} }));
  for (const [at, round] of rounds.entries())
    for (const side of sides) {
      await using store = await (side === 'flotilla'
        ? startFlotilla(settings)
        : startPostgres(bin, settings.port + SECOND_PORT_OFFSET));
      const middle = await fill(store, settings);
      await store.optimize?.();
      await untilIdle(store, settings.pause);
      const all = workOf(store, settings.orders, middle);
      const short = all.filter(([name, events]) => events <= SHORT_EVENTS && !name.startsWith('rebuild'));
      const warm = short.map(([name, events, run]): Work => [`${name}, warm`, events, run, WARM_TRIES]);
      for (const work of [...all, ...warm]) {
        const [name, events] = work;
        const figures = await measure(store, work, settings.seconds);
        round[side][`${name}: ms`] = figures.ms;
        print({ round: at + 1, store: store.version, work: name, events, ...figures });
      }
    }
  printRatios(rounds);
}

/** Returns a position in the middle of the log. */
async function fill(store: OrderStore, { orders, batch }: Settings<typeof OPTIONS>): Promise<string> {
  const source = orderEvents(orders);
  const take = () => times(batch, () => source.next().value).filter((event) => event !== undefined);
  const positions: string[] = [];
  const write = async (): Promise<void> => {
    for (let events = take(); events.length > 0; events = take()) positions.push(await store.append(events));
  };
  await Promise.all(times(WRITERS, write));
  return positions[positions.length >> 1] ?? '';
}

function workOf(store: OrderStore, orders: number, startAfter: string): Work[] {
  const all = orders * EVENTS_PER_ORDER;
  const refunds = orders / ORDERS_PER_REFUND;
  const page = { startAfter, limit: PAGE_EVENTS };
  return [
    ['read everything', all, () => store.read({})],
    ['read /orders/**', all, () => store.read({ kinds: 'any' })],
    ['read /orders/*/refunded', refunds, () => store.read({ kinds: ['refunded'] })],
    ['read /orders/*/disputed', orders / ORDERS_PER_DISPUTE, () => store.read({ kinds: ['disputed'] })],
    ['a page of /orders/**', PAGE_EVENTS, () => store.read({ kinds: 'any', ...page })],
    ['a page of /orders/*/refunded', PAGE_EVENTS, () => store.read({ kinds: ['refunded'], ...page })],
    ['the last page of /orders/*/placed', PAGE_EVENTS, () => store.read({ kinds: ['placed'], last: PAGE_EVENTS })],
    ['rebuild from every kind', all, () => store.rebuild(KINDS)],
    ['rebuild from refunds', refunds, () => store.rebuild(['refunded'])],
    ['rebuild from every kind, typed', all, () => store.rebuildTyped()],
  ];
}

/** Returns the median time and the mean CPU times of some tries, each of which must find the expected events. */
async function measure(store: OrderStore, [name, events, run, tries = TRIES]: Work, limitSeconds: number) {
  const elapsed: number[] = [];
  const serverUs = store.cpuTimeUs();
  const clientUs = ownCpuTimeUs();
  const endMs = performance.now() + 1000 * limitSeconds;
  do {
    const startMs = performance.now();
    assert.equal(await run(), events, name);
    elapsed.push(performance.now() - startMs);
  } while (elapsed.length < tries && performance.now() < endMs);
  const msPerTry = (timeUs: number): number => timeUs / 1000 / elapsed.length;
  const clientCpuMs = msPerTry(ownCpuTimeUs() - clientUs);
  return { ms: median(elapsed), serverCpuMs: msPerTry(store.cpuTimeUs() - serverUs), clientCpuMs };
}
