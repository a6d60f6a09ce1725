/** Generates random events and queries, and computes the expected results from a full log scan. */
import assert from 'node:assert/strict';
import { actorId, counter, type Random } from '../../../src/base/index.js';
import {
  compileConditions,
  compileNamespaces,
  compileQuery,
  type Event,
  formatEventId,
  type NamespaceFilter,
  type NewEvent,
  type QueryItem,
  type QueryTerms,
} from '../../../src/event/index.js';
import { type Stream, UNSLICED } from '../../../src/stream/index.js';
import { batchesOf, eventsInRows, eventsOf, eventToJson } from '../../../src/wire/index.js';
import { readWith } from '../../service/read-fixture.js';
import type { TestCluster } from '../../support/fakes/test-cluster.js';
import { FIRST_ACTOR, GAP } from '../../support/ids.js';

/** Includes names that are prefixes of each other, and names whose UTF-8 and UTF-16 orders differ. */
const PARTS = ['1', '10', '1-', '2', 'é', '\uffee', '😀', '.x', 'X', 'long'.repeat(60)];

const TYPES = ['paid', 'paid', 'paid', 'größe', 'sent'];
/** Includes tags that are prefixes of each other. */
const TAGS = ['hot', 'hot', 'hot', 't', 't:1', 't:10', 'é', '😀', 'long'.repeat(60)];

export class RandomInputs {
  readonly random: Random;

  constructor(random: Random) {
    this.random = random;
  }

  below(count: number): number {
    return Math.floor(this.random() * count);
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)] as Item;
  }

  maybe<Item>(item: Item, chance = 0.3): Item | undefined {
    return this.random() < chance ? item : undefined;
  }

  namespace(): string {
    const base = `/${this.pick(['a', 'a', 'b'])}/${this.pick(PARTS)}`;
    return this.pick([base, `${base}/${this.pick(PARTS)}`, `/wide/${this.below(5000)}`, '/hot']);
  }

  globs(): string[] {
    const name = this.namespace();
    const globs = ['/a/**', '/a/1*', '/*/1/*', '**/é', '/**/*', '/wide/*', '/wide/*77', '/none/**'];
    return this.pick([
      [name],
      [name, `${name}/**`],
      [name, this.namespace()],
      [this.pick(globs)],
      [this.pick(globs), name],
    ]);
  }

  type(): string {
    return this.maybe(`rare-${this.below(30)}`, 0.1) ?? this.pick(TYPES);
  }

  tags(count: number): string[] {
    return Array.from({ length: count }, () => this.maybe(`user:${this.below(40)}`) ?? this.pick(TAGS));
  }

  /** Returns a random query item with at least one term. */
  item(): QueryItem {
    const item = {
      globs: this.maybe(this.globs(), 0.2),
      subtrees: this.maybe([this.namespace()], 0.15),
      types: this.maybe([this.type(), this.type()].slice(this.below(2)), 0.4),
      tags: this.maybe(this.tags(this.pick([1, 1, 2, 3])), 0.6),
    };
    return Object.values(item).some(Boolean) ? item : this.item();
  }

  query(): QueryTerms & { globs: readonly string[] } {
    const anyOf = Array.from({ length: 1 + this.below(3) }, () => this.item());
    const terms = this.pick<QueryTerms>([
      { globs: this.globs(), types: this.maybe(['paid']) },
      { globs: this.globs() },
      this.item(),
      this.item(),
      { anyOf },
      { anyOf, ...this.item() },
    ]);
    return { ...terms, globs: terms.globs ?? [] };
  }

  batch(nextCounter: number): NewEvent[] {
    const shared = this.maybe(this.namespace(), 0.15);
    return Array.from({ length: this.pick([1, 1, 1, 2, 5, 30, 150]) }, (_, at) => {
      const parent = Math.max(1, nextCounter + at + 2 - this.below(this.pick([6, 300])));
      return {
        namespace: shared ?? this.namespace(),
        data: Buffer.alloc(this.maybe(3000, 0.02) ?? this.below(40), this.below(256)),
        type: this.maybe(this.type(), 0.6),
        tags: this.maybe(this.tags(this.pick([1, 1, 2, 3, 9])), 0.6),
        contentType: this.maybe(this.pick(['application/json', 'text/plain'])),
        metadata: this.maybe(new Map([['k', `ü${at}`]]), 0.1),
        parentId: this.maybe({ counter: counter(parent), actor: actorId(FIRST_ACTOR + this.below(3)) }, 0.6),
      };
    });
  }
}

const compiledGlobs = new WeakMap<readonly string[], NamespaceFilter>();

function compiled(globs: readonly string[], ignoreCase: boolean | undefined): NamespaceFilter {
  const filter = compiledGlobs.get(globs) ?? compileNamespaces({ globs, ignoreCase });
  compiledGlobs.set(globs, filter);
  return filter;
}

/** Evaluates a query without the code that compiles one for the index. */
function isMatch(terms: QueryTerms, event: Event): boolean {
  const matchesItem = ({ globs = [], subtrees = [], types = [], tags = [] }: QueryItem): boolean =>
    (globs.length + subtrees.length === 0 ||
      (globs.length > 0 && compiled(globs, terms.ignoreCase).matches(event.namespace)) ||
      subtrees.some((root) => `${event.namespace}/`.startsWith(`${root}/`))) &&
    (types.length === 0 || types.includes(event.type ?? '')) &&
    tags.every((tag) => event.tags?.includes(tag));
  return (
    matchesItem(terms) &&
    (terms.anyOf?.some(matchesItem) ?? true) &&
    !(terms.exclude && matchesItem({ globs: terms.exclude }))
  );
}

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
  const reads = [compareRead, compareRead, compareRead, compareRead, compareLoads];
  const queries = [...reads, compareListing, compareGet, compareTrace, compareCondition];
  await Promise.all(queries.map((compare) => compare(stream, all, draws)));
}

async function compareRead(stream: Stream, all: Event[], draws: RandomInputs) {
  const [backwards, latest] = [draws.random() < 0.4, draws.random() < 0.2];
  const terms = latest ? { globs: draws.globs(), types: draws.maybe(['paid']) } : draws.query();
  const filter: QueryTerms = {
    ...terms,
    exclude: draws.maybe(draws.globs(), 0.1),
    ignoreCase: JSON.stringify(terms).includes('subtrees') ? undefined : draws.maybe(true, 0.1),
  };
  const [after, at] = [draws.maybe(draws.pick(all).id), draws.maybe(draws.pick(all).id)];
  const before = at === undefined || latest ? draws.maybe(draws.pick(all).id) : undefined;
  const limit = draws.maybe(1 + draws.below(20)) ?? 0;
  const last = backwards ? 0 : (draws.maybe(1 + draws.below(20)) ?? 0);
  const candidates = all.filter(({ id }) => !at || id.counter <= at.counter);
  const newest = new Map(candidates.map((event) => [event.namespace, event]));
  const expected = candidates
    .filter((event) => (!latest || newest.get(event.namespace) === event) && isMatch(filter, event))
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
  const { counters } = await readWith(stream, request);
  assert.deepEqual(
    counters,
    (backwards ? expected.reverse() : expected).slice(0, limit || undefined),
    JSON.stringify(request),
  );
}

/** The number of loads that the index answered instead of returning undefined. */
export const loads = { answered: 0 };

async function compareLoads(stream: Stream, all: Event[], draws: RandomInputs) {
  for (let round = 0; round < 12; round++) {
    const [terms, afterCounter] = [draws.query(), draws.maybe(draws.pick(all).id.counter) ?? 0];
    const options = { through: stream.group.commitIndex, afterCounter, maxBytes: draws.maybe(draws.below(2000)) };
    const rows = await stream.load(compileQuery(terms), options);
    if (rows === undefined) continue;
    const expected = all.filter((event) => event.id.counter > afterCounter && isMatch(terms, event));
    assert.deepEqual(eventsInRows(rows.bytes).map(eventToJson), expected.map(eventToJson), JSON.stringify(terms));
    assert.deepEqual([rows.count, rows.lastId], [expected.length, expected.at(-1)?.id]);
    loads.answered += Math.sign(rows.count);
  }
}

async function compareListing(stream: Stream, all: Event[], draws: RandomInputs) {
  const namespaces = compileNamespaces({ globs: draws.globs() });
  const after = draws.maybe(draws.namespace()) ?? '';
  const rows = new Map();
  for (const { namespace, id } of all.filter((event) => namespaces.matches(event.namespace))) {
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
    const terms = { ...draws.query(), after: draws.maybe(draws.pick(all).id, 0.6) };
    const expected = all.findLast((event) => event.id.counter > (terms.after?.counter ?? 0) && isMatch(terms, event));
    const guard = stream['conditions'].withoutLookup(compileConditions([terms]));
    const oldest = all.find((event) => event.id.counter > (terms.after?.counter ?? 0) && isMatch(terms, event));
    const located = guard && oldest && (await stream.events.locate(oldest.id.counter));
    // The leader repeats the lookup of a guard that precedes a link.
    if (guard && located && guard.through >= stream.index.links.lastIndex)
      assert.ok(located.index > guard.through, JSON.stringify(terms));
    const { brokenBy } = await stream['conditions'].lookUp(compileConditions([terms]));
    assert.deepEqual(
      brokenBy && { counter: brokenBy.counter, actor: brokenBy.actor },
      expected?.id,
      JSON.stringify(terms),
    );
  }
}
