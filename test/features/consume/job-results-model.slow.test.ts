/** Waits for jobs while everything that can end a job or a wait happens at random, and checks each reported outcome. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ignoreFailure, seededRandom } from '../../../src/base/index.ts';
import type { Delivery } from '../../../src/client/index.ts';
import { startWorker } from '../../cluster/workers/jobs.ts';
import { withTestCluster } from '../../support/in-memory.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';

const STEPS = 240;
const MAX_EVENTS = 30;

/** What was attempted for a job, recorded before each attempt. `certain` is an ending that the leader has confirmed. */
interface History {
  readonly possible: Set<string>;
  certain?: string;
}

const PLANS = ['respond', 'return', 'park', 'hold'] as const;

for (let seed = 1; seed <= scaled(2, 40); seed++)
  test(
    `every waiter ends, and none reports a wrong outcome (seed ${seed})`,
    withTestCluster({ nodes: 3 }, async ({ client, connect, leader, restart, advanceTime }, context) => {
      const random = seededRandom(seed);
      const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(random() * items.length)];
      const losesJobs = seed % 2 === 0;
      await client.setStream({ maxEvents: MAX_EVENTS, keepUnfinished: !losesJobs });
      const options = { glob: '/jobs/*', order: 'none', maxDeliveries: 1000 } as const;
      const [group, other] = [client.group('ocr', options), client.group('other', options)];
      await Promise.all([group.create(), other.create()]);
      const histories = new Map<string, History>();
      const historyOf = (id: string): History =>
        histories.get(id) ?? histories.set(id, { possible: new Set() }).get(id);
      let isDraining = false;
      const handle = async (job: Delivery): Promise<void> => {
        const { id } = job.event;
        const history = historyOf(id);
        const plan = history.possible.has('JOB_PARKED') || isDraining ? 'respond' : job.event.text();
        if (plan === 'hold') return await job.postpone({ afterMs: 50 });
        const outcome = { respond: `[${id}]`, return: '[]', park: 'JOB_PARKED' }[plan];
        await client.produce({ namespace: '/results', data: 'progress', parentId: id });
        history.possible.add(outcome);
        if (plan === 'park') await job.park('planned');
        if (plan !== 'respond') return;
        await job.respond([{ namespace: '/results', data: id }]);
        history.certain = outcome;
      };
      const stops = [startWorker(group, handle), startWorker(other, (job) => job.respond([{ namespace: '/results' }]))];
      const callers = [connect().group('ocr'), connect({ followLeader: false }).group('ocr')];
      const reports: [id: string, outcome: string | undefined][] = [];
      const wait = async (id: string): Promise<void> => {
        const report: (typeof reports)[number] = [id, undefined];
        reports.push(report);
        report[1] = await pick(callers)
          .waitFor(id)
          .then(
            (events) => `[${events.map((event) => event.text())}]`,
            (error) => error.code,
          );
      };
      const ids: string[] = [];
      const enqueue = async (): Promise<void> => {
        const { id } = await client.produce({ namespace: `/jobs/${ids.length}`, data: pick(PLANS) });
        ids.push(id);
        void wait(id);
      };
      const recent = (): string => pick(ids.slice(-8));
      const cancel = async (id = recent()): Promise<void> => {
        const history = historyOf(id);
        const wasPossible = history.possible.has('JOB_CANCELLED');
        history.possible.add('JOB_CANCELLED');
        if ((await group.cancel(id)) === 'cancelled') history.certain = 'JOB_CANCELLED';
        else if (!wasPossible) history.possible.delete('JOB_CANCELLED');
      };
      const erase = async (id = recent()): Promise<void> => {
        historyOf(id).possible.add('NOT_FOUND');
        await client.erase({ ids: [id] });
      };
      const drop = async (): Promise<void> => {
        await group.dropParked().finally(() => {
          for (const { possible } of histories.values()) if (possible.has('JOB_PARKED')) possible.add('JOB_CANCELLED');
        });
      };
      const again = async (): Promise<void> => void wait(pick([recent(), pick(ids)]));
      const actions = [
        enqueue,
        enqueue,
        enqueue,
        enqueue,
        again,
        again,
        cancel,
        erase,
        drop,
        () => group.replayParked(),
      ];
      await enqueue();
      for (let step = 1; step <= STEPS; step++) {
        await pick(actions)().catch(ignoreFailure);
        if (step % 80 === 40) await restart(await until('there is a leader', () => leader()));
        await (step % 20 === 0 ? advanceTime(1000) : sleep(2));
      }
      isDraining = true;
      await until('every waiter has ended', () => reports.every(([, outcome]) => outcome !== undefined));
      await Promise.all(stops.map((stop) => stop()));

      const counts: Record<string, number> = {};
      for (const [id, outcome = ''] of reports) {
        const kind = outcome.replace(/\d+/, 'response');
        counts[kind] = (counts[kind] ?? 0) + 1;
        const { possible, certain = outcome } = historyOf(id);
        if (outcome === 'POSITION_REMOVED') await assert.rejects(client.get(id), { code: 'POSITION_REMOVED' });
        else if (outcome === 'NOT_FOUND') assert.ok(losesJobs || possible.has(outcome), `${id} was not deleted`);
        else assert.ok(possible.has(outcome), `${id}: ${outcome} is none of ${[...possible]}`);
        if (outcome.startsWith('[') || outcome === 'JOB_CANCELLED') assert.equal(outcome, certain, id);
      }
      context.diagnostic(JSON.stringify(counts));
      for (const kind of ['[response]', '[]', 'JOB_PARKED', 'JOB_CANCELLED']) assert.ok(counts[kind] > 0, kind);
    }),
  );
