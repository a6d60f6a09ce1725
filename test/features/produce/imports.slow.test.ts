import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as v from 'valibot';
import { LIMITS } from '../../../src/base/index.ts';
import { defineEvents, type FlotillaClient, type ImportRow } from '../../../src/client/index.ts';
import { linesOf } from '../../support/docs.ts';
import { idAt, ordinalOf } from '../../support/ids.ts';
import { textsOf } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { fill, restoredCopy, retain, securedNode } from '../derived/fixture.ts';
import { rowOf, sourceOf, upTo } from './import-sources.ts';

const withStream = await securedNode();

const stored = async (client: FlotillaClient): Promise<string> => (await textsOf(client.read())).join(' ');
const NEVER = new Promise<never>(() => undefined);

test(
  'the example of the guide imports its rows once, with their times',
  withStream(async ({ client, context }) => {
    const warnings = captureWarnings(context);
    assert.deepEqual(await linesOf('guides/importing.md', 'rowsAfter', { client }), ['2', '0', 'true']);
    assert.deepEqual((await client.get(await idAt(client, 1))).occurredAt, new Date('2024-03-01T09:00Z'));
    assert.deepEqual(warnings, []);
  }),
);

test(
  'an import stops at an integer that the source may have rounded',
  withStream(async ({ client }) => {
    const source = (texts: string[]) => () =>
      texts.map((text, at) => ({ cursor: at, event: { namespace: '/rows', data: JSON.parse(text) } }));
    await client.import('exact', source(['{"id":9007199254740991,"mass":6e24}', '{"id":"9007199254740993"}']));
    await assert.rejects(client.import('rounded', source(['{}', '{"a":[{"id":9007199254740993}]}', '{}'])), {
      code: 'INVALID_ARGUMENT',
      message: /cursor 1: has the number 9007199254740992, .* as strings/,
    });
    await assert.rejects(
      client.import('negative', source(['{"id":-1234567890123456789}'])),
      /cursor 0: has the number/,
    );
    assert.equal((await Array.fromAsync(client.read())).length, 3);
  }),
);

test(
  'the cursor outlasts erasure, retention and a restore, until the import is deleted',
  withStream(async (fixture) => {
    const { client } = fixture;
    await client.import('old', sourceOf(upTo(5)));
    await client.erase({ glob: ['/rows/3', '/rows/5'] });
    await retain(client, 3);
    const copy = await restoredCopy(fixture);
    const report = await copy.import('OLD', sourceOf(upTo(6)));
    assert.deepEqual(report, { imported: 1, total: 6, cursor: 6, dropped: {}, receivers: [] });
    // The copy inherits the limit, and a read fails if retention overtakes it.
    await retain(copy, 3);
    assert.equal(await stored(copy), '4 6');
    for (const ids of [upTo(6), [4, 6]]) {
      const { ok, matched, removed } = await copy.verifyImport('old', sourceOf(ids));
      assert.deepEqual([ok, matched, removed], [true, 2, 4]);
    }
    const [listed] = await copy.imports();
    assert.deepEqual([listed?.name, listed?.cursor, listed?.count], ['old', 6, 6]);
    await copy.deleteImport('old');
    await assert.rejects(copy.deleteImport('old'), { code: 'NOT_FOUND' });
    await assert.rejects(copy.verifyImport('old', sourceOf([])), { code: 'NOT_FOUND' });
    assert.equal((await copy.import('old', sourceOf([1]))).total, 1);
    assert.equal((await copy.verifyImport('old', sourceOf([1]))).ok, true);
  }),
);

test(
  'runs that overlap append nothing twice, and a deletion ends a run',
  withStream(async ({ client }) => {
    const source = sourceOf(upTo(20), { waits: true });
    const reports = await Promise.all(upTo(3).map(() => client.import('old', source)));
    assert.equal(await stored(client), upTo(20).join(' '));
    assert.deepEqual([reports.reduce((sum, { imported }) => sum + imported, 0), reports[2]?.total], [20, 20]);
    const onProgress = () => client.deleteImport('old');
    await assert.rejects(client.import('old', sourceOf([21, 22], { waits: true }), { onProgress }), /was deleted/);
    assert.equal(await stored(client), upTo(21).join(' '));
  }),
);

test(
  'a source that throws or hangs loses nothing, even between the events of one cursor',
  withStream(async ({ client }) => {
    const failure = new Error('lost the database');
    const throwing = function* () {
      yield* upTo(3).map(rowOf);
      throw failure;
    };
    await assert.rejects(client.import('old', throwing), (error) => error === failure);
    await client.import('old', sourceOf([1, 2, 3, 3]));
    assert.equal(await stored(client), '1 2 3 3');

    const hangAfter = async (ids: number[], last: number): Promise<void> => {
      const stop = new AbortController();
      const hanging = async function* () {
        yield* ids.map(rowOf);
        await NEVER;
      };
      const running = client.import(`to-${last}`, hanging, { signal: stop.signal });
      await until('the rows are stored', async () => (await stored(client)).includes(String(last)));
      stop.abort();
      await assert.rejects(running, { code: 'CANCELLED' });
    };
    await Promise.all([hangAfter([4, 5], 5), hangAfter([6, 6, 7], 6)]);
    assert.deepEqual(
      (await client.imports()).map(({ cursor }) => cursor),
      [3, 5, 6],
    );
  }),
);

test(
  'a source that returns on an abort, between two rows of one cursor, loses neither',
  withStream(async ({ client }) => {
    const stop = new AbortController();
    const watching = function* () {
      yield* [1, 2].map(rowOf);
      stop.abort();
    };
    await assert.rejects(client.import('old', watching, { signal: stop.signal }), { code: 'CANCELLED' });
    await client.import('old', sourceOf([1, 2, 2, 3]));
    assert.equal(await stored(client), '1 2 2 3');
  }),
);

test(
  'a source is read at most two batches ahead, and a batch does not end within a cursor',
  withStream(async ({ client }) => {
    const data = new Uint8Array(LIMITS.importBatchBytes / 4);
    let [acknowledged, ahead] = [0, 0];
    const source = function* () {
      for (const row of upTo(24)) {
        ahead = Math.max(ahead, row - acknowledged);
        yield { cursor: Math.ceil(row / 2), event: { namespace: '/large', data } };
      }
      yield { cursor: 13, events: upTo(6).map(() => ({ namespace: '/larger', data })) };
    };
    const onProgress = ({ total }: { total: number }): void => {
      assert.equal(total % 2, 0);
      acknowledged = total;
    };
    await client.import('old', source, { onProgress });
    assert.ok(ahead <= 8, `${ahead} rows ahead`);
    assert.equal((await client.verifyImport('old', source)).matched, 30);
  }),
);

test(
  'a numeric cursor that moves backwards is refused, and other cursors have any order',
  withStream(async ({ client }) => {
    const rowsAt = (cursors: unknown[]) => cursors.map((cursor) => ({ cursor, event: rowOf(1).event }));
    const ids = upTo(12).map(String);
    const comparingText = (cursor: unknown = '0') => rowsAt(ids.filter((id) => id > String(cursor)));
    await client.import('text', comparingText);
    await assert.rejects(client.import('text', comparingText), /cursor "2" follows cursor 12/);
    const run = (name: string, ...cursors: unknown[]) => client.import(name, () => rowsAt(cursors));
    await assert.rejects(run('unsorted', 1, 3, 2), { code: 'INVALID_ARGUMENT' });
    await assert.rejects(run('large', '9007199254740993', '9007199254740992'), /follows cursor/);
    assert.equal((await Array.fromAsync(client.read())).length, 12);
    assert.equal((await run('objects', { id: 2 }, { id: 1 })).imported, 2);
    assert.equal((await run('tokens', 'f3', '92', '17')).imported, 3);
  }),
);

test(
  'an import stops at a row whose time is empty',
  withStream(async ({ client }) => {
    const store = client.typed(defineEvents({ '/rows/{id}': {} }));
    const eventAt = (time: object) => store.event('/rows/{id}', { id: 1 }, undefined, time);
    const source = (last: object) => () =>
      [{ occurredAt: 0 }, {}, last].map((time, cursor) => ({ cursor, event: eventAt(time) }));
    const refusal = { code: 'INVALID_ARGUMENT', message: /^the row with cursor 2: has an empty time/ };
    await assert.rejects(store.import('typed', source({ occurredAt: undefined })), refusal);
    await assert.rejects(client.import('untyped', source({ occurredAt: null })), refusal);
    const undated = { namespace: '/rows/0', timestamp: undefined };
    await assert.rejects(
      client.import('misspelled', () => [{ cursor: 2, event: undated }]),
      refusal,
    );
    assert.equal((await Array.fromAsync(client.read())).length, 4);
    const { matched, pending } = await store.verifyImport('typed', source({ occurredAt: undefined }));
    assert.deepEqual([matched, pending], [2, 1]);
    const draft = { ...JSON.parse(JSON.stringify(eventAt({}))), timestamp: null };
    assert.equal((await store.import('draft', () => [{ cursor: 0, event: draft }])).imported, 1);
  }),
);

test(
  'an imported id that looks like a glob loads without a warning',
  withStream(async ({ client, context }) => {
    const warnings = captureWarnings(context);
    const events = defineEvents({ '/t/{tenant}/booked': {} });
    const Count = events.aggregate('/t/{tenant}', { initial: () => 0, evolve: { '/t/{tenant}/booked': (n) => n + 1 } });
    const history = ['5*', '55'].map((tenant) => events.event('/t/{tenant}/booked', { tenant }));
    await client.import('old', () => [{ cursor: 1, events: history }]);
    assert.equal(Count.fold({ tenant: '5*' }, history), 1);
    assert.equal(await client.typed(events).aggregate(Count, { tenant: '5*' }).read(), 1);
    assert.deepEqual(warnings, []);
  }),
);

test(
  'a mistake in a source is refused before it can skip or repeat rows',
  withStream(async ({ client }) => {
    await client.import('old', sourceOf(upTo(3)));
    const { event } = rowOf(4);
    const mistakes: [unknown, RegExp][] = [
      [rowOf(1), /already has the row with cursor 1/],
      [rowOf(3), /already has the row with cursor 3/],
      [event, /has no cursor/],
      [null, /has no cursor/],
      [{ cursor: new Date(), event }, /JSON value/],
      [{ cursor: { id: undefined }, event }, /JSON value/],
      [{ cursor: Number.NaN, event }, /JSON value/],
      [{ cursor: 'é'.repeat(600), event }, /1024 bytes/],
      [{ cursor: 4, event: undefined }, /cursor 4: exactly one of/],
      [{ cursor: 4, event, occurredAt: 0 }, /"occurredAt" is not supported/],
      [{ cursor: 4, skip: 1 }, /gives the reason/],
    ];
    for (const [row, message] of mistakes)
      await assert.rejects(
        client.import('old', () => [row as ImportRow]),
        { code: 'INVALID_ARGUMENT', message },
      );
    assert.equal(await stored(client), '1 2 3');
  }),
);

test(
  'a row that the node rejects is named, and a dead letter is reported',
  withStream(async ({ client }) => {
    const source = sourceOf(upTo(9));
    await client.setStream({ schemas: { '/rows/*': { not: { const: 6 } } } });
    await assert.rejects(client.import('old', source), { code: 'SCHEMA_VIOLATION', message: /^the row with cursor 6/ });
    assert.equal(await stored(client), '1 2 3 4 5');
    await client.setStream({ deadLetters: true });
    assert.deepEqual((await client.import('old', source)).dropped, { 'dead letters': 1 });
    const { matched, changed } = await client.verifyImport('old', source);
    assert.deepEqual([matched, changed], [8, 1]);
  }),
);

test(
  'a typed import validates, derives tags and reports what it drops',
  withStream(async ({ client }) => {
    const data = v.object({ slot: v.string(), guests: v.array(v.object({})) });
    const events = defineEvents({ '/b/{id}/booked': { data, tags: ({ data }) => ({ slot: data.slot }) } });
    const store = client.typed(events);
    const old = { slot: '9', note: 'x', guests: [{ age: 1 }, { age: 2 }] };
    const copy = {
      namespace: '/b/2/booked' as const,
      data: { slot: '8', guests: [] },
      id: 'u1',
      timestamp: new Date(5),
    };
    const skip = 'test data';
    const rows = [
      { cursor: 1, event: store.event('/b/{id}/booked', { id: 1 }, old) },
      { cursor: 2, event: copy },
      { cursor: 3, skip },
    ];
    const dropped = { 'key data.note': 1, 'key data.guests[].age': 2, 'key id': 1, 'test data': 1 };
    const report = { imported: 2, total: 2, cursor: 3, dropped, receivers: [] };
    assert.deepEqual(await store.import('old', () => rows, { dryRun: true }), report);
    assert.deepEqual(await store.imports(), []);
    assert.deepEqual(await store.withMetadata({ user: 'u7' }).import('old', () => rows), report);
    const [event] = await Array.fromAsync(client.read({ tags: ['slot:8'] }));
    assert.deepEqual([event?.occurredAt, event?.metadata.get('user')], [new Date(5), 'u7']);
    const verified = await store.withMetadata({ user: 'u8' }).verifyImport('old', () => rows);
    assert.deepEqual([verified.ok, verified.dropped], [true, dropped]);
    const invalid = () => [
      { cursor: 4, event: copy },
      { cursor: 5, event: { ...copy, data: {} as never } },
    ];
    await assert.rejects(store.import('old', invalid), { message: /^the row with cursor 5: .*slot/ });
    assert.equal((await store.imports())[0]?.cursor, 4);
  }),
);

test(
  'a verification names each difference, and ignores the events of other producers',
  withStream(async ({ client }) => {
    const onProgress = () => fill(client, '/rows/live', 2);
    await client.import('old', sourceOf([1, 2, 4, 5, 6, 7, 8, 9], { waits: true }), { onProgress });
    await client.import('other', sourceOf([10]));
    const rows = [1, 2, 3, 4, 6, 7, 8, 9, 10].map(rowOf);
    rows[5] = { cursor: 7, event: { ...rowOf(7).event, occurredAt: new Date(1) } };
    const { differences, dropped: _, ...counts } = await client.verifyImport('old', () => rows);
    assert.deepEqual(counts, { ok: false, matched: 6, pending: 1, removed: 0, changed: 1, missing: 1, unexpected: 1 });
    assert.deepEqual(
      differences.map(({ message }) => message.replace(/\d{25}/, (id) => String(ordinalOf(id)))),
      [
        'the row with cursor 3 has no event at its position',
        'event 10 has no row at its position',
        'the row with cursor 7 and event 16 differ in occurredAt',
      ],
    );
    for (const ids of [[], [2, 1, 4, 5, 6, 7, 8, 9]])
      assert.equal((await client.verifyImport('old', sourceOf(ids))).ok, false);
  }),
);

test(
  'the receivers of the history get none of it until they are accepted',
  withStream(async ({ client, connectWith }) => {
    await client.group('mail', { glob: '/rows/*' }).create();
    await client.group('unrelated', { types: ['paid'] }).create();
    const onReceivers = (receivers: unknown) => Promise.reject(new Error(JSON.stringify(receivers)));
    await assert.rejects(client.import('old', sourceOf([1]), { onReceivers }), {
      message: '[{"kind":"group","name":"mail"}]',
    });
    const refusal = { code: 'INVALID_ARGUMENT', message: /delivered to consumer group "mail";.* pass onReceivers/ };
    await assert.rejects(client.import('old', sourceOf([1])), refusal);
    await assert.rejects(client.import('old', sourceOf([1]), { onReceivers: async () => false }), refusal);
    assert.deepEqual([await stored(client), await client.imports()], ['', []]);
    await client.import('timers', () => [{ cursor: 1, event: { namespace: '/rows/0', delayMs: 3_600_000 } }]);
    const accepting = { onReceivers: () => undefined };
    assert.equal((await client.import('old', sourceOf([1, 2], { waits: true }), accepting)).imported, 2);
    const producer = await connectWith({ actions: ['append'] });
    await assert.rejects(producer.import('old', sourceOf([3])), /this account may not list/);
    const { receivers } = await producer.import('old', sourceOf([3]), accepting);
    assert.deepEqual(receivers, [{ kind: 'hidden', name: '' }]);
  }),
);

test(
  "a tenant can neither see nor move another's cursor, nor use up the stream's imports",
  withStream(async ({ client, connectWith }) => {
    const tenantOf = (glob: string) => connectWith({ actions: ['append', 'read', 'manage'], namespaces: [glob] });
    const [one, successor, two] = [await tenantOf('/rows/1*'), await tenantOf('/rows/1*'), await tenantOf('/rows/2')];
    const DENIED = { code: 'PERMISSION_DENIED' };
    await assert.rejects(one.import('one', sourceOf([1, 2])), { ...DENIED, message: /^the row with cursor 2/ });
    assert.equal((await successor.import('one', sourceOf([1, 10]))).imported, 1);
    assert.equal((await one.verifyImport('one', sourceOf([1, 10]))).matched, 2);
    for (const other of [two, client]) await assert.rejects(other.import('one', sourceOf([])), DENIED);
    await assert.rejects(two.verifyImport('one', sourceOf([])), { code: 'NOT_FOUND' });
    await assert.rejects(two.deleteImport('one'), DENIED);
    assert.deepEqual([await two.imports(), (await client.imports()).length], [[], 1]);
    await Promise.all(upTo(LIMITS.importsPerScope - 1).map((at) => two.import(`two-${at}`, sourceOf([2]))));
    const runs = ['left', 'right'].map((name) => two.import(name, sourceOf([2])));
    const failures = (await Promise.allSettled(runs)).flatMap((run) => ('reason' in run ? run.reason.code : []));
    assert.deepEqual(failures, ['LIMIT_REACHED']);
  }),
);
