import { FlotillaError, LIMITS, present, seededRandom } from '../../../src/base/index.js';
import { compileErasureSelector } from '../../../src/codecs/index.js';
import { parseEventId } from '../../../src/event/index.js';
import type { Nack, Settlement } from '../../../src/stream/index.js';
import { type TestConsumer, TestGroup } from './test-group.js';

const NAMESPACES = ['/a', '/a', '/b', '/c', '/d', '/e'];
const NACKS: readonly Omit<Nack, 'id'>[] = [
  {},
  { retryMs: 0 },
  { retryMs: 2000 },
  { parkedFor: 'invalid' },
  { isReleased: true },
  { isReleased: true, isDeclined: true },
];

/** Runs overlapping random actions on a consumer group whose commits sometimes fail, and then drains it. */
export async function randomDeliveries(
  seed: number,
  afterStep: (group: TestGroup) => void,
  hasLimits = false,
): Promise<TestGroup> {
  const random = seededRandom(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const pick = <Item>(items: readonly Item[]): Item => present(items[below(items.length)], 'an item');
  const group = await TestGroup.create({ ackTimeoutMs: 1000, maxDeliveries: 3, backoffMaxMs: pick([0, 500, 500]) });
  const { cluster } = group;
  const members: TestConsumer[] = [];
  let hasFaults = true;
  const start = (action: Promise<unknown>): void =>
    void action.catch((error: unknown) => {
      if (!(error instanceof FlotillaError)) throw error;
    });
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
        start(handle.settle({ acknowledged: [], refused: [], extended: [], ...to(delivery.id) }));
      }
  };
  const parkAll = async (): Promise<void> => {
    const { consumers } = group.stream;
    const ids = (await consumers.jobs('a', 10, () => true)).map(({ id }) => parseEventId(id, 'id'));
    await consumers.parkNow('a', ids, () => true);
  };
  const reorder = (): Promise<void> =>
    group.stream.consumers.update('a', ({ settings: { holdOnPark: _, ...settings } }) => {
      const order = pick(['namespace', 'namespace', 'none', 'all'] as const);
      return { settings: { ...settings, order, ...(hasLimits && order !== 'none' && { holdOnPark: true }) } };
    });
  const limitRate = (max: number): Promise<void> =>
    group.stream.consumers.update('a', ({ settings: { rateLimit: _, ...settings } }) => ({
      settings: max === 0 ? settings : { ...settings, rateLimit: { max, perMs: max === 1 ? 100 : 1100 } },
    }));
  const erase = (): Promise<unknown> => {
    const selector = compileErasureSelector({ filter: { globs: [pick(NAMESPACES)] } });
    return group.stream.eraser.erase({ selector, account: '', reason: '' });
  };
  const weighted: [weight: number, action: () => unknown][] = [
    [
      8,
      () =>
        group.append(
          NAMESPACES.map(() => pick(NAMESPACES)),
          seed % 3 === 0 ? 20_000 : 0,
        ),
    ],
    [8, () => start(join())],
    [12, () => respond((id) => ({ acknowledged: [id] }))],
    [20, () => respond((id) => ({ refused: [{ id, ...pick(NACKS) }] }))],
    [8, () => cluster.advance(pick([20, 150, 700]))],
    [2, () => start(group.stream.consumers.retryNow('a', undefined, () => true))],
    [3, () => start(parkAll())],
    [5, () => start(reorder())],
    [2, () => start(erase())],
    [1, () => start(group.stream.changeSettings({ maxEvents: pick([5, 50]) }))],
    [1, () => start(group.stream.consumers.change({ action: 'reset', name: 'a', position: 0 }))],
  ];
  if (hasLimits)
    weighted.push(
      [4, () => respond((id) => ({ refused: [{ id, isPostponed: true, retryMs: pick([0, 300]) }] }))],
      [4, () => respond((id) => ({ refused: [{ id, parkedFor: 'invalid' }] }))],
      [6, () => start(group.unpark(below(3) > 0, () => below(3) > 0))],
      [3, () => start(limitRate(pick([0, 1, 5])))],
      [6, () => start(group.cancel(group.stream.state.lastCounter - below(8)))],
    );
  const actions = weighted.flatMap(([weight, action]) => new Array<typeof action>(weight).fill(action));

  injectFaults();
  for (let step = 0; step < 200; step++) {
    if (step === 120) await group.failOver().then(injectFaults);
    await pick(actions)();
    for (let turns = pick([0, 1, 3, 12]); turns > 0; turns--) await cluster.turn();
    afterStep(group);
  }
  hasFaults = false;
  await cluster.advance(2000);
  for (const { handle } of members) handle.leave(true);
  await cluster.advance(2000 + LIMITS.leaseGraceMs);
  const last = await group.join();
  if (hasLimits) await group.finish(group.unpark(true));
  // Longer than the period of a rate limit.
  const idleMs = 1200;
  for (let round = 0; round < 5; round++) await group.work(last, undefined, undefined, idleMs);
  return group;
}
