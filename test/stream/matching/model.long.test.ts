import assert from 'node:assert/strict';
import { test } from 'node:test';
import { finish, seededRandom } from '../../../src/base/index.js';
import { compileNamespaces } from '../../../src/event/index.js';
import { batchesOf, compileFilter, eventsOf, packBody } from '../../../src/wire/index.js';
import { TestCluster } from '../../support/fakes/test-cluster.js';
import { scaled } from '../../support/scale.js';
import { finished, member, type Receiver, tail } from './consumers.js';

const COMPONENTS = ['a', 'b', 'B', 'c1', '.d'];
const PATTERNS = ['a', 'b', 'c1', '*', '*', '**', 'c?', '[ab]'];
const STEPS = 250;

interface Consumer {
  readonly receiver: Receiver;
  readonly terms: object;
  readonly scope?: readonly string[] | undefined;
  readonly limit?: number | undefined;
  /** The name of its consumer group, if it has one. */
  readonly group?: string;
}

async function run(seed: number): Promise<number> {
  const random = seededRandom(seed);
  const chance = (share: number): boolean => random() < share;
  const pick = <Each>(all: readonly Each[]): Each => all[Math.floor(random() * all.length)] as Each;
  const path = (parts: readonly string[]): string =>
    Array.from({ length: pick([1, 2, 2, 3]) }, () => `/${pick(parts)}`).join('');
  const newTerms = () => ({
    globs: chance(0.15) ? [] : Array.from({ length: pick([1, 1, 2]) }, () => path(PATTERNS)),
    exclude: chance(0.2) ? [path(PATTERNS)] : [],
    types: chance(0.2) ? [pick(['x', 'y'])] : [],
    where: chance(0.15) ? ['data.n >= 5'] : [],
    ignoreCase: chance(0.2),
    ...(chance(0.2) && { tags: [pick(['t:1', 't:2'])] }),
  });
  // Consumers often share a filter, and then also their matches.
  const common = [newTerms(), newTerms(), { ...newTerms(), globs: ['/**'] }];
  const newEvent = (padding: number) => ({
    namespace: path(COMPONENTS),
    type: pick(['x', 'y']),
    tags: chance(0.5) ? [pick(['t:1', 't:2'])] : [],
    contentType: 'application/json',
    data: Buffer.from(JSON.stringify({ n: Math.floor(random() * 10), padding: 'p'.repeat(padding) })),
  });

  const cluster = new TestCluster({ cacheBytes: pick([2000, 2 ** 24, 2 ** 24]) });
  await cluster.elect(1);
  const leader = cluster.stream(1);
  Object.assign(cluster.node(1).clock, { isBusy: () => seed % 2 === 0 });
  const consumers: Consumer[] = [];
  const left = new Set<Consumer>();
  for (let step = 0; step < STEPS; step++) {
    const terms = chance(0.6) ? pick(common) : newTerms();
    const some = consumers.length === 0 ? undefined : pick(consumers);
    const action = random();
    if (action < 0.12) {
      const [scope, limit] = [chance(0.2) ? [path(PATTERNS)] : undefined, chance(0.15) ? 20 : undefined];
      const request = { filter: terms, packed: chance(0.4), ...(limit && { limit }) };
      consumers.push({ receiver: tail(cluster.stream(pick([1, 1, 2, 3])), request, scope), terms, scope, limit });
    } else if (action < 0.16) {
      const group = `g${step}`;
      consumers.push({ receiver: await finished(cluster, member(leader, group, terms)), terms, group });
    } else if (action < 0.22) some?.receiver.stall();
    else if (action < 0.3) some?.receiver.resume();
    else if (action < 0.32 && some !== undefined && some.group === undefined) {
      some.receiver.leave();
      left.add(some);
    } else if (action < 0.34) cluster.holds = ({ to }) => to === 3;
    else if (action < 0.4) cluster.deliver();
    else if (action < 0.5) await cluster.advance(pick([1, 5, 30]));
    else
      for (let batches = pick([1, 1, 3]); batches > 0; batches--) {
        const padding = chance(0.01) ? 150_000 : 0;
        void leader.submit(packBody(Array.from({ length: pick([1, 1, 2, 5]) }, () => newEvent(padding))));
      }
    await (chance(0.5) ? cluster.settle() : cluster.turn());
  }
  cluster.deliver();
  for (const { receiver } of consumers) receiver.resume();
  await cluster.advance(5000);

  const records = await finished(cluster, Promise.resolve(leader.group.read(1, leader.group.commitIndex, 2 ** 30)));
  const log = records.flatMap((record) => (record.eventCount > 0 ? batchesOf(record).flatMap((b) => eventsOf(b)) : []));
  assert.equal(log.length, leader.state.lastCounter);
  let received = 0;
  for (const consumer of consumers) {
    const { receiver, terms, scope, limit, group } = consumer;
    const { namespaces, condition } = compileFilter(terms);
    const permitted = scope && compileNamespaces({ globs: scope });
    const expected = log
      .filter(({ namespace }) => namespaces.matches(namespace) && permitted?.matches(namespace) !== false)
      .filter((event) => condition === undefined || finish(condition(event)))
      .map(({ id }) => id.counter)
      .slice(0, left.has(consumer) ? receiver.counters.length : limit);
    const what = JSON.stringify({ terms, scope, limit, group });
    // A consumer group keeps only the order of each namespace.
    const counters = group === undefined ? receiver.counters : receiver.counters.toSorted((a, b) => a - b);
    assert.deepEqual(counters, expected, what);
    if (!left.has(consumer)) assert.equal(receiver.failure, undefined, what);
    if (group !== undefined) assert.equal(leader.state.groups.get(group)?.position, log.length, what);
    receiver.leave();
    received += counters.length;
  }
  return received;
}

for (let seed = 1; seed <= scaled(12, 400); seed++)
  test(`consumers that join, fall behind and catch up get what a plain scan finds (seed ${seed})`, async () => {
    assert.ok((await run(seed)) > 0);
  });
