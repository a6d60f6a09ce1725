/** Tests the number of reads that each kind of query needs if no leaf of the index is cached. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { eventsInRows } from '../../../src/codecs/index.ts';
import { compileConditions, compileQuery, type NewEvent, type QueryTerms } from '../../../src/event/index.ts';
import { readWith } from '../../service/read-fixture.ts';
import { filled, namesIn, sizeOf } from './filled-stream.ts';

const EVENTS = 8000;
const ACCOUNTS = 400;
const dataOf = (at: number) =>
  Buffer.from(JSON.stringify({ at, currency: 'EUR', channel: 'web', note: 'x'.repeat(60) }));

/** Every event has a common tag, and its account and user have 20 events each. */
function eventAt(at: number): NewEvent {
  const isOpening = at < ACCOUNTS;
  const type = at % 2000 === 1999 ? 'rare' : isOpening ? 'opened' : 'paid';
  const tags = ['tenant', `user:${at % ACCOUNTS}`, ...(at % 3 === 0 ? ['third'] : [])];
  return { namespace: `/accounts/${at % ACCOUNTS}/${type}`, type, tags, data: dataOf(at) };
}

const { cluster, stream, storage, files } = await filled(eventAt, 256 * 1024, EVENTS);
// An idle index is flushed, merged and closed.
await cluster.advance(LIMITS.indexIdleMs + 3 * LIMITS.indexTickMs);
const runs = namesIn(files, '.manifest').length;
const countersOf = (first: number, step: number) =>
  Array.from({ length: Math.ceil((EVENTS - first + 1) / step) }, (_, at) => first + at * step);

/** Runs a query twice, and counts the reads of the second time, when only the inner blocks are cached. */
async function measured<Result>(query: () => Promise<Result>) {
  const { indexLeafCacheBytes } = LIMITS;
  Object.assign(LIMITS, { indexLeafCacheBytes: 0 });
  try {
    await query();
    [storage.readRequests, files.reads] = [0, 0];
    return { result: await query(), leaves: files.reads, records: storage.readRequests };
  } finally {
    Object.assign(LIMITS, { indexLeafCacheBytes });
  }
}

async function load(terms: QueryTerms, afterCounter = 0) {
  const rows = await stream.load(compileQuery(terms), { through: stream.group.commitIndex, afterCounter });
  return rows && eventsInRows(rows.bytes).map(({ id }) => id.counter);
}

const read = async (filter: QueryTerms) => (await readWith(stream, { filter })).counters;

async function conflict(terms: QueryTerms) {
  return (await stream['appender']['conditions'].lookUp(compileConditions([{ ...terms, globs: [] }]))).brokenBy
    ?.counter;
}

test('an idle index has few runs and takes less than twice the size of the event data', () => {
  assert.ok(runs >= 1 && runs <= 4, `${runs} runs`);
  assert.ok(sizeOf(files) < EVENTS * dataOf(0).length * 2, `${sizeOf(files)} bytes`);
});

test('loading a subtree reads about one leaf per run, whether given as a subtree or as globs', async () => {
  let total = 0;
  for (let account = 0; account < 40; account++) {
    const root = `/accounts/${account}`;
    const globs = [root, `${root}/**`, `${root}/**/.*`, `${root}/**/.*/**`];
    const { result, leaves, records } = await measured(() => load(account % 2 ? { subtrees: [root] } : { globs }));
    assert.deepEqual([result, records], [countersOf(account + 1, ACCOUNTS), 0]);
    total += leaves;
  }
  assert.ok(total <= 40 * runs * 1.5, `${total} reads for 40 loads from ${runs} runs`);
});

/** Each query, its expected result, and the maximum number of leaves that it may read. No query may read the log. */
const QUERIES: Record<string, [() => Promise<unknown>, unknown, number]> = {
  'a load of a missing subtree': [() => load({ subtrees: ['/accounts/1x'] }), [], runs],
  'a load of the newest events': [() => load({ subtrees: ['/accounts/7'] }, 7500), [7608], 2],
  'a load by tag': [() => load({ tags: ['user:7'] }), countersOf(8, ACCOUNTS), 3 * runs],
  'a read of a rare and a common tag': [
    () => read({ tags: ['tenant', 'third', 'user:6'] }),
    countersOf(7, 3 * ACCOUNTS),
    20 * runs,
  ],
  'a read of a common tag in one subtree': [
    () => read({ tags: ['tenant'], subtrees: ['/accounts/7'] }),
    countersOf(8, ACCOUNTS),
    12 * runs,
  ],
  'a read of overlapping items': [
    () => read({ anyOf: [{ tags: ['user:7'] }, { subtrees: ['/accounts/7'] }] }),
    countersOf(8, ACCOUNTS),
    5 * runs,
  ],
  'a read of a rare type': [() => read({ types: ['rare'] }), countersOf(2000, 2000), 2 * runs + 4 * 3],
  'a condition on a subtree': [() => conflict({ subtrees: ['/accounts/7'] }), 7608, 2 * runs],
  'a condition on a common tag and a rare type': [
    () => conflict({ tags: ['tenant'], types: ['rare'] }),
    8000,
    3 * runs,
  ],
  'a condition on a common tag and an unused type': [
    () => conflict({ tags: ['tenant'], types: ['closed'] }),
    undefined,
    3 * runs,
  ],
  'a condition on a tag and a type that are rarely combined': [
    () => conflict({ tags: ['user:7'], types: ['opened'] }),
    8,
    3 * runs,
  ],
};

for (const [title, [query, expected, leavesMax]] of Object.entries(QUERIES)) {
  test(`${title} reads a few leaves and no log record`, async () => {
    const { result, leaves, records } = await measured(query);
    assert.deepEqual([result, records], [expected, 0]);
    assert.ok(leaves <= leavesMax, `${leaves} reads from ${runs} runs`);
  });
}

test('load returns undefined for a large result, a wide glob or events not copied into the index', async () => {
  const through = stream.group.commitIndex;
  assert.equal(await stream.load(compileQuery({ tags: ['user:7'] }), { through, maxBytes: 1000 }), undefined);
  for (const terms of [{}, { globs: ['/accounts/*/n*'] }, { tags: ['tenant'] }])
    assert.equal(await load(terms), undefined, JSON.stringify(terms));
});
