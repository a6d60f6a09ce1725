/** What a step, a handler or a signal returns, and what becomes of a value that cannot be stored. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import pg from 'pg';
import { z } from 'zod';
import { defineTask } from '../../src/client/index.ts';
import { DAY, eventsOfRun, taskCluster, untilState } from './support.ts';

const ROW = {
  id: 2n ** 63n,
  activatedAt: new Date('2026-05-01T12:00:00.123Z'),
  photo: Buffer.from('portrait'),
  digest: new Uint8Array([0, 255]),
  roles: new Set(['admin']),
  logins: new Map([[7n, [new Date(0)]]]),
  deletedAt: null,
};

class Customer {
  id = 1;
  since = new Date(0);

  greet() {
    return `hello ${this.id}`;
  }
}

/** A workflow that deletes its customer if `activate` fails, and is replayed once. */
function activation(activate, calls: string[], seen: unknown[] = []) {
  return async (input, step) => {
    try {
      const result = await step.run('activate', () => {
        calls.push('activate');
        return activate(input);
      });
      seen.push(result);
    } catch (error) {
      await step.run('delete', () => void calls.push('delete'));
      throw error;
    }
    await step.sleep('pause', 1);
    await step.waitFor('go');
  };
}

test("a step's result is the same in its first execution and in a replay, and triggers no compensation", async () => {
  await using kit = await taskCluster();
  const queryResult = Object.assign(new pg.Result(), { command: 'UPDATE', rowCount: 1, rows: [ROW] });
  const receipt = await kit.client.produce({ namespace: '/customers/1' });
  const cases = {
    date: [{ id: 1, activatedAt: ROW.activatedAt }, (value) => value, { id: 1, activatedAt: ROW.activatedAt }],
    row: [ROW, (value) => value, ROW],
    query: [queryResult, ({ rowCount, rows }) => [rowCount, rows], [1, [ROW]]],
    instance: [new Customer(), (value) => value, { id: 1, since: new Date(0) }],
    url: [new URL('https://shop.example/a'), (value) => value, 'https://shop.example/a'],
    response: [new Response('ok'), (value) => value, {}],
    receipt: [receipt, ({ id }) => id, receipt.id],
    nothing: [undefined, (value) => value, undefined],
  };
  const [calls, seen] = [[], []];
  const task = kit.serve(
    'activate',
    activation((name) => cases[name][0], calls, seen),
  );
  for (const [name, [, partOf, expected]] of Object.entries(cases)) {
    const run = await task.start(name);
    await untilState(run, 'waiting');
    await run.send('go', true);
    await run.result();
    const [first, ...replayed] = seen.splice(0);
    assert.deepEqual([partOf(first), calls.splice(0)], [expected, ['activate']], name);
    assert.ok(replayed.length > 0);
    for (const value of [...replayed, (await run.info()).steps[0].result]) assert.deepEqual(value, first, name);
  }
});

test('a result that cannot be stored fails the run, and reaches no catch', async () => {
  await using kit = await taskCluster();
  const cycle = { id: 7, order: {} };
  cycle.order.payment = cycle;
  const unreadable = {
    toJSON() {
      throw new Error('the connection is closed');
    },
  };
  const cases = {
    cycle: [cycle, /step "activate": its result: it contains itself/],
    large: ['x'.repeat(1_100_000), /the result of step "activate" exceeds the limit of 976 KiB for one value/],
    bytes: [new Uint8Array(800_000), /the result of step "activate" exceeds the limit of 976 KiB for one value/],
    unreadable: [unreadable, /step "activate": its result: the connection is closed/],
  };
  const calls: string[] = [];
  const task = kit.serve(
    'activate',
    activation((name) => cases[name][0], calls),
  );
  for (const [name, [, message]] of Object.entries(cases)) {
    await assert.rejects((await task.start(name)).result(), { code: 'RUN_FAILED', message });
    assert.deepEqual(calls.splice(0), ['activate'], name);
  }
});

test('a job without steps succeeds once with a date, a row or an instance', async () => {
  await using kit = await taskCluster();
  const cases = [
    [new Date(5), new Date(5)],
    [ROW, ROW],
    [new Customer(), { id: 1, since: new Date(0) }],
  ];
  const calls: number[] = [];
  const task = kit.serve('load', (at) => {
    calls.push(at);
    return cases[at][0];
  });
  for (const [at, [, expected]] of cases.entries()) {
    const run = await task.start(at);
    const [result, [listed]] = [await run.result(), await task.list({ limit: 1 })];
    for (const output of [result, await task.get(run.id).result(), (await run.info()).output, listed.output])
      assert.deepEqual(output, expected);
  }
  assert.deepEqual(calls, [0, 1, 2]);
});

test('an output that cannot be stored fails the run without another attempt', async () => {
  await using kit = await taskCluster();
  const cycle = new Map();
  cycle.set('self', cycle);
  let calls = 0;
  const task = kit.serve('load', (name) => ++calls && { cycle, large: 'x'.repeat(1_100_000) }[name]);
  await assert.rejects((await task.start('cycle')).result(), { code: 'RUN_FAILED', message: /contains itself/ });
  await assert.rejects((await task.start('large')).result(), {
    code: 'RUN_FAILED',
    message: /the output exceeds the limit of 976 KiB/,
  });
  assert.equal(calls, 2);
});

test("a signal and a child's output keep their types, also in a replay", async () => {
  await using kit = await taskCluster();
  const load = defineTask('load');
  kit.work(load, () => ROW);
  const task = kit.serve('collect', async (_, step) => {
    const values = [await step.waitFor('row'), await step.call('one', load, 1), ...(await step.map('all', load, [1]))];
    await step.sleep('pause', DAY);
    return values;
  });
  const run = await task.start(null);
  await run.send('row', ROW);
  await kit.cluster.advanceTime(2 * DAY);
  assert.deepEqual(await run.result(), [ROW, ROW, ROW]);
  assert.deepEqual((await run.info()).signals[0].value, ROW);
});

test('a handler that changes a result, a signal or its input does not change what a replay gets', async () => {
  await using kit = await taskCluster();
  const handler = async (input, step) => {
    const lists = [input, await step.run('list', () => ['a']), await step.waitFor('list-signal')];
    for (const list of lists) list.push('b');
    await step.sleep('first', DAY);
    await step.sleep('second', DAY);
    return lists;
  };
  for (const [name, input] of Object.entries({ plain: undefined, checked: z.array(z.string()), any: z.any() })) {
    const run = await kit.serve(name, handler, { input }).start(['a']);
    await run.send('list-signal', ['a']);
    await kit.cluster.advanceTime(3 * DAY);
    assert.deepEqual(await run.result(), new Array(3).fill(['a', 'b']), name);
  }
});

test('a program that ignores the types finds plain JSON in the end of a run', async () => {
  await using kit = await taskCluster();
  const run = await kit.serve('load', () => ({ id: 7n, at: new Date(0), roles: new Set(['admin']) })).start(null);
  await run.result();
  const [end] = await eventsOfRun(kit, 'load', run.id, 'end');
  assert.deepEqual(end.json().outcome.output, { id: '7', at: '1970-01-01T00:00:00.000Z', roles: ['admin'] });
});

test('a signal of another program arrives as plain JSON if its types do not fit', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('ask', (_, step) => step.waitFor('answer'));
  for (const types of ['bigint', { n: 'Map' }, { n: ['Set', null] }, null, 7]) {
    const run = await task.start(null);
    const data = { name: 'answer', value: { n: 1.5 }, types };
    await kit.client.produce({ namespace: `/_tasks/ask/${run.id}`, type: 'signal', data });
    assert.deepEqual(await run.result(), { n: 1.5 }, JSON.stringify(types));
  }
});
