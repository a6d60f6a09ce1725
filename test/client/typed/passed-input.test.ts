/** Tests that the typed client stores what a caller passed, also if it resembles the copy of another event. */

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { z } from 'zod';
import { defineEvents, type EventInput } from '../../../src/client/index.js';
import { createTestCluster } from '../../../src/testing/index.js';
import { captureCodedWarnings } from '../../support/warnings.js';

const json = <Value>(value: Value): Value => JSON.parse(JSON.stringify(value));
const transfer = z.object({ from: z.string() });
const tags = ({ data }: { data: { from: string } }) => ({ customer: data.from });
const [ANN, BOB, EVE] = ['customer:ann', 'customer:bob', 'customer:eve'];
let kinds = 0;

function captureCodes(context: TestContext): string[] {
  const codes: string[] = [];
  context.mock.method(process, 'emitWarning', (_: string, { code }: { code: string }) => void codes.push(code));
  return codes;
}

/** Each call defines another template, because a warning is emitted once per template. */
function define(definition: object, version = 1, upcast: (old: never) => unknown = (old) => old) {
  const type = `passed${++kinds}`;
  const namespace = `/${type}` as '/passed';
  const whole = { ...definition, version, upcast: new Array(version - 1).fill(upcast) };
  const events = defineEvents({ [namespace]: whole } as unknown as { '/passed': { data: z.ZodUnknown } });
  return {
    events,
    literal: { namespace, type },
    draft: (data: unknown, options = {}) => events.event(namespace, {}, data, options),
    tagsOf: (input: object) => [...(events.encode([input as never])[0]?.tags ?? [])].sort(),
  };
}

for (const version of [1, 2]) {
  test(`stores the tags that are passed to an event of version ${version}`, (context) => {
    const codes = captureCodes(context);
    const { draft, literal, tagsOf } = define({ data: transfer, tags }, version);
    const order = define({ data: transfer, tags }, version).draft({ from: 'bob' });
    const other = draft({ from: 'bob' });
    const ann = () => ({ from: 'ann' });
    const inputs = [
      draft(ann(), { tags: order.tags }),
      draft(ann(), { tags: other.tags }),
      draft(ann(), { tags: [BOB], type: literal.type }),
      json(draft(ann(), { tags: [BOB] })),
      { ...draft(ann()), tags: [BOB] },
      { ...draft(ann()), tags: order.tags },
      { ...order, ...literal, data: ann() },
      { namespace: literal.namespace, data: ann(), tags: other.tags },
    ];
    for (const [at, input] of inputs.entries()) assert.deepEqual(tagsOf(input), [ANN, BOB], `input ${at}`);
    assert.deepEqual(codes, []);
    assert.deepEqual(tagsOf({ ...literal, data: ann(), tags: [BOB] }), [ANN, BOB]);
    assert.deepEqual(tagsOf({ ...draft(ann()), tags: other.tags }), [ANN, BOB]);
    assert.deepEqual(codes, [...(version > 1 ? ['FLOTILLA_COPIED_VERSION'] : []), 'FLOTILLA_COPIED_TAGS']);
  });

  test(`a changed copy of version ${version} loses only the tags of its earlier data`, async (context) => {
    await using nodes = await createTestCluster();
    const codes = captureCodes(context);
    const { draft, events, tagsOf } = define({ data: transfer, tags }, version);
    const store = nodes.client.typed(events);
    const original = draft({ from: 'ann' }, { tags: [BOB] });
    for (const each of [original, await store.get((await store.produce(original)).id)]) {
      assert.deepEqual(tagsOf({ ...each }), [ANN, BOB]);
      assert.deepEqual(tagsOf({ ...each, data: { from: 'eve' } }), [BOB, EVE]);
      assert.deepEqual(tagsOf({ ...each, tags: [EVE] }), [ANN, EVE]);
    }
    Object.assign(original.data as object, { from: 'eve' });
    assert.deepEqual(tagsOf(original), [BOB, EVE]);
    assert.deepEqual(codes, []);
    assert.deepEqual(tagsOf({ ...json(draft({ from: 'ann' })), data: { from: 'eve' } }), [EVE]);
    assert.deepEqual(codes, ['FLOTILLA_COPIED_TAGS']);
  });
}

test('a changed copy with another type loses its earlier tags, or warns if it equals a literal', (context) => {
  const codes = captureCodes(context);
  const corrected = (version: number) => {
    const { draft, tagsOf } = define({ data: transfer, tags }, version);
    return tagsOf({ ...draft({ from: 'ann' }, { tags: [BOB] }), type: 'corrected', data: { from: 'eve' } });
  };
  assert.deepEqual([corrected(2), codes], [[BOB, EVE], []]);
  assert.deepEqual([corrected(1), codes], [[ANN, BOB, EVE], ['FLOTILLA_COPIED_TAGS']]);
});

test('warns if it drops a tag of an input that shares only its tags and type with a draft', (context) => {
  const codes = captureCodes(context);
  const events = defineEvents({ '/sent/{id}': { data: transfer, tags } });
  const other = events.event('/sent/{id}', { id: 1 }, { from: 'bob' });
  const [stored] = events.encode([{ namespace: '/sent/2', type: other.type, data: { from: 'ann' }, tags: other.tags }]);
  assert.deepEqual([stored?.tags, codes], [[ANN], ['FLOTILLA_COPIED_TAGS']]);
});

test('a changed draft loses its earlier tags if it was cloned or its list was extended', (context) => {
  const codes = captureCodes(context);
  const { draft, literal, tagsOf } = define({ data: transfer, tags });
  const original = draft({ from: 'ann' }, { tags: [BOB] });
  const [data, extended] = [{ from: 'eve' }, [...(original.tags ?? []), 'vip']];
  assert.deepEqual(tagsOf({ ...structuredClone(original), data }), [BOB, EVE]);
  assert.deepEqual(tagsOf({ ...original, data, tags: extended }), [BOB, EVE, 'vip']);
  assert.deepEqual(codes, ['FLOTILLA_COPIED_TAGS']);
  assert.deepEqual(tagsOf({ ...literal, data, tags: [ANN, BOB] }), [ANN, BOB, EVE]);
  assert.deepEqual(tagsOf({ ...original, data, tags: [ANN, BOB, EVE] }), [ANN, BOB, EVE]);
});

test('a draft can have frozen data, and share its data with another draft', (context) => {
  const codes = captureCodes(context);
  const { draft, tagsOf } = define({ data: transfer, tags });
  for (const data of [{ from: 'ann' }, Object.freeze({ from: 'ann' })]) {
    for (const each of [draft(data), draft(data)]) assert.deepEqual(tagsOf({ ...each, tags: [BOB] }), [ANN, BOB]);
    assert.deepEqual(Reflect.ownKeys(data), ['from']);
  }
  assert.deepEqual(codes, []);
});

test("a draft keeps its version if it is given another event's metadata", (context) => {
  const codes = captureCodes(context);
  const { draft, events } = define({ data: transfer.optional() });
  for (const more of [{}, { 'flotilla-compatible-since': '1' }])
    for (const data of [{ from: 'ann' }, undefined]) {
      const metadata = { user: 'u7', 'flotilla-version': '2', ...more } as EventInput['metadata'];
      assert.deepEqual(events.encode([{ ...draft(data), metadata }])[0]?.metadata, new Map([['user', 'u7']]));
    }
  assert.deepEqual(codes, []);
});

test("a literal is not upcast because it has another event's metadata", async (context) => {
  await using nodes = await createTestCluster();
  const codes = captureCodes(context);
  const toCents = (old: { amount: number | string }) => ({ amount: Number(old.amount) * 100 });
  const { events, literal } = define({ data: z.object({ amount: z.number() }) }, 3, toCents);
  const store = nodes.client.typed(events);
  const read = async (amount: unknown, more = {}) => {
    const { id } = await store.produce({
      ...literal,
      data: { amount },
      metadata: { 'flotilla-version': '2' },
      ...more,
    });
    return ((await store.get(id)).data as { amount: number }).amount;
  };
  assert.equal(await read(5, { type: undefined }), 5);
  assert.equal(await read(5, { template: literal.namespace, dataVersion: 2 }), 500);
  assert.equal(await read('5'), 500, 'only the earlier version accepts this data');
  assert.equal(await read(0), 0, 'both versions agree');
  assert.deepEqual(codes, []);
  assert.equal(await read(5), 5);
  assert.deepEqual(codes, ['FLOTILLA_COPIED_VERSION']);
});

test('warns once of an object that may be a draft of version 1, and names the explicit form', async (context) => {
  await using nodes = await createTestCluster();
  const warnings = captureCodedWarnings(context);
  const data = z.object({ amount: z.number() });
  const toCents = (old: { amount: number }) => ({ amount: old.amount * 100 });
  const first = defineEvents({ '/paid/{id}': { data } });
  const second = defineEvents({ '/paid/{id}': { data, version: 2, upcast: [toCents] } });
  const store = nodes.client.typed(second);
  const read = async (input: object) => (await store.get((await store.produce(input as never)).id)).data.amount;
  const draft = first.event('/paid/{id}', { id: 1 }, { amount: 5 });
  const row = json({ ...draft, metadata: { user: 'u7' } });
  assert.deepEqual(Object.keys(row).sort(), ['data', 'metadata', 'namespace', 'type']);

  await nodes.client.typed(first).produce(row);
  assert.equal(await read(json(draft)), 500);
  assert.equal(await read({ ...row, template: '/paid/{id}', dataVersion: 1 }), 500);
  assert.equal(await read({ ...row, template: '/paid/{id}', dataVersion: 2 }), 5);
  assert.equal(await read(json({ ...second.event('/paid/{id}', { id: 1 }, { amount: 5 }), metadata: {} })), 5);
  assert.equal(await read({ namespace: '/paid/1', data: { amount: 5 } }), 5);
  assert.deepEqual(warnings, []);

  for (const copy of [row, row, structuredClone(draft)]) {
    assert.equal(await read(copy), 5);
    assert.equal(warnings.length, 1);
  }
  assert.match(String(warnings), /^FLOTILLA_COPIED_VERSION: .*template: "\/paid\/\{id\}", dataVersion: 1/);
});

test('warns if a parameter that the scope does not name narrows a rule', async (context) => {
  await using nodes = await createTestCluster();
  const codes = captureCodes(context);
  const Enrolled = '/courses/{course}/students/{student}/enrolled';
  const school = defineEvents({ [Enrolled]: { tags: ({ params }) => ({ student: params.student }) } });
  const enrol = async (student: string, params?: string[]) => {
    const rules = { initial: () => 0, evolve: { [Enrolled]: (count: number) => count + 1 } };
    const Courses = school.aggregate({ tags: ['student'], params }, rules);
    let admitted = 0;
    for (let course = 0; course < 5; course++) {
      const key = { course, student };
      const courses = nodes.client.typed(school).aggregate(Courses, key);
      if (await courses.change((count) => (count < 2 ? [school.event(Enrolled, key)] : []))) admitted++;
    }
    return admitted;
  };
  assert.deepEqual([await enrol('ann', []), await enrol('bob', ['course']), codes], [2, 5, []]);
  assert.deepEqual([await enrol('eve'), codes], [5, ['FLOTILLA_IMPLICIT_PARAMS']]);
});
