import assert from 'node:assert/strict';
import { FlotillaError, LIMITS, present, seededRandom } from '../../../src/base/index.ts';
import { compileErasureSelector, packBody } from '../../../src/codecs/index.ts';
import { type Event, type NewEvent, parseEventId } from '../../../src/event/index.ts';
import type { StoredFilter } from '../../../src/state-machines/stream/index.ts';
import type { Nack, Settlement } from '../../../src/stream/index.ts';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.ts';
import { AcceptedJobs } from './accepted-jobs.ts';
import { BY_TENANT, priorities } from './queue-settings.ts';
import { type TestConsumer, TestGroup } from './test-group.ts';

const NAMESPACES = ['/a', '/a', '/b', '/c', '/d', '/e'];
const NACKS: readonly Omit<Nack, 'id'>[] = [
  {},
  { retryMs: 0 },
  { retryMs: 2000 },
  { parkedFor: 'invalid' },
  { isReleased: true },
  { isReleased: true, isDeclined: true },
];

/**
 * `limits` adds rate limits, held keys, replays and cancellations. `retention` also keeps the stream at its max-bytes,
 * deletes consumer groups and repeats elections. `filters` changes every term of the filter instead. With
 * `hasQueues`, priorities and fairness change too.
 */
export type Mix = 'plain' | 'limits' | 'retention' | 'filters';

const TERMS: readonly Partial<StoredFilter>[] = [
  {},
  { globs: ['/a', '/b'] },
  { globs: ['/b', '/c', '/d'] },
  { exclude: ['/a'] },
  { types: ['mail'] },
  { types: ['invoice', 'mail'] },
  { tags: ['size:0'] },
  { where: ['metadata.rank > 1'] },
  { anyOf: [{ types: ['invoice'] }, { globs: ['/a'], tags: ['size:1'] }] },
];

/** Gives the events of a batch different values for each term. */
function termsAt(at: number): Partial<NewEvent> {
  const metadata = new Map([['rank', `${at}`]]);
  return { type: ['mail', 'invoice', 'other'][at % 3], tags: [`size:${at % 2}`], metadata };
}

function ignoreRefusal(error: unknown): void {
  if (!(error instanceof FlotillaError)) throw error;
}

/** These reasons claim that the consumers are busy. */
const BUSY = [undefined, 'consumer', 'no-consumer', 'priority', 'max-in-flight'];

/** Lets a new consumer work until it is idle. Every job that still waits must then name another reason. */
async function checkIdleSlots(group: TestGroup, accepted: AcceptedJobs): Promise<void> {
  const member = await group.join();
  let unexplained: string[];
  do {
    accepted.end(await group.work(member));
    unexplained = [];
    for (const at of accepted.open.slice(-20)) {
      const { state, reason } = (await group.finish(group.job(at))) ?? {};
      if ((state === 'waiting' || state === 'retrying') && BUSY.includes(reason)) unexplained.push(`${at}: ${reason}`);
    }
    // A job may have been on its way to the consumer.
    await group.cluster.advance(200);
  } while (member.inbox.length > 0);
  assert.deepEqual(unexplained, [], 'jobs wait beside an idle consumer');
  member.handle.leave(true);
}

/**
 * Runs overlapping random actions on a consumer group whose commits sometimes fail, drains it, and checks that it has
 * lost no job. `keepUnfinished` is never set.
 */
export async function randomDeliveries(
  seed: number,
  afterStep: (group: TestGroup) => void,
  mix: Mix,
  hasQueues = false,
): Promise<TestGroup> {
  const hasLimits = mix !== 'plain';
  const accepted = new AcceptedJobs();
  const random = seededRandom(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const pick = <Item>(items: readonly Item[]): Item => present(items[below(items.length)], 'an item');
  const filter = mix === 'retention' && { filter: { ...GROUP_SETTINGS.filter, exclude: ['/other'] } };
  const backoffMaxMs = pick([0, 500, 500]);
  const group = await TestGroup.create({ ackTimeoutMs: 1000, maxDeliveries: 3, backoffMaxMs, ...filter });
  const stored = group.state.settings;
  const maxBytes = seed % 3 === 0 ? 600_000 : 30_000;
  const { cluster } = group;
  const members: TestConsumer[] = [];
  let hasFaults = true;
  const start = (action: Promise<unknown>): void => void action.catch(ignoreRefusal);
  const injectFaults = (): void => {
    const { consumers } = group.stream;
    const { clock, budget } = consumers['options'];
    const append = consumers['append'];
    // Without spare memory, long lanes are deferred.
    if (seed % 3 === 0) budget.groupMemory.changed(LIMITS.groupsBytes);
    Reflect.set(consumers, 'append', async (...entry: Parameters<typeof append>) => {
      if (!hasFaults || below(5) > 0) return await append(...entry);
      await new Promise<void>((resolve) => clock.after(pick([0, 100]), resolve));
      throw new FlotillaError('NOT_READY', 'the write failed');
    });
  };
  const join = async (): Promise<void> => {
    const inbox: TestConsumer['inbox'] = [];
    const handle = await group.stream.consumers.join('a', {
      address: '',
      kind: pick(['tracking', 'pool'] as const),
      deliver: (some) => void inbox.push(...some),
      follows: () => below(4) > 0,
      ended: () => undefined,
    });
    handle.grant(4);
    members.push({ handle, inbox });
    if (members.length > 2) members.shift()?.handle.leave(pick([true, false]));
  };
  const respond = (to: (id: number) => Partial<Settlement>): void => {
    for (const { handle, inbox } of members)
      for (const delivery of inbox.splice(0, 1)) {
        if (below(5) === 0) inbox.push(delivery);
        handle.grant(pick([0, 1, 2]));
        const answers = { acknowledged: [], refused: [], extended: [], ...to(delivery.id) };
        const ended = answers.acknowledged.map(() => delivery.event.id.counter);
        start(accepted.endBy(ended, handle.settle(answers)));
      }
  };
  const parkAll = async (): Promise<void> => {
    const { consumers } = group.stream;
    const ids = (await consumers.jobs('a', 10, () => true)).map(({ id }) => parseEventId(id, 'id'));
    await consumers.parkNow('a', ids, () => true);
  };
  const reorder = (): Promise<void> =>
    group.stream.consumers.changes.update('a', ({ settings: { holdOnPark: _, ...settings } }) => {
      const order = pick(['namespace', 'namespace', 'none', hasQueues ? 'none' : 'all'] as const);
      return { settings: { ...settings, order, ...(hasLimits && order !== 'none' && { holdOnPark: true }) } };
    });
  const limitRate = (max: number): Promise<void> =>
    group.stream.consumers.changes.update('a', ({ settings: { rateLimit: _, ...settings } }) => ({
      settings: max === 0 ? settings : { ...settings, rateLimit: { max, perMs: max === 1 ? 100 : 1100 } },
    }));
  const changeQueues = (): Promise<void> =>
    group.stream.consumers.changes.update('a', ({ settings: { priorities: _, fairness: __, ...settings } }) => {
      const limits = pick([{}, {}, { maxInFlight: 1 }, { rateLimit: { max: 3, perMs: pick([100, 1100]) } }]);
      const urgent = below(2) === 0 && { priorities: priorities('/b', pick(['/a', '/c'])) };
      const fair = below(4) > 0 && { fairness: { ...BY_TENANT, ...limits } };
      return { settings: { ...settings, ...urgent, ...fair } };
    });
  const changeFilter = (terms: Partial<StoredFilter>): Promise<void> =>
    group.stream.consumers.changes.update('a', ({ settings }) => ({
      settings: { ...settings, filter: { ...stored.filter, ...terms } },
    }));
  const replayMissed = (): Promise<number> => group.stream.consumers.changes.resolveMissed('a', true, () => undefined);
  const checkUnacknowledged = async (): Promise<void> => {
    for (const counter of accepted.open) {
      const job = await group.finish(group.job(counter).catch(ignoreRefusal));
      if (accepted.open.includes(counter)) assert.notEqual(job?.state, 'finished', `job ${counter} never ran`);
    }
  };
  const erase = async (): Promise<void> => {
    const namespace = pick(NAMESPACES);
    const selector = compileErasureSelector({ filter: { globs: [namespace] } });
    accepted.end(accepted.in(namespace));
    // It also covers the jobs that are appended while it waits for its turn.
    await group.stream.eraser.erase({ selector, account: '', reason: '' });
    accepted.end(accepted.in(namespace));
  };
  const append = async (): Promise<void> => {
    const namespaces = NAMESPACES.map(() => pick(NAMESPACES));
    const data = new Uint8Array(seed % 3 === 0 ? 20_000 : 0);
    const events = namespaces.map((namespace, at) => ({ namespace, data, ...(mix === 'filters' && termsAt(at)) }));
    const appending = group.stream.submit(packBody(events));
    await group.run(appending.then(({ firstCounter }) => accepted.add(firstCounter, namespaces), ignoreRefusal));
  };
  const unpark = (isReplay: boolean): Promise<unknown> =>
    group.unpark(isReplay, ({ id }: Event) => {
      const isChosen = below(3) > 0;
      if (isChosen && !isReplay) accepted.end([id.counter]);
      return isChosen;
    });
  const cancel = (at: number): Promise<unknown> => accepted.endBy([at], group.cancel(at));
  const change = (action: 'create' | 'reset' | 'delete', name: string): Promise<void> => {
    const position = group.stream.first.firstCounter - 1;
    const settings = name === 'a' ? stored : { ...GROUP_SETTINGS, filter: { ...stored.filter, globs: ['/a'] } };
    return group.stream.consumers.changes.commit({ action, name, position, settings });
  };
  const recreate = async (): Promise<void> => {
    const checking = group.stream.retention.requireNoLoss('a', { action: 'delete' });
    const isRefused = await group.finish(checking.then(() => false).catch(() => true));
    if (isRefused && below(4) > 0) return;
    if (isRefused) accepted.end(accepted.in());
    await group.finish(change('delete', 'a'));
    while (group.stream.state.groups.get('a') === undefined)
      await group.finish(change('create', 'a').catch(ignoreRefusal));
  };
  const appendOthers = async (): Promise<void> => {
    const body = packBody([{ namespace: '/other', data: new Uint8Array(maxBytes / 3) }]);
    await group.finish(group.stream.submit(body).catch(ignoreRefusal));
  };
  const finishAll = async (): Promise<void> => {
    await group.finish(join().catch(ignoreRefusal));
    for (let round = 0; round < 12; round++) {
      respond((id) => (below(10) === 0 ? { refused: [{ id, parkedFor: 'invalid' }] } : { acknowledged: [id] }));
      await cluster.advance(100);
    }
  };
  const failOver = (): Promise<void> => group.failOver().then(injectFaults);
  const weighted: [weight: number, action: () => unknown][] = [
    [mix === 'retention' ? 2 : 8, append],
    [8, () => start(join())],
    [12, () => respond((id) => ({ acknowledged: [id] }))],
    [20, () => respond((id) => ({ refused: [{ id, ...pick(NACKS) }] }))],
    [8, () => cluster.advance(pick([20, 150, 700]))],
    [2, () => start(group.stream.consumers.retryNow('a', undefined, () => true))],
    [3, () => start(parkAll())],
    [5, () => start(reorder())],
    [2, () => start(erase())],
    // Retention may delete the jobs that a filter has deselected.
    [mix === 'filters' ? 0 : 1, () => start(group.stream.changeSettings({ maxEvents: pick([5, 50]) }))],
    [1, () => start(change('reset', 'a'))],
  ];
  if (hasLimits)
    weighted.push(
      [4, () => respond((id) => ({ refused: [{ id, isPostponed: true, retryMs: pick([0, 300]) }] }))],
      [4, () => respond((id) => ({ refused: [{ id, parkedFor: 'invalid' }] }))],
      [6, () => start(unpark(below(3) > 0))],
      [3, () => start(limitRate(pick([0, 1, 5])))],
      [6, () => start(cancel(Math.max(1, group.stream.state.lastCounter - below(8))))],
    );
  if (hasQueues) {
    await group.finish(changeQueues());
    weighted.push([3, () => start(changeQueues())]);
  }
  if (mix === 'filters')
    weighted.push(
      [10, () => start(changeFilter({ ...pick(TERMS), ...pick(TERMS) }))],
      [6, finishAll],
      [2, () => start(replayMissed())],
      [1, checkUnacknowledged],
    );
  if (mix === 'retention') {
    await group.run(group.stream.changeSettings({ maxBytes }));
    weighted.push(
      [12, appendOthers],
      [8, finishAll],
      [1, () => start(change('create', 'b'))],
      [6, () => start(change('delete', 'b'))],
      [1, recreate],
      [3, failOver],
    );
  }
  const actions = weighted.flatMap(([weight, action]) => new Array<typeof action>(weight).fill(action));

  injectFaults();
  for (let step = 0; step < 200; step++) {
    if (step === 120) await failOver();
    await pick(actions)();
    for (let turns = pick([0, 1, 3, 12]); turns > 0; turns--) await cluster.turn();
    afterStep(group);
  }
  hasFaults = false;
  await cluster.advance(2000);
  for (const { handle } of members) handle.leave(true);
  await checkIdleSlots(group, accepted);
  await cluster.advance(2000 + LIMITS.leaseGraceMs);
  const last = await group.join();
  if (mix === 'filters') {
    // A full ledger has room once the jobs of the current filter are finished.
    await group.finish(group.unpark(true));
    await group.finish(replayMissed());
    for (let round = 0; round < 2; round++) accepted.end(await group.work(last, undefined, undefined, 1200));
    await group.finish(changeFilter({}));
    await checkUnacknowledged();
    await group.finish(replayMissed());
  }
  await group.finish(group.unpark(true));
  // Longer than the period of a rate limit.
  const idleMs = 1200;
  for (let round = 0; round < 5; round++) accepted.end(await group.work(last, undefined, undefined, idleMs));
  const { skipped, parkedLoss } = group.state;
  assert.deepEqual({ lost: accepted.open, skipped, parkedLoss }, { lost: [], skipped: 0, parkedLoss: undefined });
  return group;
}
