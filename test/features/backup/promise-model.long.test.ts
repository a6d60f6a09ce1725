/**
 * Tests a node under random bucket faults. If `doctor` and `backups verify` report nothing, a restore has every event
 * up to the reported position, and none whose erasure was uploaded. Once the faults end, both report nothing, and the
 * position reaches the last event. A seed fixes the steps, but the requests that fail also depend on timing.
 */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { HistoryWriter } from '../../../src/backup/bucket/history-writer.ts';
import { consecutive, FlotillaError, LIMITS, seededRandom } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { batchesOf, eventsOf } from '../../../src/codecs/index.ts';
import type { Store } from '../../../src/node/index.ts';
import { generateBackupKey } from '../../../src/object-store/index.ts';
import { restoreFrom, verifyBackupHistory } from '../../../src/offline/index.ts';
import { planRestore } from '../../../src/offline/restore/restore-plan.ts';
import { StreamRestore } from '../../../src/offline/restore/restore-stream.ts';
import { counterOf, idsOf } from '../../offline/ancestry-fixture.ts';
import { momentBetween } from '../../offline/restore-fixture.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { FaultyBucket } from './faulty-bucket.ts';
import { backupFindings, backupFixture, untilBackedUp } from './fixture.ts';

const STEPS = 60;
const { BACKUP_SEED, BACKUP_SEEDS } = process.env;
const FIRST_SEED = Number(BACKUP_SEED ?? scaled(1, Date.now() % 1_000_000_000));
const SEEDS = Number(BACKUP_SEEDS ?? (BACKUP_SEED === undefined ? scaled(6, 200) : 1));
const SHORT_LIMITS = { backupDeltas: 4, backupSmallObjects: 3, backupRecheckMs: 1000, backupAuditMs: 3000 };
const FAULT_RATES = [
  { failure: 0, wrongReply: 0 },
  { failure: 0.1, wrongReply: 0 },
  { failure: 0, wrongReply: 0.3 },
  { failure: 0.03, wrongReply: 0.1 },
  { failure: 1, wrongReply: 0 },
];

interface ModelStream {
  readonly name: string;
  readonly events: { readonly id: string; erasure?: string }[];
  /** What the cluster last reported: the position, and the ids of the uploaded erasures. */
  reported: { readonly lastCounter: number; readonly erasures: readonly string[] };
  isDeleted?: boolean;
}

class World {
  readonly bucket: FaultyBucket;
  readonly verdicts = { silent: 0, reported: 0 };
  private readonly fixture: ReturnType<typeof backupFixture>;
  private readonly random: () => number;
  private readonly backupKey: string | undefined;
  private readonly purgeDelay: string;
  private readonly streams: ModelStream[] = [];
  private store: Store | undefined;

  constructor(context: TestContext, seed: number) {
    this.fixture = backupFixture(context);
    this.random = seededRandom(seed);
    this.bucket = new FaultyBucket(context, this.fixture.url, seededRandom(-seed));
    this.backupKey = this.pick([undefined, generateBackupKey()]);
    this.purgeDelay = this.pick(['1ms', '400ms', '1d']);
    this.add('default');
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.random() * items.length)] as Item;
  }

  async restart(): Promise<void> {
    await this.store?.close();
    const key = this.backupKey && { 'backup-key': this.backupKey };
    this.store = await this.fixture.open({ 'backup-interval': '20ms', 'backup-purge-delay': this.purgeDelay, ...key });
  }

  async append({ name, events } = this.pick(this.live)): Promise<void> {
    const receipt = await this.client.forStream(name).append([{ namespace: '/a' }, { namespace: '/a' }]);
    events.push(...receipt.ids().map((id) => ({ id })));
  }

  async erase(): Promise<void> {
    const { name, events } = this.pick(this.live);
    const event = this.pick(events.filter(({ erasure }) => erasure === undefined));
    if (event === undefined) return;
    const client = this.client.forStream(name);
    // While the bucket fails, the erasure covers only the stream.
    const erasure = await client.erase({ ids: [event.id] }).catch(async (error) => {
      assert.match(`${error.code} ${error.message}`, /^OUTCOME_UNKNOWN .*is incomplete \(events: at least 1,/);
      return (await client.erasures().next()).value;
    });
    event.erasure = String(erasure.id);
  }

  async changeStreams(): Promise<void> {
    const [, oldest, second] = this.live;
    if (oldest === undefined || second === undefined)
      return void (await this.client.createStream(this.add(`stream-${this.streams.length}`)));
    await this.readReports();
    await this.client.deleteStream(oldest.name);
    oldest.isDeleted = true;
  }

  changeFaults(): void {
    this.bucket.rates = this.pick(FAULT_RATES);
    this.bucket.deliverLate();
  }

  damage(): void {
    // The loss of a new object is harder to notice.
    this.bucket.damage(this.pick(['lose', 'corrupt']), this.random() ** 3);
  }

  putBack(): void {
    this.bucket.putBack();
  }

  /** Returns what `doctor` or `backups verify` reports. If that is nothing, it compares a restore with the model. */
  async check(): Promise<string> {
    const findings = await backupFindings(this.client);
    await this.readReports();
    const url = this.bucket.snapshot();
    const { problems, incomplete } = findings === '' ? await this.verify(url) : { problems: findings, incomplete: [] };
    this.verdicts[problems === '' ? 'silent' : 'reported']++;
    if (problems !== '') return problems;
    const restored = await this.restore(url);
    for (const { name, events, reported, isDeleted } of this.streams) {
      if (incomplete.includes(name) || reported.lastCounter === 0) continue;
      const counters = (isDeleted ? await this.restore(url, name) : restored).get(name) ?? [];
      for (const { id, erasure } of events) {
        const isRestored = counters.includes(counterOf(id));
        if (erasure === undefined) assert.ok(isRestored || counterOf(id) > reported.lastCounter, `${name} lacks ${id}`);
        else assert.ok(!isRestored || !reported.erasures.includes(erasure), `${name} has the erased ${id}`);
      }
    }
    return '';
  }

  async recover(): Promise<void> {
    this.bucket.rates = { failure: 0, wrongReply: 0 };
    this.bucket.deliverLate();
    this.bucket.putBack();
    const isUploaded = ({ events, reported }: ModelStream): boolean =>
      reported.lastCounter === counterOf(events.at(-1)?.id) &&
      events.every(({ erasure }) => erasure === undefined || reported.erasures.includes(erasure));
    let problems = '';
    const hasRecovered = async (): Promise<boolean> => {
      await momentBetween();
      this.bucket.acknowledgeLoss();
      problems = await this.check();
      return problems === '' && this.live.every(isUploaded);
    };
    await until('the backup has recovered', hasRecovered, { state: () => problems || JSON.stringify(this.live) });
    await this.store?.close();
    const [dataDir, backupDirectory] = [this.fixture.path('restored'), this.bucket.snapshot()];
    await restoreFrom({ backupDirectory, backupKey: this.backupKey, dataDir, actor: FIRST_ACTOR });
    const { client } = await this.fixture.open({}, { dataDir, backupUrl: undefined, flags: {} });
    for (const { name, events } of this.live) {
      const expected = events.flatMap(({ id, erasure }) => (erasure === undefined ? id : []));
      assert.deepEqual(await idsOf(client.forStream(name).read()), expected);
    }
  }

  private async readReports(): Promise<void> {
    const { streams } = await this.client.backupStatus();
    for (const each of this.live) {
      const erasures: string[] = [];
      for await (const erasure of this.client.forStream(each.name).erasures()) {
        // An interrupted erasure stays pending, although restores apply its uploaded record.
        const isApplied = erasure.complete
          ? ((await erasure.backupProgress())?.state ?? 'pending') !== 'pending'
          : ((await erasure.poll()).backup?.hiddenThrough ?? 0) >= erasure.id;
        if (isApplied) erasures.push(String(erasure.id));
      }
      each.reported = { lastCounter: streams.find(({ stream }) => stream === each.name)?.lastCounter ?? 0, erasures };
    }
  }

  /** A stream that was deleted during an outage stays `incomplete`, which excuses no other stream. */
  private async verify(url: string): Promise<{ problems: string; incomplete: string[] }> {
    try {
      const { damages, missingStreams, streams } = await verifyBackupHistory({ url, backupKey: this.backupKey });
      const stale = streams.filter(({ confirmed }) => !confirmed);
      const behind = stale.flatMap(({ stream, deletedAt }) => (deletedAt === null ? `${stream} is behind` : []));
      const gaps = streams.flatMap((each) => (each.gaps ? `${each.stream} has gaps` : []));
      const problems = streams.length === 0 ? 'no streams' : [...damages, ...missingStreams, ...behind, ...gaps].join();
      return { problems, incomplete: stale.map(({ stream }) => stream) };
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      return { problems: error.message, incomplete: [] };
    }
  }

  /** Returns the counters of the events that a restore writes, by stream. */
  private async restore(backupDirectory: string, sourceStream?: string): Promise<Map<string, number[]>> {
    const plan = await planRestore({ backupDirectory, backupKey: this.backupKey, sourceStream });
    const restored = new Map<string, number[]>();
    for (const log of plan.logs) {
      const counters: number[] = [];
      for await (const records of (await StreamRestore.prepare(log, plan)).records())
        for (const batch of records.flatMap((record) => (record.kind === 'events' ? batchesOf(record) : [])))
          for (const { id, namespace } of eventsOf(batch)) if (namespace === '/a') counters.push(id.counter);
      restored.set(log.summary.stream, counters);
    }
    return restored;
  }

  private add(name: string): string {
    this.streams.push({ name, events: [], reported: { lastCounter: 0, erasures: [] } });
    return name;
  }

  get live(): ModelStream[] {
    return this.streams.filter(({ isDeleted }) => !isDeleted);
  }

  get client(): FlotillaClient {
    return this.store?.client ?? assert.fail();
  }
}

/** With an even seed, stored objects are also lost or corrupted until they are put back. */
async function runSeed(context: TestContext, seed: number): Promise<World['verdicts']> {
  captureWarnings(context);
  const limits = { ...LIMITS };
  const world = new World(context, seed);
  Object.assign(LIMITS, SHORT_LIMITS);
  context.after(() => Object.assign(LIMITS, limits));
  const damage = seed % 2 === 0 ? 3 : 0;
  const weights = { append: 14, erase: 3, changeStreams: 3, changeFaults: 4, check: 8, restart: 1, damage, putBack: 1 };
  const choices = Object.entries(weights).flatMap(([name, weight]) => new Array(weight).fill(name));
  const steps = Array.from({ length: STEPS }, () => world.pick<keyof typeof weights>(choices));
  try {
    for (const step of ['restart', ...steps, 'recover'] as const) {
      world.bucket.trace.push(`STEP ${step}`);
      await world[step]();
      // This allows an upload, and `doctor` lists the bucket at most once per interval.
      await momentBetween();
    }
  } catch (cause) {
    throw new Error(`${cause}\n${world.bucket.trace.slice(-100).join('\n')}`, { cause });
  }
  context.diagnostic(JSON.stringify(world.verdicts));
  return world.verdicts;
}

test('a backup that reports success can be restored, and it recovers when the faults end', async (context) => {
  const all: World['verdicts'][] = [];
  for (const seed of consecutive(FIRST_SEED, SEEDS))
    await context.test(`BACKUP_SEED=${seed}`, async (own) => void all.push(await runSeed(own, seed)));
  if (BACKUP_SEED === undefined) assert.ok(all.some(({ silent, reported }) => silent > 1 && reported > 1));
});

/** No later delta reveals this loss, and an idle node does not list the bucket. */
async function withLastUploadLost(context: TestContext): Promise<World> {
  captureWarnings(context);
  const world = new World(context, 1);
  for (const step of ['restart', 'changeStreams', 'changeStreams'] as const) await world[step]();
  // Otherwise, the lost upload could be the one that confirms a new stream, and `backups verify` would notice.
  await until('the backup reports nothing', async () => (await world.check()) === '');
  await world.append(world.live[1]);
  await untilBackedUp(world.client);
  const rounds = context.mock.method(HistoryWriter.prototype, 'upload');
  await until('the node is idle', () => rounds.mock.callCount() > 2);
  world.bucket.damage('lose', 0);
  return world;
}

test('the promise holds for a stream that is deleted after its last upload was lost', async (context) => {
  const world = await withLastUploadLost(context);
  await world.changeStreams();
  await until('the backup reports nothing else', async () => (await world.check()) === '');
});

test('the model detects a planted bug: doctor does not compare the bucket with the positions', async (context) => {
  const world = await withLastUploadLost(context);
  context.mock.method(HistoryWriter.prototype, 'check', async () => undefined);
  await assert.rejects(world.check(), /stream-1 lacks/);
});
