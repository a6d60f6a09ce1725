import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { median, quantile } from '../harness/figures.ts';
import { afterSeconds, type Operation, repeat, repeatEach, times } from '../harness/load.ts';
import type { Figures } from './sides.ts';
import type { Row, Session, Store } from './store.ts';

export interface Sizes {
  readonly events: number;
  /** The events of the `large` scenario. */
  readonly largeEvents: number;
  /** The duration of one measurement, of the warm-up before it, and of the pause after the initial data. */
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly pauseSeconds: number;
}

export type Scenario = Exclude<keyof Run, 'figures'>;

export const BATCH_EVENTS = 500;
const AGGREGATE_EVENTS = 20;
const COURSE_EVENTS = 10;
const IN_FLIGHT = 64;
const CACHED_AGGREGATES = 2000;
const CONTENDED_AGGREGATES = 200;
const FIRST_SECONDS = 4;
const MIB = 1024 * 1024;

const below = (limit: number): number => Math.floor(Math.random() * limit);
/** Scrambles the names, so that their sort order is unrelated to their position in the log. */
const nameOf = (number: number): string => (Math.imul(number + 1, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0');
const account = (number: number): string => `/accounts/${nameOf(number)}`;

/** The measurements of one store, which starts empty. */
export class Run {
  readonly figures: Figures = {};
  private readonly store: Store;
  private readonly sizes: Sizes;
  private aggregates = 0;

  constructor(store: Store, sizes: Sizes) {
    this.store = store;
    this.sizes = sizes;
  }

  async standard(): Promise<void> {
    const { store, figures, sizes } = this;
    figures['fill/s'] = await this.fill(sizes.events);
    figures['disk MiB'] = (await store.bytesPerReplica()) / MIB;
    const session = store.connect({ inFlight: IN_FLIGHT });
    await this.measure('gets', async () => assert.equal(await session.get(below(sizes.events)), 1));
    await this.measure('loads', this.loading(session));
    await this.measure('commands', () => session.command(account(below(this.aggregates))));
    let claims = 0;
    await this.measure('claims', () => session.claim(`/names/${nameOf(claims++)}`));
    await this.cached();
    await this.fromClients('commands from 16 clients', 16, 1, this.aggregates);
    await this.fromClients('contended commands', 4, IN_FLIGHT / 4, Math.min(CONTENDED_AGGREGATES, this.aggregates));
    await this.afterRestart();
  }

  /**
   * Measures loads beside a writer. It uses fresh data, because earlier commands would have lengthened the aggregates.
   */
  async writer(): Promise<void> {
    await this.fill(this.sizes.events);
    const writer = this.store.connect({ inFlight: 1 });
    const operation = this.loading(this.store.connect({ inFlight: IN_FLIGHT }));
    await repeat(operation, 4, afterSeconds(this.sizes.warmUpSeconds));
    let written = 0;
    const row = (): Row => ({ aggregate: `/imports/${nameOf(written++)}`, version: 0, tags: undefined });
    const [loads] = await Promise.all([
      repeat(operation, IN_FLIGHT, afterSeconds(this.sizes.seconds)),
      repeat(() => writer.append(times(BATCH_EVENTS, row)), 1, afterSeconds(this.sizes.seconds)),
    ]);
    this.figures['loads beside a writer/s'] = loads.perSecond;
  }

  /** The baseline of {@link tags}, with the same steps before each measurement. */
  async untagged(): Promise<void> {
    const session = this.store.connect({ inFlight: IN_FLIGHT });
    this.figures['fill without tags/s'] = await this.fill(this.sizes.events);
    await this.aroundMerges('loads without tags', this.loading(session));
    await this.measureRate('commands without tags', () => session.command(account(below(this.aggregates))));
  }

  async tags(): Promise<void> {
    const { events } = this.sizes;
    const { command, loadByTag, commandByTags } = this.store.connect({ inFlight: IN_FLIGHT });
    assert.ok(loadByTag !== undefined && commandByTags !== undefined, 'the store has no tags');
    const courses = events / COURSE_EVENTS;
    const course = (): string => `course:${nameOf(below(courses))}`;
    const tagsOf = (position: number) => [
      `account:${nameOf(position % this.aggregates)}`,
      `course:${nameOf(position % courses)}`,
    ];
    this.figures['fill with two tags/s'] = await this.fill(events, tagsOf);
    const load = () => loadByTag(`account:${nameOf(below(this.aggregates))}`);
    await this.aroundMerges('loads by tag', async () => assert.equal(await load(), AGGREGATE_EVENTS));
    // Two courses have as many events as an account, but are two lookups, and their condition has two items.
    await this.measureRate('commands on two tags', () => commandByTags(times(2, course)));
    // This differs from the baseline only in the tags that it writes.
    await this.measureRate('commands that write two tags', () => {
      const number = below(this.aggregates);
      return command(account(number), [`account:${nameOf(number)}`, course()]);
    });
  }

  async large(): Promise<void> {
    const { store, figures, sizes } = this;
    await this.fill(sizes.largeEvents);
    const filledMs = performance.now();
    const early = this.loading(store.connect({ inFlight: IN_FLIGHT }));
    await this.rateOf(early, sizes.warmUpSeconds);
    figures['large: loads after the import/s'] = await this.rateOf(early);
    await store.settle?.();
    if (store.settle !== undefined) figures['large: merges after the import s'] = (performance.now() - filledMs) / 1000;
    const peakMiB = store.peakMiB?.();
    figures['large: restart ms'] = await store.restart(evictFromPageCache);
    // Warm up the code on a few aggregates, so that the others stay out of the page cache.
    const session = store.connect({ inFlight: IN_FLIGHT });
    await this.rateOf(this.loading(session, Math.ceil(this.aggregates / 200)), sizes.warmUpSeconds);
    figures['large: uncached loads/s'] = await this.rateOf(this.loading(session));
    if (peakMiB !== undefined) figures['large: peak memory MiB'] = Math.max(peakMiB, store.peakMiB?.() ?? 0);
  }

  /** Spreads each aggregate evenly over the log. Returns the events per second. */
  private async fill(events: number, tagsOf?: (position: number) => string[]): Promise<number> {
    const aggregates = events / AGGREGATE_EVENTS;
    this.aggregates = aggregates;
    const session = this.store.connect({ inFlight: 1 });
    const rowAt = (position: number): Row => ({
      aggregate: account(position % aggregates),
      version: Math.floor(position / aggregates),
      tags: tagsOf?.(position),
    });
    const startMs = performance.now();
    for (let first = 0; first < events; first += BATCH_EVENTS)
      await session.append(times(BATCH_EVENTS, (at) => rowAt(first + at)));
    const perSecond = (1000 * events) / (performance.now() - startMs);
    await this.store.optimize();
    await sleep(1000 * this.sizes.pauseSeconds);
    return perSecond;
  }

  private loading(session: Session, aggregates = this.aggregates): Operation {
    return async () => assert.equal(await session.load(account(below(aggregates))), AGGREGATE_EVENTS);
  }

  private async rateOf(operation: Operation, seconds = this.sizes.seconds): Promise<number> {
    return (await repeat(operation, IN_FLIGHT, afterSeconds(seconds))).perSecond;
  }

  private async measureRate(name: string, operation: Operation): Promise<void> {
    await this.rateOf(operation, this.sizes.warmUpSeconds);
    this.figures[`${name}/s`] = await this.rateOf(operation);
  }

  private async aroundMerges(name: string, load: Operation): Promise<void> {
    await this.measureRate(name, load);
    await this.store.settle?.();
    this.figures[`${name} after merges/s`] = await this.rateOf(load);
  }

  private async measure(name: string, operation: Operation): Promise<void> {
    const { seconds, warmUpSeconds } = this.sizes;
    await repeat(operation, 4, afterSeconds(warmUpSeconds));
    this.figures[`${name}: latency ms`] = median((await repeat(operation, 1, afterSeconds(seconds))).latenciesMs);
    const { perSecond, latenciesMs } = await repeat(operation, IN_FLIGHT, afterSeconds(seconds));
    this.figures[`${name}/s`] = perSecond;
    this.figures[`${name}: p99 ms`] = quantile(latenciesMs, 0.99);
  }

  private async cached(): Promise<void> {
    const session = this.store.connect({ inFlight: IN_FLIGHT, caches: true });
    const aggregates = Math.min(CACHED_AGGREGATES, this.aggregates);
    for (let first = 0; first < aggregates; first += IN_FLIGHT)
      await Promise.all(times(Math.min(IN_FLIGHT, aggregates - first), (at) => session.command(account(first + at))));
    await this.measure('cached commands', () => session.command(account(below(aggregates))));
  }

  /** Runs commands from several clients. It uses the last aggregates, which the cached commands have not lengthened. */
  private async fromClients(name: string, clients: number, inFlight: number, aggregates: number): Promise<void> {
    const sessions = times(clients, () => this.store.connect({ inFlight }));
    const commandsOn = (count: number): Operation[] =>
      sessions.flatMap((session) =>
        times(inFlight, () => () => session.command(account(this.aggregates - 1 - below(count)))),
      );
    await repeatEach(commandsOn(this.aggregates), afterSeconds(this.sizes.warmUpSeconds));
    this.figures[`${name}/s`] = (await repeatEach(commandsOn(aggregates), afterSeconds(this.sizes.seconds))).perSecond;
  }

  private async afterRestart(): Promise<void> {
    this.figures['restart ms'] = await this.store.restart();
    const session = this.store.connect({ inFlight: 1 });
    const seconds = Math.min(FIRST_SECONDS, 2 * this.sizes.seconds);
    const { latenciesMs } = await repeat(
      () => session.command(account(below(this.aggregates))),
      1,
      afterSeconds(seconds),
    );
    this.figures['commands after a start: latency ms'] = median(latenciesMs);
  }
}

/** Drops only this directory's files from the page cache, which needs GNU dd but no privileges. */
function evictFromPageCache(directory: string): void {
  const evict = 'for file; do sync "$file" && dd if="$file" iflag=nocache count=0 status=none; done';
  // PostgreSQL has thousands of small catalog files, and each would cost two processes.
  execFileSync('find', [directory, '-type', 'f', '-size', '+256k', '-exec', 'sh', '-c', evict, 'sh', '{}', '+']);
}
