import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import fc from 'fast-check';
import { ByteBudget, finish, type LogIndex, logIndex } from '../../../src/base/index.js';
import { compileNamespaces } from '../../../src/event/index.js';
import { JointFilters } from '../../../src/storage/namespace-index/joint-filter.js';
import { keysOf, NameFilter, NameFilterWriter } from '../../../src/storage/namespace-index/name-filter.js';
import type { LogRecord } from '../../../src/wire/index.js';
import { until } from '../../support/until.js';
import { append, GROUP, newNode, type OpenNode, scratchDirectory } from '../fixture.js';
import { anyRecords, eventsIn, reseal, sealAll } from './fixture.js';

const SEGMENT_BYTES = 8 * 1024;

async function filled(t: TestContext, records: readonly LogRecord[]): Promise<OpenNode> {
  const node = await newNode(t, await scratchDirectory(t), SEGMENT_BYTES);
  for (let at = 0; at < records.length; at += 5) await node.storage.persist(append(records.slice(at, at + 5)));
  node.storage.group(GROUP).noteCommitted(logIndex(records.length));
  return node;
}

/** Behind all that there is. */
const END = logIndex(Number.MAX_SAFE_INTEGER);

/** The end of the last sealed segment: no checkpoint was stored, so one is due behind each. */
function lastSealed(node: OpenNode): LogIndex {
  let sealed = logIndex(0);
  const log = node.storage.group(GROUP);
  for (let due = log.checkpointDue(logIndex(1)); due !== undefined; due = log.checkpointDue(logIndex(due + 1)))
    sealed = due;
  return sealed;
}

const GLOBS = ['/a/**', '/n/1', '/n/1*', '/a/b', '/$sys/*', '/**/*', 'a', '/é/ü', '/nothing/**', '/long/**'];

test('the newest event of some namespaces is the one that reading every record finds', async (t) => {
  await fc.assert(
    fc.asyncProperty(fc.array(anyRecords, { minLength: 3, maxLength: 4 }), fc.nat(), async (parts, behind) => {
      const records = reseal(parts.flat());
      const node = await filled(t, records);
      const log = node.storage.group(GROUP);
      // By the records of segments without an index, and by the indexes.
      for (const isIndexed of [false, true]) {
        if (isIndexed)
          await until('all sealed segments have indexes', () => log.indexedThrough(END) >= lastSealed(node));
        const sealed = isIndexed ? log.indexedThrough(END) : lastSealed(node);
        const events = eventsIn(records.filter(({ index }) => index <= sealed));
        const afterCounter = events.length === 0 ? 0 : behind % events.length;
        for (const glob of GLOBS) {
          const wanted = compileNamespaces({ globs: [glob] });
          const expected = events.findLast(
            ({ id, namespace }) => id.counter > afterCounter && wanted.matches(namespace),
          );
          assert.deepEqual(
            (await log.newest(wanted, afterCounter, sealed))?.id,
            expected?.id,
            `${glob} behind ${afterCounter} through ${sealed}`,
          );
        }
      }
      await node.close();
    }),
    { numRuns: 8 },
  );
});

test('without an index the names of a batch are held against a pattern in as many turns as that takes', async (t) => {
  const events = Array.from({ length: 500 }, (_, n) => ({ namespace: `/n/${n}`, data: new Uint8Array(0) }));
  const node = await filled(t, sealAll([[{ events }]]));
  let turns = 0;
  const next = async (): Promise<void> => void turns++;
  const wanted = compileNamespaces({ globs: ['/n/7'] });
  const newest = await node.storage.group(GROUP).newest(wanted, 0, END, { isDue: true, next });
  assert.equal(newest?.id.counter, 8);
  assert.ok(turns >= events.length, `${turns} turns`);
  await node.close();
});

test('the index of a large segment is waited for, and its records are not gone through', async (t) => {
  const data = new Uint8Array(400);
  const batch = (at: number) => [
    { events: Array.from({ length: 500 }, (_, n) => ({ namespace: `/${at}/${n}`, data })) },
  ];
  const node = await filled(t, sealAll(Array.from({ length: 40 }, (_, at) => batch(at))));
  const turns = { isDue: true, next: () => assert.fail('records are gone through') };
  const wanted = compileNamespaces({ globs: ['/0/7'] });
  const newest = await node.storage.group(GROUP).newest(wanted, 0, lastSealed(node), turns);
  assert.equal(newest?.id.counter, 8);
  await node.close();
});

test('the filters of many segments are joined, and every name is found before, meanwhile and after', async (t) => {
  const data = new Uint8Array(200);
  // Half of the names come again all over the log.
  const nameOf = (at: number, n: number): string => (n % 2 === 0 ? `/again/${n}` : `/once/${at}/${n}`);
  const batch = (at: number) => [
    { events: Array.from({ length: 10 }, (_, n) => ({ namespace: nameOf(at, n), data })) },
  ];
  const asked = t.mock.method(NameFilter.prototype, 'mayHold');
  const records = sealAll(Array.from({ length: 200 }, (_, at) => batch(at)));
  const node = await filled(t, records);
  const [log, sealed] = [node.storage.group(GROUP), lastSealed(node)];
  const newest = (glob: string) => log.newest(compileNamespaces({ globs: [glob] }), 0, sealed);
  const findsAll = async (): Promise<void> => {
    for (let at = 0; at < sealed; at += 3) {
      assert.equal((await newest(nameOf(at, 1)))?.id.counter, 10 * at + 2);
      assert.equal((await newest(`/once/${at}/**`))?.id.counter, 10 * at + 10);
    }
  };
  await findsAll();
  await until('a new name is held against a few filters, not those of forty segments', async () => {
    asked.mock.resetCalls();
    return (await newest('/never')) === undefined && asked.mock.callCount() <= 4;
  });
  await findsAll();
  await node.close();
});

test('a joint filter takes memory until its last segment has left, and none beyond its budget', () => {
  const budget = new ByteBudget(1000);
  const filters = new JointFilters(budget);
  const hashes = (keys: number): number[] => Array.from({ length: 2 * keys }, (_, at) => Math.imul(at + 1, 0x9e3779b1));
  const [first, second] = [finish(filters.enter(hashes(10))), finish(filters.enter(hashes(10)))];
  assert.ok(first !== undefined && first === second);
  first.leave();
  assert.equal(budget.heldBytes, 120);
  first.leave();
  assert.equal(finish(filters.enter(hashes(100))), undefined);
  assert.equal(budget.heldBytes, 0);
});

test('of a deep name a filter holds the first paths, and finds it by them', () => {
  const deep = (first: string): string => `/${first}${'/a'.repeat(500)}`;
  const names = Array.from({ length: 1000 }, (_, n) => deep(String(n))).sort();
  const writer = new NameFilterWriter();
  for (const name of names) writer.add(Buffer.from(name));
  const bytes = finish(writer.encode());
  const filter = NameFilter.decode(bytes);
  assert.ok(bytes.byteLength < 60 * names.length, `${bytes.byteLength} bytes`);
  for (const glob of [deep('7'), `${deep('7').slice(0, -20)}*`, '/7/a/**', `${deep('7')}**`.replace('a**', '**')])
    assert.ok(filter.mayHold(keysOf(compileNamespaces({ globs: [glob] }))), glob);
  assert.ok(!filter.mayHold(keysOf(compileNamespaces({ globs: [`${deep('x')}/**`] }))));
});

test('a filter holds every name and the paths above it, and few others', () => {
  const names = Array.from({ length: 5000 }, (_, n) => `/shop/${n % 50}/order-${n}`).sort();
  const writer = new NameFilterWriter();
  for (const name of names) writer.add(Buffer.from(name));
  const bytes = finish(writer.encode());
  const filter = NameFilter.decode(bytes);
  const mayHold = (glob: string): boolean => filter.mayHold(keysOf(compileNamespaces({ globs: [glob] })));
  for (const name of names) assert.ok(mayHold(name), name);
  for (const glob of ['/shop/**', '/shop/7/*', '/shop/7/order-x*', '/sh*', '/**/*', '**/x'])
    assert.ok(mayHold(glob), glob);
  const strangers = Array.from({ length: 5000 }, (_, n) => `/shop/${n % 50}/order-${n + 5000}`);
  assert.ok(strangers.filter(mayHold).length < 3, 'about one in 70,000');
  assert.ok(bytes.byteLength < 4 * names.length);
  bytes[7] = (bytes[7] ?? 0) ^ 1;
  assert.throws(() => NameFilter.decode(bytes), { code: 'DATA_LOSS' });
});
