/** Months of a worker's life in virtual time. `test/cluster/workers/model.test.ts` covers crashes of real processes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { present, seededRandom } from '../../../src/base/index.ts';
import type { Delivery } from '../../../src/client/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';
import { captureCodedWarnings } from '../../support/warnings.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MAX_AGE_MS = 30 * DAY_MS;
const DAILY_LIMIT = 6;

interface Plan {
  readonly namespace: string;
  readonly expiresMs: number;
  isReplay?: true;
  dueMs: number;
  outcome?: 'handled' | 'parked';
}

class Model {
  readonly plans: Plan[] = [];
  readonly violations: string[] = [];
  readonly below: (count: number) => number;
  private readonly startsMs: number[] = [];
  private readonly now: () => number;
  private readonly lifeMs: number;

  constructor(seed: number, now: () => number, lifeMs: number) {
    this.lifeMs = lifeMs;
    const random = seededRandom(seed);
    this.below = (count) => Math.floor(random() * count);
    this.now = now;
  }

  newJobs(): { namespace: string; data: string }[] {
    return Array.from({ length: 1 + this.below(12) }, () => {
      const namespace = `/${this.below(20)}`;
      return {
        namespace,
        data: String(this.plans.push({ namespace, expiresMs: this.now() + this.lifeMs, dueMs: 0 }) - 1),
      };
    });
  }

  replay(numbers: readonly number[]): void {
    for (const number of numbers) Object.assign(this.plans[number], { outcome: undefined, isReplay: true });
  }

  count(outcome: Plan['outcome']): number {
    return this.plans.filter((plan) => plan.outcome === outcome).length;
  }

  async handle(delivery: Delivery): Promise<void> {
    const [number, nowMs] = [Number(delivery.event.text()), this.now()];
    const plan = present(this.plans[number], 'the job was planned');
    // A replay has lost its place in the order.
    const earlier = this.plans
      .slice(0, plan.isReplay ? 0 : number)
      .filter(({ namespace, isReplay }) => namespace === plan.namespace && !isReplay);
    const broken = {
      'runs again': plan.outcome !== undefined,
      'runs early': nowMs < plan.dueMs,
      'exceeds the limit': nowMs - (this.startsMs.at(-DAILY_LIMIT) ?? 0) < DAY_MS,
      'overtakes a job': earlier.some(({ outcome, expiresMs }) => outcome === undefined && expiresMs > nowMs),
    };
    for (const [rule, isBroken] of Object.entries(broken)) if (isBroken) this.violations.push(`job ${number} ${rule}`);
    this.startsMs.push(nowMs);
    const choice = this.below(10);
    if (choice === 0) throw new Error('the provider is down');
    if (choice <= 3) {
      const afterMs = (1 + this.below(5)) * 7 * DAY_MS;
      plan.dueMs = nowMs + afterMs;
      return await delivery[choice === 1 ? 'retry' : 'postpone']({ afterMs });
    }
    plan.outcome = choice <= 6 ? 'parked' : 'handled';
    if (plan.outcome === 'parked') await delivery.park('invalid');
  }
}

for (let seed = 1; seed <= scaled(4, 20); seed++) {
  const expires = seed % 4 === 1 || seed % 4 === 2;
  const fate = expires ? 'reported as expired' : 'kept by default';
  test(`over months, every job is handled, parked or ${fate} (seed ${seed})`, async (context) => {
    const warnings = captureCodedWarnings(context);
    await using cluster = await startTestCluster({ nodes: seed % 2 === 0 ? 3 : 1 });
    const { client } = cluster;
    const model = new Model(seed, () => cluster.now(), expires ? MAX_AGE_MS : Number.POSITIVE_INFINITY);
    await client.setStream({ maxAgeMs: MAX_AGE_MS, ...(expires && { keepUnfinished: false }) });
    const rateLimit = { max: DAILY_LIMIT, perMs: DAY_MS };
    const group = client.group('g', { glob: '/*', rateLimit, backoffMs: 5 * HOUR_MS, backoffMaxMs: DAY_MS });
    await group.create();
    const stop = new AbortController();
    const worker = group.run((job) => model.handle(job), { signal: stop.signal, onFailure: () => undefined });
    const replay = async (): Promise<number> => {
      const parked = [];
      for await (const each of group.parked()) parked.push(each);
      model.replay(parked.map(({ event }) => Number(event.text())));
      return parked.length && (await group.replayParked({ limit: parked.length }));
    };
    let reported = 0;
    const diagnose = async (): Promise<void> => {
      await group.info();
      reported = Number(/has lost (\d+)/.exec(JSON.stringify(await client.diagnose()))?.[1] ?? reported);
    };
    for (let round = 0; round < 26; round++) {
      const isBusy = round < 22;
      if (round < 18 && model.below(4) === 0) await replay();
      if (isBusy) await client.append(model.newJobs());
      await (model.below(6) === 0 ? group.pause() : group.resume());
      await cluster.advanceTime((isBusy ? model.below(72) : 100) * HOUR_MS + 60_000);
      if (model.below(3) === 0) await cluster.restart(present(cluster.leader(), 'there is a leader'));
      await until('the worker is connected', async () => (await group.info()).members.length === 1);
      await diagnose();
    }
    stop.abort();
    await worker;
    assert.ok((await replay()) > 0);
    for (let round = 0; round < 8; round++) {
      await cluster.advanceTime(100 * HOUR_MS);
      if (round % 4 === 3) await cluster.restart(present(cluster.leader(), 'there is a leader'));
      await diagnose();
    }
    const { acknowledged, skipped, backlog } = await group.info();
    const open = model.count(undefined);
    const lost = expires ? open : 0;
    assert.deepEqual(model.violations, []);
    assert.deepEqual([acknowledged, skipped, reported, backlog], [model.count('handled'), lost, lost, open - lost]);
    assert.ok(
      acknowledged > 0 && open > 0 && model.plans.some(({ isReplay, outcome }) => isReplay && outcome === 'handled'),
    );
    assert.equal(/FLOTILLA_SKIPPED_EVENTS/.test(warnings.join()), expires);
  });
}
