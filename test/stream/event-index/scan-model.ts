/** Compares each kind of query with the reference filter on a full log scan. */
import assert from 'node:assert/strict';
import { counter, finish } from '../../../src/base/index.ts';
import { batchesOf, eventsInRows, eventsOf, eventToJson } from '../../../src/codecs/index.ts';
import {
  compileConditions,
  compileNamespaces,
  compileQuery,
  type Event,
  formatEventId,
} from '../../../src/event/index.ts';
import { groupFilter } from '../../../src/stream/consumers/base/group-filters.ts';
import { IndexNotReady } from '../../../src/stream/event-index/index.ts';
import { type Stream, UNSLICED } from '../../../src/stream/index.ts';
import { dueCopiesOf, type GroupFilter } from '../../../src/stream/lookup/due-copies.ts';
import { selected } from '../../../src/stream/lookup/selected.ts';
import { readWith } from '../../service/read-fixture.ts';
import type { TestCluster } from '../../support/fakes/test-cluster.ts';
import { GAP } from '../../support/ids.ts';
import type { RandomInputs } from '../../support/selection/random-inputs.ts';
import { asDelivered, referenceFilter, scheduledNamespaceOf } from '../../support/selection/reference-filter.ts';

const addedTags = new WeakMap<TestCluster, Map<number, string[]>>();

/** Adds tags to a random range or sample of the events, and notes them for {@link scanAll}. */
export async function addRandomTags(cluster: TestCluster, leader: number, draws: RandomInputs): Promise<void> {
  const all = await scanAll(cluster, leader);
  const share = draws.pick([0.02, 0.3, 1]);
  const chosen = all
    .slice(draws.below(all.length))
    .filter(() => draws.random() < share)
    .slice(0, 400);
  const additions = chosen.map(({ id }) => ({ id, tags: draws.tags(draws.pick([1, 1, 2])) }));
  const middle = draws.below(additions.length);
  const parts = [additions.slice(0, middle), additions.slice(middle)];
  await Promise.all([...parts.map((part) => cluster.stream(leader).tagger.add(part)), cluster.advance(200)]);
  const added = addedTags.get(cluster) ?? new Map<number, string[]>();
  for (const { id, tags } of additions) added.set(id.counter, [...(added.get(id.counter) ?? []), ...tags]);
  addedTags.set(cluster, added);
}

export async function scanAll(cluster: TestCluster, actor: number): Promise<Event[]> {
  const { group, first } = cluster.stream(actor);
  const records = (await cluster.recordsOf(actor, group.commitIndex)).filter(({ kind }) => kind === 'events');
  const events = records.flatMap((record) => batchesOf(record).flatMap((batch) => eventsOf(batch)));
  for (const event of events) {
    const added = addedTags.get(cluster)?.get(event.id.counter);
    if (added !== undefined) Object.assign(event, { tags: [...new Set([...(event.tags ?? []), ...added])].sort() });
  }
  const erased = (await group.redaction())?.counters;
  return events.filter(({ id }) => id.counter >= first.firstCounter && !erased?.has(id.counter));
}

/** Runs each kind of query on a node and compares the results with a full scan. */
export async function compareWithScan(cluster: TestCluster, actor: number, draws: RandomInputs): Promise<void> {
  const stream = cluster.stream(actor);
  const all = await scanAll(cluster, actor);
  assert.deepEqual(cluster.node(actor).fatal, []);
  if (all.length === 0) return;
  const reads = [compareRead, compareRead, compareRead, compareLoads, compareDueCopies];
  const queries = [...reads, compareListing, compareGet, compareTrace, compareCondition];
  await Promise.all(queries.map((compare) => compare(stream, all, draws)));
}

async function compareRead(stream: Stream, all: Event[], draws: RandomInputs) {
  const [backwards, latest] = [draws.random() < 0.4, draws.random() < 0.2];
  const filter = latest
    ? {
        globs: draws.globsFor(draws.pick(all).namespace),
        types: draws.maybe(['paid']),
        ignoreCase: draws.maybe(true, 0.1),
        exclude: draws.maybe([draws.globFor(draws.pick(all).namespace)], 0.1),
      }
    : draws.filter(all);
  const selects = referenceFilter(filter);
  const [after, at] = [draws.maybe(draws.pick(all).id), draws.maybe(draws.pick(all).id)];
  const before = at === undefined || latest ? draws.maybe(draws.pick(all).id) : undefined;
  const limit = draws.maybe(1 + draws.below(20)) ?? 0;
  const last = backwards ? 0 : (draws.maybe(1 + draws.below(20)) ?? 0);
  const candidates = all.filter(({ id }) => !at || id.counter <= at.counter);
  const newest = new Map(candidates.map((event) => [event.namespace, event]));
  const expected = candidates
    .filter((event) => (!latest || newest.get(event.namespace) === event) && selects(event))
    .map(({ id }) => id.counter)
    .filter((each) => (!after || each > after.counter) && (!before || each < before.counter))
    .slice(-last);
  const [startAfter = '', endAt = '', endBefore = ''] = [after, at, before].map((id) => id && formatEventId(id));
  const request = {
    filter,
    backwards,
    latest,
    limit,
    last,
    startAfter,
    endAt,
    endBefore,
    packed: draws.random() < 0.5,
  };
  const { counters } = await readLocally(stream, request);
  assert.deepEqual(
    counters,
    (backwards ? expected.reverse() : expected).slice(0, limit || undefined),
    JSON.stringify(request),
  );
}

/** A follower that finds a corrupt file forwards the read. This checks the follower's own answer after the repair. */
async function readLocally(stream: Stream, request: Parameters<typeof readWith>[1]): ReturnType<typeof readWith> {
  try {
    return await readWith(stream, request);
  } catch (error) {
    const isForwarded = error instanceof IndexNotReady && error.forwardTo !== undefined;
    if (!isForwarded || !error.message.includes('repairing a file')) throw error;
    await stream.index['indexer'].waits.until('files', 0, UNSLICED);
    return await readLocally(stream, request);
  }
}

/** Reads all matches from the index, as the readers inside a node do. */
export async function searched(stream: Stream, filter: GroupFilter, draws: RandomInputs): Promise<Event[]> {
  const backwards = draws.chance(0.5);
  const search = stream.search(filter, { backwards, limit: draws.pick([1, 50, 1000]) });
  const steps: Event[][] = [];
  for (let [from, to] = [stream.first.index + 1, stream.group.commitIndex]; from <= to;) {
    const found = await search.next(from, to);
    steps.push(finish(selected(found, filter, stream.first.firstCounter - 1)));
    [from, to] = backwards ? [from, found.through - 1] : [found.through + 1, to];
  }
  return (backwards ? steps.reverse() : steps).flat();
}

/** Consumer groups and erasures select due copies by the namespaces of their originals. */
export async function compareDueCopies(stream: Stream, all: readonly Event[], draws: RandomInputs): Promise<void> {
  const countersOf = (events: readonly Event[]) => events.map(({ id }) => id.counter);
  const delivered = all.map(asDelivered);
  const due = all.filter(({ namespace }) => scheduledNamespaceOf(namespace) !== undefined).map(asDelivered);
  const terms = draws.filter(due.length > 0 && draws.chance(0.7) ? due : delivered);
  const jobs = await searched(stream, groupFilter(terms), draws);
  assert.deepEqual(
    countersOf(jobs),
    countersOf(delivered.filter(referenceFilter(terms))),
    `jobs of ${JSON.stringify(terms)}`,
  );
  if (due.length === 0) return;
  const globs = draws.globsFor(draws.pick(due).namespace);
  const copies = await searched(stream, { namespaces: dueCopiesOf(compileNamespaces({ globs })) }, draws);
  assert.deepEqual(countersOf(copies), countersOf(due.filter(referenceFilter({ globs }))), `due copies of ${globs}`);
}

/** The number of loads that the index answered instead of returning undefined. */
export const loads = { answered: 0 };

async function compareLoads(stream: Stream, all: Event[], draws: RandomInputs) {
  for (let round = 0; round < 12; round++) {
    const [terms, afterCounter] = [draws.query(all), draws.maybe(draws.pick(all).id.counter) ?? 0];
    const options = { through: stream.group.commitIndex, afterCounter, maxBytes: draws.maybe(draws.below(2000)) };
    const rows = await stream.load(compileQuery(terms), options);
    if (rows === undefined) continue;
    const expected = all.filter(({ id }) => id.counter > afterCounter).filter(referenceFilter(terms));
    assert.deepEqual(eventsInRows(rows.bytes).map(eventToJson), expected.map(eventToJson), JSON.stringify(terms));
    assert.equal(rows.count, expected.length);
    loads.answered += Math.sign(rows.count);
  }
}

async function compareListing(stream: Stream, all: Event[], draws: RandomInputs) {
  const globs = draws.globsFor(draws.pick(all).namespace);
  const namespaces = compileNamespaces({ globs });
  const after = draws.maybe(draws.namespace()) ?? '';
  const rows = new Map();
  for (const { namespace, id } of all.filter(referenceFilter({ globs }))) {
    const { count = 0, first = id } = rows.get(namespace) ?? {};
    rows.set(namespace, { name: Buffer.from(namespace), count: count + 1, first, last: id });
  }
  const expected = [...rows.values()].filter(({ name }) => name.compare(Buffer.from(after)) > 0);
  const listed = [];
  for await (const row of stream.namespaces({ namespaces, after })) listed.push(row);
  assert.deepEqual(
    listed,
    expected.sort((left, right) => left.name.compare(right.name)),
  );
}

async function compareGet(stream: Stream, all: Event[], draws: RandomInputs) {
  for (let round = 0; round < 8; round++) {
    const event = draws.pick(all);
    const found = await stream.events.get(event.id.counter, UNSLICED);
    assert.deepEqual(found && eventToJson(found), eventToJson(event));
    assert.deepEqual((await stream.events.locate(event.id.counter))?.id, event.id);
  }
  for (const absent of [stream.first.firstCounter - 1, GAP, (all.at(-1)?.id.counter ?? 0) + 1])
    assert.equal(await stream.events.get(counter(absent), UNSLICED), undefined);
}

async function compareTrace(stream: Stream, all: Event[], draws: RandomInputs) {
  const root = (await stream.events.locate(draws.pick(all).id.counter)) ?? assert.fail('the event exists');
  const maxDepth = draws.pick([1, 3, Number.POSITIVE_INFINITY]);
  const depths = new Map([[formatEventId(root.id), 0]]);
  for (const { id, parentId } of all.filter((event) => event.id.counter > root.id.counter)) {
    const depth = parentId && depths.get(formatEventId(parentId));
    if (depth !== undefined && depth < maxDepth) depths.set(formatEventId(id), depth + 1);
  }
  const found = [];
  for await (const page of stream.descendants({ ...root, maxDepth }, stream.group.commitIndex))
    found.push(...page.map(({ id, depth }) => [formatEventId(id), depth]));
  assert.deepEqual(found, [...depths].slice(1));
}

async function compareCondition(stream: Stream, all: Event[], draws: RandomInputs) {
  if (stream.group.role !== 'leader') return;
  for (let round = 0; round < 4; round++) {
    const terms = {
      ...draws.query(all),
      exclude: undefined,
      ignoreCase: undefined,
      after: draws.maybe(draws.pick(all).id, 0.6),
    };
    const matching = all.filter(({ id }) => id.counter > (terms.after?.counter ?? 0)).filter(referenceFilter(terms));
    const expected = matching.at(-1);
    const guard = stream['appender']['conditions'].withoutLookup(compileConditions([terms]));
    const [oldest] = matching;
    const located = guard && oldest && (await stream.events.locate(oldest.id.counter));
    // The leader repeats the lookup of a guard that precedes a link.
    if (guard && located && guard.through >= stream.index.links.lastIndex)
      assert.ok(located.index > guard.through, JSON.stringify(terms));
    const { brokenBy } = await stream['appender']['conditions'].lookUp(compileConditions([terms]));
    assert.deepEqual(
      brokenBy && { counter: brokenBy.counter, actor: brokenBy.actor },
      expected?.id,
      JSON.stringify(terms),
    );
  }
}
