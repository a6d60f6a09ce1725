/** What the namespace index tells of parents: which events were caused by others. */
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { readFile, writeFile } from 'node:fs/promises';
import { type TestContext, test } from 'node:test';
import fc from 'fast-check';
import { actorId, counter, FlotillaError, type LogIndex, logIndex, present } from '../../../src/base/index.js';
import type { Event, EventId, NewEvent } from '../../../src/event/index.js';
import { nodeDisk } from '../../../src/storage/level/node-disk.js';
import { buildIndex } from '../../../src/storage/namespace-index/build-index.js';
import { decodeHeader, encodeHeader, INDEX_HEADER_BYTES } from '../../../src/storage/namespace-index/index-layout.js';
import { IndexFile } from '../../../src/storage/namespace-index/segment-namespaces.js';
import { coveringStretches } from '../../../src/storage/namespace-index/stretches.js';
import { descendantsOf, type TracedLog } from '../../../src/stream/descendants.js';
import { type Descendant, Descent } from '../../../src/stream/descent.js';
import { type StreamLog, UNDIVIDED } from '../../../src/stream/index.js';
import { RecentParents } from '../../../src/stream/recent-parents.js';
import type { LogRecord } from '../../../src/wire/index.js';
import { until } from '../../support/until.js';
import { append, GROUP, newNode, type OpenNode, scratchDirectory } from '../fixture.js';
import { eventsIn, indexPath, sealAll, segmentOf, unhurried } from './fixture.js';

const SEGMENT_BYTES = 8 * 1024;

const NO_INDEX: TracedLog['stored'] = { addChildren: async () => undefined, indexedThrough: () => logIndex(0) };

/** Behind all that there is. */
const END = logIndex(Number.MAX_SAFE_INTEGER);

async function filled(t: TestContext, records: readonly LogRecord[]): Promise<OpenNode> {
  const node = await newNode(t, await scratchDirectory(t), SEGMENT_BYTES);
  for (let at = 0; at < records.length; at += 5) await node.storage.persist(append(records.slice(at, at + 5)));
  node.storage.group(GROUP).noteCommitted(logIndex(records.length));
  return node;
}

/** Until no sealed segment lacks its index. */
async function indexed(log: StreamLog): Promise<void> {
  let sealed = logIndex(0);
  for (let due = log.checkpointDue(logIndex(1)); due !== undefined; due = log.checkpointDue(logIndex(due + 1)))
    sealed = due;
  await until('all sealed segments have indexes', async () => {
    for (let next = logIndex(1); next <= sealed; ) {
      const known = await log.addChildren(new Descent({ counter: counter(1), actor: actorId(1) }, 1), next, END);
      if (known === undefined) return false;
      next = logIndex(known + 1);
    }
    return true;
  });
}

type StoredEvent = Event & { readonly index: LogIndex };

/** The same by the definition: whatever has a parent that it comes behind and that belongs to the tree. */
function expectedOf(events: readonly StoredEvent[], root: StoredEvent, maxDepth: number): string[] {
  const depths = new Map([[textOf(root.id), 0]]);
  const found: string[] = [];
  for (const { id, parentId, namespace, type, timestampMs } of events) {
    const above = parentId && parentId.counter < id.counter ? depths.get(textOf(parentId)) : undefined;
    if (above === undefined || above === maxDepth) continue;
    depths.set(textOf(id), above + 1);
    found.push(`${textOf(id)} ${above + 1} ${namespace} ${type ?? ''} ${timestampMs}`);
  }
  return found;
}

async function foundIn(
  log: StreamLog,
  { id, index }: Pick<StoredEvent, 'id' | 'index'>,
  last: LogIndex,
  maxDepth = Number.POSITIVE_INFINITY,
  stored: TracedLog['stored'] = log,
  recent = new RecentParents(),
): Promise<Descendant[]> {
  const group = {
    commitIndex: last,
    read: (from: LogIndex, to: LogIndex, maxBytes: number) => log.read(from, to, maxBytes),
  };
  const traced = { group, stored, recent };
  const found: Descendant[] = [];
  for await (const events of descendantsOf({ id, index, maxDepth }, last, traced, UNDIVIDED)) found.push(...events);
  return found;
}

const textOf = ({ counter: of, actor }: EventId): string => `${of}.${actor}`;
const lineOf = ({ id, depth, namespace, type, timestampMs }: Descendant): string =>
  `${textOf(id)} ${depth} ${namespace} ${type ?? ''} ${timestampMs}`;

/** An event that is `back` events behind its parent; less than 1: it names itself, or one that comes later. */
interface Link {
  readonly back: number | undefined;
  readonly actor: number;
  readonly namespace: string;
  readonly type: string;
  readonly bytes: number;
}
const anyLink: fc.Arbitrary<Link> = fc.record({
  back: fc.oneof(
    { weight: 3, arbitrary: fc.integer({ min: 1, max: 12 }) },
    fc.integer({ min: -3, max: 300 }),
    fc.constant(undefined),
  ),
  // Most events are of actor 1: what names one of another has a parent that never was.
  actor: fc.constantFrom(1, 1, 1, 1, 1, 1, 2),
  namespace: fc.constantFrom('/a', '/b/c', '/é', `/long/${'n'.repeat(200)}`),
  type: fc.constantFrom('', 'made', 'é'),
  bytes: fc.integer({ min: 0, max: 200 }),
});

function recordsOf(batches: readonly { readonly links: readonly Link[]; readonly timestampMs: number }[]): LogRecord[] {
  let next = 1;
  return sealAll(
    batches.map(({ links, timestampMs }) => {
      const events = links.map(({ back, actor, namespace, type, bytes }): NewEvent => {
        const parent = back === undefined ? 0 : next - back;
        next++;
        const parentId = parent < 1 ? undefined : { counter: counter(parent), actor: actorId(actor) };
        return { namespace, type, parentId, data: new Uint8Array(bytes) };
      });
      return events.length === 0 ? [] : [{ events, timestampMs }];
    }),
  );
}

test('what an event caused is found by the index as by every record, whatever parents are named', async (t) => {
  const anyBatch = fc.record({
    links: fc.array(anyLink, { maxLength: 8 }),
    timestampMs: fc.integer({ min: 1, max: 1000 }),
  });
  await fc.assert(
    fc.asyncProperty(fc.array(anyBatch, { minLength: 60, maxLength: 120 }), async (batches) => {
      const records = recordsOf(batches);
      const node = await filled(t, records);
      const log = node.storage.group(GROUP);
      await indexed(log);
      const last = logIndex(records.length);
      const events = eventsIn(records);
      const recent = new RecentParents();
      for (const [at, root] of events.entries()) {
        if (at % 17 !== 0) continue;
        for (const maxDepth of [1, 3, Number.POSITIVE_INFINITY]) {
          const expected = expectedOf(events, root, maxDepth);
          const what = `what ${textOf(root.id)} caused, ${maxDepth} steps down`;
          assert.deepEqual((await foundIn(log, root, last, maxDepth)).map(lineOf), expected, what);
          const unindexed = await foundIn(log, root, last, maxDepth, NO_INDEX, recent);
          assert.deepEqual(unindexed.map(lineOf), expected, `${what}, without an index`);
        }
      }
      await node.close();
    }),
    { numRuns: 4 },
  );
});

const link = (back: number | undefined, bytes = 0): Link => ({ back, actor: 1, namespace: '/n', type: '', bytes });

test('thousands of children come some at a time, in order, each once', async (t) => {
  // Event 1 causes every second one, and each of these the next.
  const links = Array.from({ length: 9000 }, (_, at) => link(at === 0 ? undefined : at % 2 === 1 ? at : 1));
  const batches = Array.from({ length: 90 }, (_, at) => ({
    links: links.slice(at * 100, at * 100 + 100),
    timestampMs: 1,
  }));
  const records = recordsOf(batches);
  const node = await filled(t, records);
  const log = node.storage.group(GROUP);
  await indexed(log);
  const root = present(eventsIn(records)[0], 'the first event');
  for (const stored of [log, NO_INDEX]) {
    const found = await foundIn(log, root, logIndex(records.length), undefined, stored);
    assert.deepEqual(
      found.map(({ id, depth }) => [id.counter, depth]),
      links.slice(1).map((_, at) => [at + 2, (at % 2) + 1]),
    );
  }
});

test('segments without children of an event are not opened for it', async (t) => {
  // The first event has a child at the end, and everything else is caused by what stands right before it.
  const batches = Array.from({ length: 400 }, (_, at) => ({
    links: [link(at === 399 ? 399 : 1, 200)],
    timestampMs: 1,
  }));
  const records = recordsOf(
    batches.map((batch, at) => (at === 1 ? { links: [link(undefined)], timestampMs: 1 } : batch)),
  );
  let opened: string[] = [];
  // The scrub opens files, too.
  const tracing = new AsyncLocalStorage<true>();
  const openFile = (path: string): ReturnType<typeof nodeDisk.openFile> => {
    if (tracing.getStore() === true) opened.push(path);
    return nodeDisk.openFile(path);
  };
  const node = await newNode(t, await scratchDirectory(t), SEGMENT_BYTES, { ...nodeDisk, openFile });
  for (let at = 0; at < records.length; at += 5) await node.storage.persist(append(records.slice(at, at + 5)));
  const log = node.storage.group(GROUP);
  log.noteCommitted(logIndex(records.length));
  await indexed(log);
  const root = present(eventsIn(records)[0], 'the first event');
  // The first time it is learned of each segment which events have children there.
  for (const most of [Number.POSITIVE_INFINITY, 1]) {
    opened = [];
    const found = await tracing.run(true, () => foundIn(log, root, logIndex(records.length)));
    assert.deepEqual(
      found.map(({ id }) => id.counter),
      [400],
    );
    assert.ok(opened.length <= most, `opened: ${opened}`);
  }
});

test('a changed byte of an index makes up no child and hides none', async (t) => {
  const path = indexPath(await scratchDirectory(t));
  const records = recordsOf([{ links: [link(undefined), link(1), link(1), link(3)], timestampMs: 7 }]);
  const segment = segmentOf(records, 600);
  await buildIndex(nodeDisk, path, segment, unhurried());
  const sound = await readFile(path);
  const root = present(eventsIn(records)[0], 'the first event').id;
  let refused = 0;
  for (let at = 0; at < sound.byteLength; at += at < INDEX_HEADER_BYTES ? 16 : 1) {
    const changed = Buffer.from(sound);
    changed[at] = (changed[at] ?? 0) ^ 0x20;
    await writeFile(path, changed);
    const file = await IndexFile.open(nodeDisk, path, segment.tail);
    if (file === undefined) continue;
    const descent = new Descent(root, Number.POSITIVE_INFINITY);
    try {
      await file.addChildren(descent);
      assert.deepEqual(
        descent.take().events.map(({ id }) => id.counter),
        [2, 3, 4],
        `byte ${at}`,
      );
    } catch (error) {
      assert.ok(error instanceof FlotillaError && error.code === 'DATA_LOSS', `byte ${at}: ${String(error)}`);
      refused++;
    } finally {
      await file.close();
    }
  }
  assert.ok(refused > 0, 'no change was met');
});

test('a few stretches hold all parents and leave out the widest gaps', () => {
  const anyStretches = fc.array(fc.tuple(fc.nat(1000), fc.nat(20)), { minLength: 1, maxLength: 40 });
  fc.assert(
    fc.property(anyStretches, fc.integer({ min: 1, max: 6 }), (pairs, most) => {
      const given = pairs.map(([first, length]) => ({ first, last: first + length }));
      const covering = coveringStretches(given, most);
      assert.ok(covering.length <= most);
      const isCovered = (number: number): boolean =>
        covering.some(({ first, last }) => first <= number && number <= last);
      for (const { first, last } of given) for (const number of [first, last]) assert.ok(isCovered(number));
      for (const [at, { first }] of covering.entries()) assert.ok(at === 0 || first > (covering[at - 1]?.last ?? 0));
    }),
  );
  const points = [1, 2, 3, 500, 501, 90_000].map((at) => ({ first: at, last: at }));
  assert.deepEqual(coveringStretches(points, 2), [
    { first: 1, last: 501 },
    { first: 90_000, last: 90_000 },
  ]);
});

test('the largest numbers that a header may have fit into it', () => {
  const most = Number.MAX_SAFE_INTEGER;
  const header = {
    format: 1,
    tail: { index: most, term: most, checksum: 2 ** 32 - 1 },
    checksum: 2 ** 32 - 1,
    directoryAt: most,
    topAt: most,
    topBytes: most,
    parents: { offset: most, length: most, stretches: Array.from({ length: 16 }, () => ({ first: most, last: most })) },
  };
  const bytes = encodeHeader(header as never);
  assert.equal(bytes.byteLength, INDEX_HEADER_BYTES);
  assert.deepEqual(decodeHeader(bytes), { ...header, probes: 12 });
});
