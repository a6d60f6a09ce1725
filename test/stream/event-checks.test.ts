/** The leader validates events against the stream's schemas, whichever node receives them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { batchesOf, openStoredBatch, packBody } from '../../src/codecs/index.ts';
import type { ProducerStamp } from '../../src/event/index.ts';
import type { ValidationChanges } from '../../src/state-machines/stream/index.ts';
import type { OpenedProducer } from '../../src/stream/index.ts';
import { type PromiseState, trackPromise } from '../support/fakes/group-parts.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

const ORDER = '{"type":"object","required":["total"],"properties":{"total":{"minimum":0}}}';
const body = (namespace: string, data: string, contentType?: string) =>
  packBody([{ namespace, data: Buffer.from(data), contentType }]);
const stamped = (sequence: number): { readonly stamp: ProducerStamp } => ({
  stamp: { producer: 7, epoch: 1, sequence },
});
const outcomeOf = ({ value, code }: PromiseState<{ firstCounter: number }>): string =>
  String(value?.firstCounter ?? code ?? 'pending');

async function elected(): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.elect(1);
  return cluster;
}

async function setSchema(cluster: TestCluster, glob: string, schema: string, at = 1): Promise<void> {
  const changed = cluster.stream(at).changeSettings({}, { schemas: [{ glob, schema }] });
  await cluster.propagateCommit();
  await changed;
}

async function submitted(cluster: TestCluster, at: number, ...event: Parameters<typeof body>): Promise<string> {
  const fate = trackPromise(cluster.stream(at).submit(body(...event)));
  await cluster.propagateCommit();
  return outcomeOf(fate);
}

/** Returns the distinct namespaces of each committed batch, in log order. */
async function namespacesOf(cluster: TestCluster): Promise<string[]> {
  const records = await cluster.recordsOf(3, cluster.stream(3).group.commitIndex);
  return records
    .filter(({ kind }) => kind === 'events')
    .flatMap((record) => batchesOf(record).flatMap((each) => [...openStoredBatch(each).namespaces]));
}

test('rejects schema violations through every node and accepts events that have no schema', async () => {
  const cluster = await elected();
  assert.equal(await submitted(cluster, 1, '/orders/1', 'anything'), '1');
  await setSchema(cluster, '/orders/**', ORDER);
  for (const at of [1, 2, 3]) {
    for (const data of ['{"total":-1}', '{}', '[]', 'text', '', '{"total":1}x', '\u00e9'])
      assert.equal(await submitted(cluster, at, '/orders/1', data), 'SCHEMA_VIOLATION', data);
    assert.equal(await submitted(cluster, at, '/orders/1', '{"total":1}', 'text/plain'), 'SCHEMA_VIOLATION');
  }
  assert.equal(await submitted(cluster, 2, '/orders/1', '{"total":1}'), '2');
  assert.equal(await submitted(cluster, 3, '/orders/1', '{"total":1}', 'application/vnd.order+json'), '3');
  assert.equal(await submitted(cluster, 3, '/users/1', 'anything'), '4');
  await setSchema(cluster, '/orders/**', '');
  assert.equal(await submitted(cluster, 2, '/orders/1', 'anything'), '5');
});

test('a schema error names the event, the JSON path and the schema, and the whole batch is rejected', async () => {
  const cluster = await elected();
  await setSchema(cluster, '/orders/**', ORDER);
  const good = { namespace: '/orders/1', data: Buffer.from('{"total":1}') };
  const refused = (namespace: string, data: string) =>
    cluster.stream(2).submit(packBody([good, good, { namespace, data: Buffer.from(data) }]));
  const refusals = [
    assert.rejects(refused('/orders/2', '{"total":-1}'), {
      message: 'events[2].data at "/total" must be >= 0 (schema for "/orders/**"); nothing was appended',
    }),
    assert.rejects(refused('/orders/2', 'x'), { message: /^events\[2\]\.data must be JSON: .* "\/orders\/\*\*"\); / }),
    assert.rejects(refused('/orders/2', `{"total":1}${' '.repeat(262_144)}`), { message: /at most 262144 bytes/ }),
  ];
  await cluster.propagateCommit();
  await Promise.all(refusals);
  assert.deepEqual(await cluster.eventsOf(2), []);
});

test('a schema change applies only to later batches and does not reorder batches', async () => {
  const cluster = await elected();
  const stream = cluster.stream(1);
  const before = [1, 2].map((sequence) => trackPromise(stream.submit(body('/orders/1', 'text'), stamped(sequence))));
  // Submit more batches while the change is proposed but not yet committed.
  const changed = trackPromise(stream.changeSettings({}, { schemas: [{ glob: '/orders/**', schema: ORDER }] }));
  await cluster.turn();
  const behind = [3, 4, 5].map((sequence) =>
    trackPromise(stream.submit(body('/orders/1', '{"total":1}'), stamped(sequence))),
  );
  await cluster.propagateCommit();
  assert.deepEqual([...before, ...behind].map(outcomeOf), ['1', '2', '3', '4', '5']);
  assert.equal(changed.state, 'resolved');
  // A retried batch keeps its position, although it would be invalid now.
  const again = trackPromise(stream.submit(body('/orders/1', 'text'), stamped(2)));
  const next = trackPromise(stream.submit(body('/orders/1', 'text'), stamped(6)));
  await cluster.propagateCommit();
  assert.deepEqual([outcomeOf(again), outcomeOf(next)], ['2', 'SCHEMA_VIOLATION']);
});

test('a new leader enforces the schemas from its first event', async () => {
  const cluster = await elected();
  await setSchema(cluster, '/orders/**', ORDER);
  cluster.crash(1);
  await cluster.elect(2);
  const early = [2, 3].map((at) => trackPromise(cluster.stream(at).submit(body('/orders/1', 'text'))));
  await cluster.propagateCommit();
  assert.deepEqual(early.map(outcomeOf), ['SCHEMA_VIOLATION', 'SCHEMA_VIOLATION']);
  assert.equal(await submitted(cluster, 3, '/orders/1', '{"total":1}'), '1');
});

test('rejects an invalid schema or glob without changing any setting', async () => {
  const cluster = await elected();
  const change = (glob: string, schema: string) =>
    cluster.stream(1).changeSettings({ maxEvents: 5 }, { schemas: [{ glob, schema }] });
  const refusals = [
    assert.rejects(change('/a', '{"type":"text"}'), { message: /^schemas\[0\]\.schema: at "\/type": must match/ }),
    assert.rejects(change('/a', '{'), { code: 'INVALID_ARGUMENT', message: /not valid JSON/ }),
    assert.rejects(change('/a**', 'true'), { message: /^schemas\[0\]\.glob: / }),
  ];
  await cluster.propagateCommit();
  await Promise.all(refusals);
  assert.deepEqual([cluster.stream(1).state.validation, cluster.stream(1).state.settings], [undefined, undefined]);
});

test("a dead letter takes its event's position, is stored once, and is reported to the producer", async () => {
  const cluster = await elected();
  const set = (deadLetters: boolean) => cluster.stream(1).changeSettings({}, { deadLetters });
  await setSchema(cluster, '/orders/**', ORDER);
  const on = set(true);
  await cluster.propagateCommit();
  await on;
  const batch = packBody(
    ['{"total":1}', 'text', '{"total":-1}'].map((data, n) => ({ namespace: `/orders/${n}`, data: Buffer.from(data) })),
  );
  const submit = async (at: number): Promise<readonly unknown[]> => {
    const stream = cluster.stream(at);
    const appended = stream.submit(batch, stamped(1));
    await cluster.propagateCommit();
    const place = await appended;
    return [place.firstCounter, await stream.deadLettersOf(place)];
  };
  assert.deepEqual(await submit(2), [1, [1, 2]]);
  const inStream = ['/orders/0', '/$dead/orders/1', '/$dead/orders/2'];
  assert.deepEqual(await namespacesOf(cluster), inStream);
  // Retries through other nodes return the same result, even after the schema has changed.
  assert.deepEqual(await submit(3), [1, [1, 2]]);
  await setSchema(cluster, '/orders/**', 'false');
  assert.deepEqual(await submit(1), [1, [1, 2]]);
  await setSchema(cluster, '/orders/**', '');
  assert.deepEqual(await submit(1), [1, [1, 2]]);
  assert.deepEqual(await namespacesOf(cluster), inStream);
});

test('rejects or dead-letters an event without a namespace, whichever node receives it', async () => {
  const cluster = await elected();
  const set = async (changes: ValidationChanges): Promise<void> => {
    const changed = cluster.stream(1).changeSettings({}, changes);
    await cluster.propagateCommit();
    await changed;
  };
  const refusal = assert.rejects(cluster.stream(2).submit(packBody([{ namespace: '/a', data: NO_DATA }, NAMELESS])), {
    code: 'INVALID_ARGUMENT',
    message: 'events[1].namespace: a namespace must not be empty; nothing was appended',
  });
  await cluster.propagateCommit();
  await refusal;
  await set({ deadLetters: true });
  for (const at of [1, 2]) {
    const kept = cluster.stream(at).submit(packBody([{ namespace: '/a', data: NO_DATA }, NAMELESS]), stamped(at));
    await cluster.propagateCommit();
    assert.deepEqual(await cluster.stream(at).deadLettersOf(await kept), [1]);
  }
  await set({ deadLetters: false });
  assert.equal(await submitted(cluster, 1, '', 'x'), 'INVALID_ARGUMENT');
  assert.deepEqual(await namespacesOf(cluster), ['/a', '/$dead/', '/a', '/$dead/']);
});
const NO_DATA = new Uint8Array(0);
const NAMELESS = { namespace: '', data: Buffer.from('lost') };

test('a stream with a writer accepts events only from the latest producer with that name', async () => {
  const cluster = await elected();
  const stream = cluster.stream(1);
  const done = async <Value>(result: Promise<Value>): Promise<Value> => {
    await cluster.propagateCommit();
    return await result;
  };
  const former = await done(stream.openProducer('import'));
  const other = await done(stream.openProducer('other'));
  await done(stream.changeSettings({}, { writer: 'import' }));
  const append = async (at: number, { id: producer, epoch }: OpenedProducer, sequence = 1): Promise<string> => {
    const fate = trackPromise(cluster.stream(at).submit(body('/a', 'x'), { stamp: { producer, epoch, sequence } }));
    await cluster.propagateCommit();
    return outcomeOf(fate);
  };
  assert.deepEqual([await append(2, former), await append(3, other)], ['1', 'PERMISSION_DENIED']);
  assert.equal(await submitted(cluster, 2, '/a', 'x'), 'PERMISSION_DENIED');
  const holder = await done(stream.openProducer('import'));
  assert.deepEqual([await append(1, former, 2), await append(1, holder, 2)], ['PERMISSION_DENIED', '2']);
  // Deduplication runs before the writer check, so a retried batch still succeeds.
  await done(stream.changeSettings({}, { writer: 'other' }));
  assert.deepEqual([await append(3, holder, 2), await append(3, holder, 3)], ['2', 'PERMISSION_DENIED']);
  await done(stream.changeSettings({}, { writer: '' }));
  assert.equal(await submitted(cluster, 2, '/a', 'x'), '3');
  assert.equal(stream.state.validation, undefined);
});

test('rejects a batch that exceeds the limit on dead letters', async () => {
  const cluster = await elected();
  await setSchema(cluster, '/**/*', 'false');
  const on = cluster.stream(1).changeSettings({}, { deadLetters: true });
  await cluster.propagateCommit();
  await on;
  const of = (count: number) => packBody(Array.from({ length: count }, () => ({ namespace: '/a', data: JSON_NULL })));
  const fates = [LIMITS.deadLettersPerBatch, LIMITS.deadLettersPerBatch + 1].map((count) =>
    trackPromise(cluster.stream(2).submit(of(count))),
  );
  await cluster.propagateCommit();
  assert.deepEqual(fates.map(outcomeOf), ['1', 'SCHEMA_VIOLATION']);
});
const JSON_NULL = Buffer.from('null');
