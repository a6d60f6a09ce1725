/** Two writers and a reader share a faulty bucket, which must restore correctly after every request. */
import assert from 'node:assert/strict';
import type { BackupSource } from '../../src/backup/bucket/backup-source.ts';
import { type BucketStream, type ContinuousBackup, listHistories } from '../../src/backup/index.ts';
import { FlotillaError, type Random, seededRandom } from '../../src/base/index.ts';
import type { ObjectStore } from '../../src/object-store/index.ts';
import { DAY_MS, HOUR_MS, MINUTE_MS, Site, textsOf } from './fixture.ts';
import type { ModelStream } from './model-cluster.ts';
import { ScheduledStore, type Task } from './scheduled-store.ts';

const STEPS = 3000;
const KEEP_MS = 6 * HOUR_MS;

interface Writer {
  readonly backup: ContinuousBackup;
  deposed?: BackupSource;
  uploading?: Task;
  maintaining?: Task;
}

export class Simulation {
  private readonly site = new Site();
  private readonly cluster = this.site.start();
  private readonly random: Random;
  private readonly store: ScheduledStore;
  private readonly purgeDelayMs: number;
  /** Whether retention may overtake the backup. */
  private readonly allowsGaps: boolean;
  private readonly writers: Writer[];
  private reading: Task | undefined;
  /** The highest index that any writer has reported as uploaded. */
  private readonly reported = new Map<ModelStream, number>();
  private readonly erasures: { stream: ModelStream; counter: number; index: number }[] = [];
  /** When retention or a deletion removed the events before a counter. */
  private readonly removals: { stream: ModelStream; counter: number; atMs: number }[] = [];
  private hasChanged = false;

  constructor(seed: number) {
    this.random = seededRandom(seed);
    this.store = new ScheduledStore(this.site.store, this.random);
    // Without a delay, there is no grace period either.
    this.purgeDelayMs = seed % 2 === 0 ? HOUR_MS : 0;
    this.allowsGaps = seed % 4 >= 2;
    this.writers = [{ backup: this.newBackup(this.store) }, { backup: this.newBackup(this.store) }];
    this.site.store.after = (operation) => {
      this.hasChanged ||= operation === 'put' || operation === 'delete';
    };
  }

  async run(): Promise<void> {
    const { site, store, cluster } = this;
    for (let step = 0; step < STEPS || store.isBusy; step++) {
      if (step < STEPS) await this.act();
      await store.step();
      if (this.hasChanged) await this.check(site.store);
      this.hasChanged = false;
    }
    cluster.backup = this.newBackup(site.store);
    await cluster.settle();
    await cluster.settle(DAY_MS);
    for (const stream of cluster.streams.values()) this.reported.set(stream, stream.tail.index);
    await this.check(site.store);
    assert.deepEqual([cluster.backup.status().problems, site.keys('delta'), site.keys('manifest').length], [[], [], 2]);
    const removed = this.removals.map(({ stream, counter }) => ({ stream, counter: counter - 1 }));
    for (const { stream, counter } of [...this.erasures, ...removed])
      assert.deepEqual(await site.holding(markerOf(stream, counter)), [], markerOf(stream, counter));
  }

  private below(limit: number): number {
    return Math.floor(this.random() * limit);
  }

  private newBackup(store: ObjectStore): ContinuousBackup {
    const uniqueId = (): string =>
      this.below(2 ** 32)
        .toString(16)
        .padStart(16, '0');
    return this.cluster.newBackup({
      store,
      uniqueId,
      objectBytes: 6000,
      keepMs: KEEP_MS,
      purgeDelayMs: this.purgeDelayMs,
    });
  }

  private async act(): Promise<void> {
    const { store, writers } = this;
    this.site.nowMs += this.below(MINUTE_MS);
    if (this.below(12) === 0) this.change();
    const at = this.below(2);
    const writer = writers[at] ?? assert.fail();
    const choice = this.below(600);
    if (choice < 2) {
      store.crash(writer.uploading);
      store.crash(writer.maintaining);
      writers[at] = { backup: this.newBackup(store) };
    } else if (choice < 4 && at === 1) writer.deposed ??= this.cluster.source(true);
    else if (choice < 50 && writer.uploading?.isDone !== false)
      writer.uploading = await store.start(() => this.upload(writer));
    else if (choice > 500 && writer.maintaining?.isDone !== false)
      writer.maintaining = await store.start(() => writer.backup.maintain());
    else if (choice === 300 && this.reading?.isDone !== false)
      this.reading = await store.start(() => this.check(store).catch(unlessExpired));
  }

  private change(): void {
    const { cluster, site } = this;
    const stream = [...cluster.streams.values()][this.below(cluster.streams.size)] ?? cluster.main;
    const { firstCounter, tail } = stream;
    const counter = firstCounter + this.below(tail.nextCounter - firstCounter);
    const choice = this.below(40);
    if (choice < 2) {
      const name = `s${this.below(3)}`;
      const old = cluster.streams.get(name);
      if (old !== undefined) this.removals.push({ stream: old, counter: old.tail.nextCounter, atMs: site.nowMs });
      cluster.create(name);
    } else if (choice < 5 && counter < tail.nextCounter)
      this.erasures.push({ stream, counter, index: stream.erase(counter) });
    else if (choice < 9) {
      const held = stream.records[(this.reported.get(stream) ?? 0) - 1]?.firstCounter ?? 1;
      stream.retainFrom(this.allowsGaps ? counter : Math.min(counter, held - 1), this.below(3) > 0);
      this.removals.push({ stream, counter: stream.firstCounter, atMs: site.nowMs });
    } else
      for (let count = 1 + this.below(3); count > 0; count--)
        stream.append(markerOf(stream, stream.tail.nextCounter).padEnd(this.below(8) === 0 ? this.below(7000) : 0));
  }

  private async upload({ backup, deposed }: Writer): Promise<void> {
    assert.equal((await backup.upload(deposed ?? this.cluster.source())).kind, 'uploaded');
    for (const { incarnation, tail } of backup.status().streams) {
      const stream = this.cluster.all.get(incarnation) ?? assert.fail();
      this.reported.set(stream, Math.max(tail.index, this.reported.get(stream) ?? 0));
    }
    this.hasChanged = true;
  }

  private async check(store: ObjectStore): Promise<void> {
    const reported = new Map(this.reported);
    const [history] = await listHistories(store);
    if (reported.size === 0) return;
    assert.ok(history !== undefined);
    assert.deepEqual(history.damages, []);
    await history.contentsAt();
    for (const stream of this.cluster.all.values()) {
      const stored = history.streams.find(({ incarnation }) => incarnation === stream.incarnation);
      const old = this.removals.filter((each) => each.stream === stream && each.atMs < this.site.nowMs - KEEP_MS);
      const needed = Math.max(1, ...old.map(({ counter }) => counter));
      if (stored === undefined) {
        assert.ok(!reported.has(stream) || (old.length > 0 && needed === stream.tail.nextCounter), 'a stream is lost');
        continue;
      }
      const [first = 0, end = 0] = [stored.runs[0]?.begin.nextCounter, stored.runs.at(-1)?.tail.index];
      if (needed < stream.tail.nextCounter) assert.ok(end >= (reported.get(stream) ?? 0), 'reported records are lost');
      assert.ok(first <= (this.allowsGaps ? stream.firstCounter : needed), 'events expired early');
      await this.checkRecords(stream, stored, end);
    }
  }

  private async checkRecords(stream: ModelStream, { runs, gaps, erasures }: BucketStream, end: number): Promise<void> {
    if (!this.allowsGaps) assert.equal(runs.length, 1);
    for (const run of runs) {
      let index: number = run.begin.index;
      assert.deepEqual((await run.checkpoint()).state, Buffer.from(stream.stateAt(index)));
      for await (const records of run.records())
        for (const record of records) {
          assert.equal(record.checksum, stream.records[index++]?.checksum);
          if (record.kind !== 'events') continue;
          const counter = record.firstCounter;
          const erasure = this.erasures.find((each) => each.stream === stream && each.counter === counter);
          const isMissed = gaps.some((gap) => gap.firstCounter <= counter && counter <= gap.lastCounter);
          const isBlank = record.purgedBy !== undefined && textsOf(record).length === 0;
          if (isBlank || erasures.some(({ counters }) => counters.has(counter)))
            assert.ok(erasure !== undefined || (isMissed && this.allowsGaps), `event ${counter} is lost`);
          else assert.ok(erasure === undefined || erasure.index > end || run.lacksErasures, `event ${counter} is back`);
        }
      assert.equal(index, run.tail.index);
    }
  }
}

function markerOf({ incarnation }: ModelStream, counter: number): string {
  return `event ${incarnation} ${counter}.`;
}

function unlessExpired(error: unknown): void {
  if (!(error instanceof FlotillaError) || error.code !== 'POSITION_REMOVED') throw error;
}
