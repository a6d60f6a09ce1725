/** A test model of a projection: its instances, its read model and the rows that the read model must contain. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { FlotillaError, type Random } from '../../../src/base/index.ts';
import type {
  CheckpointStore,
  Event,
  FlotillaClient,
  Projection,
  ProjectionContext,
} from '../../../src/client/index.ts';
import { ordinalOf } from '../../support/ids.ts';
import { Database, type Running, start, type Tables } from './fixture.ts';

export const FILTER = { glob: '/orders/*' };
export const POISON = '/orders/poison';
export const LEASE_MS = 300;

export interface Logged {
  readonly id: string;
  /** Without the gap. */
  readonly counter: number;
  readonly namespace: string;
}

export interface World {
  readonly client: FlotillaClient;
  /** Every event that was ever appended. */
  readonly log: readonly Logged[];
  readonly random: Random;
  count(what: string): void;
}

type Fault = 'throw' | 'hang' | 'lost-commit';

interface Instance extends Running {
  kill(): Promise<void>;
}

const EXPECTED_ENDS = ['NOT_FOUND', 'POSITION_REMOVED', 'POSITION_MISMATCH'];

/** Resolves with the code if the call fails with one of `codes`. */
export async function codeOf(call: Promise<unknown>, codes: readonly string[]): Promise<string | undefined> {
  try {
    await call;
    return undefined;
  } catch (error) {
    if (error instanceof FlotillaError && codes.includes(error.code)) return error.code;
    throw error;
  }
}

export class Subject {
  readonly name: 'database' | 'flotilla';
  readonly instances = new Set<Instance>();
  /** The fault to inject into the next batch. */
  fault: Fault | undefined;
  private readonly world: World;
  private readonly projection: Projection;
  private readonly database = new Database();
  private readonly backups: Tables[] = [{ checkpoint: '', counters: [] }];
  private readonly unexpected: unknown[] = [];
  private hung: Instance | undefined;
  /**
   * `optional` holds the events that a seek or a late start may have skipped, and `repeatable` those that a seek may
   * have repeated.
   */
  private readonly optional = new Set<number>();
  private readonly repeatable = new Set<number>();
  /**
   * The counter up to which the read model was last verified. It is reset to 0 if the read model may have lost rows.
   */
  private verified = 0;
  /**
   * Whether the projection may skip removed events. True from a first run or partial rebuild until the next
   * verification.
   */
  private mayStartLate = true;
  /** The highest target of the seeks since the last verification. */
  private seekTarget = 0;

  constructor(name: Subject['name'], world: World) {
    this.name = name;
    this.world = world;
    this.projection = world.client.projection(name, FILTER);
  }

  start(): void {
    const { random } = this.world;
    let isDead = false;
    const hasTimeout = random() < 0.5;
    const handler = async (events: Event[], context: ProjectionContext<Tables | undefined>): Promise<void> => {
      const { counters } = context.transaction ?? this.database.tables;
      for (const { id, namespace } of events) {
        assert.ok(!isDead, 'killed');
        if (namespace === POISON) throw new Error('poison');
        counters.push(ordinalOf(id));
        if (this.strikes('throw')) throw new Error('transient');
        if (!this.strikes('hang')) continue;
        if (hasTimeout) return await new Promise(() => undefined);
        this.hung = instance;
        // Returning early must not commit the rest of the batch.
        await Promise.race([once(context.signal, 'abort'), killed.promise]);
        return;
      }
    };
    const killed = rejectable();
    const running = start<Event, Tables | undefined>(this.projection, handler, {
      checkpoint: this.name === 'database' ? this.storeOf(() => isDead) : undefined,
      reset: ({ transaction }) => (transaction ?? this.database.tables).counters.splice(0),
      batchSize: 1 + Math.floor(random() * 8),
      batchTimeoutMs: hasTimeout ? 100 : undefined,
      leaseMs: LEASE_MS,
      onError: () => undefined,
    });
    const ended = codeOf(running.done, EXPECTED_ENDS)
      .catch((error: unknown) => this.unexpected.push(error))
      .finally(() => this.instances.delete(instance));
    const stop = async (): Promise<void> => {
      if (this.hung === instance) killed.reject();
      await Promise.allSettled([running.stop(), ended]);
    };
    const kill = (): Promise<void> => {
      isDead = true;
      killed.reject();
      return stop();
    };
    const instance: Instance = { done: running.done, stop, kill };
    this.instances.add(instance);
  }

  async rebuild(history: 'complete' | 'partial'): Promise<void> {
    if (await codeOf(this.projection.rebuild({ history }), history === 'complete' ? ['POSITION_REMOVED'] : [])) return;
    this.beginAgain(history === 'partial');
    this.world.count(`${history} rebuild`);
  }

  async delete(): Promise<void> {
    if (await codeOf(this.projection.delete(), ['NOT_FOUND'])) return;
    this.beginAgain(true);
    this.world.count('deletion');
  }

  async seek({ id, counter }: Logged): Promise<void> {
    if (await codeOf(this.projection.seek(id), ['POSITION_REMOVED'])) return;
    this.allowSeek(counter);
    this.world.count('seek');
  }

  backUp(): void {
    this.backups.push(structuredClone(this.database.tables));
  }

  /**
   * Waits for the running transaction, as a database would. `age` is 0 for the newest backup. Returns whether the read
   * model lost rows.
   */
  async restore(age = Math.floor(this.world.random() ** 2 * this.backups.length)): Promise<boolean> {
    if (this.name !== 'database') return false;
    await this.endHang();
    const backup = structuredClone(this.backups.at(-1 - age));
    const rowsBefore = this.database.tables.counters.length;
    await this.database.transaction(async (tables) => void Object.assign(tables, backup));
    this.verified = 0;
    // If no instance has started a pending seek yet, that seek applies to the restored data.
    if (this.seekTarget > 0) this.allowSeek(this.seekTarget);
    this.world.count('restore');
    return (backup?.counters.length ?? 0) < rowsBefore;
  }

  /** Returns whether `waitFor()` resolved. If it does, the read model must be complete. */
  async verify(timeoutMs: number): Promise<boolean> {
    const { client, log, random } = this.world;
    const last = log.at(-1);
    // Without a running instance, only the caller can check the database's checkpoint, so pass it to `waitFor()`.
    const needsStore = this.name === 'database' && (this.instances.size === 0 || random() < 0.5);
    const options = { timeoutMs, checkpoint: needsStore ? this.database : undefined };
    const waiting = this.projection.waitFor(random() < 0.5 ? last?.id : undefined, options);
    const code = await codeOf(waiting, [...EXPECTED_ENDS, 'DEADLINE_EXCEEDED']);
    const rows = [...this.database.tables.counters];
    assert.deepEqual(this.unexpected, []);
    const { nextCounter, events } = await client.stream();
    const firstCounter = ordinalOf(nextCounter) - events;
    if (code === 'POSITION_REMOVED') this.requireLoss(firstCounter);
    this.world.count(code ?? `verified ${this.name}`);
    if (code !== undefined) return false;
    if (this.mayStartLate) for (let counter = 1; counter < firstCounter; counter++) this.optional.add(counter);
    this.compare(rows);
    this.mayStartLate = false;
    this.seekTarget = 0;
    this.verified = last?.counter ?? 0;
    return true;
  }

  /** Applies the repair that the manual recommends for the projection's current state. */
  async repair(): Promise<void> {
    const { client, log, random } = this.world;
    const info = (await client.projections()).find(({ name }) => name === this.name);
    const failed = log.find(({ id }) => id === info?.failure?.eventId);
    if (info?.state === 'events-missing' || info?.state === 'mismatched') {
      assert.ok(info.lag > 0, `the lag is 0 in the state ${info.state}`);
      const { nextCounter, events } = await client.stream();
      if (info.state === 'events-missing') this.requireLoss(ordinalOf(nextCounter) - events);
      this.world.count(info.state);
      const last = log.at(-1);
      await (last !== undefined && random() < 0.3 ? this.seek(last) : this.rebuild('partial'));
    } else if (info === undefined && (await client.stream()).events < log.length) {
      // After retention, a new projection must accept a partial history.
      await this.rebuild('partial');
    } else if (failed?.namespace === POISON) {
      // Retention may have removed the event, or the projection may just have changed.
      if (!(await codeOf(this.projection.skip(failed.id), ['NOT_FOUND', 'POSITION_REMOVED', 'NOT_READY'])))
        this.world.count('skip');
    }
    await this.endHang();
    if (this.instances.size === 0) this.start();
  }

  async describe(): Promise<string> {
    const info = (await this.world.client.projections()).find(({ name }) => name === this.name);
    return JSON.stringify({ info, tables: this.database.tables, instances: this.instances.size });
  }

  private async endHang(): Promise<void> {
    const { hung } = this;
    await hung?.kill();
    if (this.hung === hung) this.hung = undefined;
  }

  private strikes(fault: Fault): boolean {
    if (this.fault !== fault) return false;
    this.fault = undefined;
    this.world.count(fault);
    return true;
  }

  private storeOf(isDead: () => boolean): CheckpointStore<Tables | undefined> {
    const { load, transaction, compareAndSet } = this.database;
    return {
      load,
      compareAndSet: (tables, expected, next) => tables !== undefined && compareAndSet(tables, expected, next),
      transaction: async (work) => {
        await transaction(async (tables) => {
          await work(tables);
          assert.ok(!isDead(), 'killed');
        });
        if (this.strikes('lost-commit')) throw new Error('the connection broke after the commit');
      },
    };
  }

  private beginAgain(mayStartLate: boolean): void {
    this.optional.clear();
    this.repeatable.clear();
    this.verified = 0;
    this.seekTarget = 0;
    this.mayStartLate = mayStartLate;
  }

  private allowSeek(target: number): void {
    for (const { counter } of this.world.log) {
      if (counter > this.verified && counter <= target) this.optional.add(counter);
      if (counter > target || this.verified === 0) this.repeatable.add(counter);
    }
    this.seekTarget = Math.max(this.seekTarget, target);
  }

  /** Asserts that retention really removed needed events, after the projection has reported missing events. */
  private requireLoss(firstCounter: number): void {
    // After a seek back, the verified events are needed again.
    const needed = this.seekTarget > 0 ? 0 : this.verified;
    const removed = this.world.log.filter(({ counter }) => counter > needed && counter < firstCounter);
    const isLost =
      needed === 0 ? removed.length > 0 : removed.some(({ namespace }) => namespace.startsWith('/orders/'));
    assert.ok(isLost, `${this.name}: retention has removed no matching event after ${needed}`);
  }

  private compare(rows: readonly number[]): void {
    const { name, optional, repeatable } = this;
    const replay = this.world.log
      .filter(({ namespace }) => namespace.startsWith('/orders/') && namespace !== POISON)
      .map(({ counter }) => counter);
    // With a checkpoint stored in Flotilla, delivery is at least once. With one in the database, it is exactly once.
    const isRepeat = (counter: number, at: number): boolean =>
      (name === 'flotilla' || repeatable.has(counter)) && rows.indexOf(counter) < at;
    const actual = rows.filter((counter, at) => !isRepeat(counter, at));
    if (name === 'flotilla' || repeatable.size > 0) actual.sort((a, b) => a - b);
    const expected = replay.filter((counter) => !optional.has(counter) || rows.includes(counter));
    assert.deepEqual(actual, expected, `${name} has [${rows}], but a replay gives [${expected}]`);
  }
}

function rejectable(): { readonly promise: Promise<never>; reject(): void } {
  const controller = new AbortController();
  const promise = once(controller.signal, 'abort').then(() => assert.fail('killed'));
  promise.catch(() => undefined);
  return { promise, reject: () => controller.abort() };
}
