/** A map waits for all of its children, and a parent's retry continues them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { childrenOf, DAY, HOUR, statesOf, taskCluster, untilState } from './support.ts';

const BILL = defineTask('bill');

/** Each child charges and mails. Bob's sleeps in between, and the mails to the `broken` customers fail. */
function billing(kit, broken: string[], { refunds = false } = {}) {
  const bank = { broken: new Set(broken), charges: [], keys: new Map(), mails: [], refunds: [] };
  bank.handler = async (name, step) => {
    await step.run('charge', () => void bank.charges.push(name));
    if (name === 'bob') await step.sleep('pause', DAY);
    try {
      await step.run('mail', ({ idempotencyKey }) => {
        bank.keys.set(idempotencyKey, name);
        if (bank.broken.has(name)) throw new Permanent(`no mail for ${name}`);
        bank.mails.push(name);
      });
    } catch (error) {
      if (refunds) await step.run('refund', () => void bank.refunds.push(name));
      throw error;
    }
    return name;
  };
  bank.stop = kit.work(BILL, bank.handler);
  return bank;
}

const billAll = (names, step) => step.map('all', BILL, names);
const billOne = (name, step) => step.call('one', BILL, name);
const idsOf = async (kit, run) => (await childrenOf(kit, run)).map(({ id }) => id);

test("a parent's retry charges nobody again, and keeps the ids and idempotency keys of its children", async () => {
  await using kit = await taskCluster();
  const bank = billing(kit, ['ann']);
  const names = ['ann', 'bob', 'eve'];
  const run = await kit.serve('month', billAll).start(names);
  await kit.cluster.advanceTime(2 * DAY);
  await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /no mail for ann/ });
  const ids = await idsOf(kit, run);
  bank.broken.clear();
  await run.retry();
  assert.deepEqual(await run.result(), names);
  assert.deepEqual([bank.charges.toSorted(), bank.mails.toSorted()], [names, names]);
  assert.deepEqual([await idsOf(kit, run), bank.keys.size], [ids, 3]);
});

test('a called child continues after each of several retries, also through a middle run', async () => {
  await using kit = await taskCluster();
  const bank = billing(kit, ['ann']);
  const middle = defineTask('middle');
  kit.work(middle, billOne);
  const run = await kit.serve('month', (name, step) => step.call('middle', middle, name)).start('ann');
  for (const isFixed of [false, false, true]) {
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /no mail for ann/ });
    if (isFixed) bank.broken.clear();
    await run.retry();
  }
  assert.deepEqual([await run.result(), bank.charges, bank.mails, bank.keys.size], ['ann', ['ann'], ['ann'], 1]);
});

test('a restart starts new children under new idempotency keys', async () => {
  await using kit = await taskCluster();
  const bank = billing(kit, ['ann']);
  const run = await kit.serve('month', billAll).start(['ann', 'eve']);
  await assert.rejects(run.result(), { code: 'RUN_FAILED' });
  const ids = await idsOf(kit, run);
  bank.broken.clear();
  await run.retry({ restart: true });
  await run.result();
  assert.deepEqual([bank.charges.toSorted(), bank.keys.size], [['ann', 'ann', 'eve', 'eve'], 4]);
  assert.equal(new Set([...ids, ...(await idsOf(kit, run))]).size, 4);
});

for (const pending of ['nothing', "the child's cancellation", "the parent's cancellation"])
  test(`a sleeping child continues after cancel() and retry() of its parent, with ${pending} pending`, async () => {
    await using kit = await taskCluster();
    const bank = billing(kit, []);
    const month = defineTask('month');
    const stopParent = kit.work(month, billOne);
    const run = await kit.client.task(month).start('bob');
    await untilState(run, 'waiting');
    const [child] = await childrenOf(kit, run);
    await untilState(child, 'waiting');
    if (pending === "the child's cancellation") await bank.stop();
    if (pending === "the parent's cancellation") await stopParent();
    await run.cancel();
    await kit.cluster.advanceTime(HOUR);
    await run.retry();
    await kit.cluster.advanceTime(HOUR);
    kit.work(month, billOne);
    kit.work(BILL, bank.handler);
    await kit.cluster.advanceTime(HOUR);
    assert.deepEqual([await statesOf([run, child]), bank.mails], [['waiting', 'waiting'], []]);
    await kit.cluster.advanceTime(DAY);
    assert.deepEqual([await run.result(), bank.charges, bank.mails], ['bob', ['bob'], ['bob']]);
  });

test("a report of a child's failure from before the retry does not fail the parent again", async () => {
  await using kit = await taskCluster();
  const month = defineTask('month');
  const stopParent = kit.work(month, billOne);
  const run = await kit.client.task(month).start('ann');
  await untilState(run, 'waiting');
  await stopParent();
  await run.cancel();
  await run.retry();
  const bank = billing(kit, ['ann']);
  const [child] = await childrenOf(kit, run);
  await untilState(child, 'failed');
  bank.broken.clear();
  kit.work(month, billOne);
  assert.deepEqual([await run.result(), bank.charges], ['ann', ['ann']]);
});

test('a parent takes the result of a child that an operator has retried', async () => {
  await using kit = await taskCluster();
  const bank = billing(kit, ['ann']);
  const task = kit.serve('month', billAll);
  const [ended, open] = [await task.start(['ann']), await task.start(['ann', 'bob'])];
  await assert.rejects(ended.result(), { code: 'RUN_FAILED' });
  await untilState(open, 'waiting');
  const children = [(await childrenOf(kit, ended))[0], (await childrenOf(kit, open))[0]];
  await untilState(children[1], 'failed');
  bank.broken.clear();
  for (const child of children) await child.retry().then(() => child.result());
  await ended.retry();
  await kit.cluster.advanceTime(2 * DAY);
  assert.deepEqual([await ended.result(), await open.result()], [['ann'], ['ann', 'bob']]);
  assert.deepEqual(bank.charges.toSorted(), ['ann', 'ann', 'bob']);
});

test("a child that has compensated makes its parent's retry refuse, and restart decides", async () => {
  await using kit = await taskCluster();
  const bank = billing(kit, ['ann'], { refunds: true });
  const task = kit.serve('month', billAll);
  for (const [restart, charges] of [
    [false, ['ann', 'eve']],
    [true, ['ann', 'ann', 'eve', 'eve']],
  ]) {
    bank.broken.add('ann');
    const run = await task.start(['eve', 'ann']);
    await assert.rejects(run.result(), { code: 'RUN_FAILED' });
    const [, id] = await idsOf(kit, run);
    bank.broken.clear();
    const message = new RegExp(`its child, run "${id}" of task "bill", step "refund" started after "mail"`);
    await assert.rejects(run.retry(), { code: 'CONDITION_FAILED', message });
    assert.equal((await run.info()).state, 'failed');
    await run.retry({ restart });
    assert.deepEqual([await run.result(), bank.charges.splice(0).sort()], [['eve', 'ann'], charges]);
  }
});

test('a grandchild that has compensated makes the retry refuse, and is named', async () => {
  await using kit = await taskCluster();
  billing(kit, ['ann'], { refunds: true });
  const middle = defineTask('middle');
  kit.work(middle, billOne);
  const run = await kit.serve('month', (name, step) => step.call('middle', middle, name)).start('ann');
  await assert.rejects(run.result(), { code: 'RUN_FAILED' });
  const [id] = await idsOf(kit, (await childrenOf(kit, run))[0]);
  await assert.rejects(run.retry(), { code: 'CONDITION_FAILED', message: new RegExp(`"${id}" of task "bill"`) });
});

for (const fate of ['erased', 'expired'])
  test(`a child that is ${fate} fails its retried parent, and only a restart repeats it`, async () => {
    await using kit = await taskCluster();
    if (fate === 'expired') await kit.client.setStream({ maxAgeMs: 4 * DAY });
    const bank = billing(kit, ['ann']);
    const handler = async (name, step) => {
      const [billed] = await Promise.allSettled([billOne(name, step), step.sleep('period', 10 * DAY)]);
      if (billed.status === 'rejected') throw billed.reason;
      return billed.value;
    };
    const run = await kit.serve('month', handler).start('ann');
    await kit.cluster.advanceTime(11 * DAY);
    await assert.rejects(run.result(), { code: 'RUN_FAILED', message: /no mail for ann/ });
    const [child] = await childrenOf(kit, run);
    if (fate === 'erased') await kit.client.erase({ glob: `/_tasks/bill/${child.id}` });
    await assert.rejects(child.info(), { code: 'NOT_FOUND' });
    bank.broken.clear();
    for (const restart of [undefined, false]) {
      await run.retry({ restart });
      await assert.rejects(run.result(), { code: 'RUN_FAILED', message: new RegExp(`"${child.id}".*restart`) });
    }
    assert.deepEqual(bank.charges, ['ann']);
    await run.retry({ restart: true });
    await kit.cluster.advanceTime(11 * DAY);
    assert.deepEqual([await run.result(), bank.charges], ['ann', ['ann', 'ann']]);
  });

for (const ending of ['fails', 'is cancelled'])
  test(`if a child ${ending}, the parent's compensation follows the effects of the slower ones`, async () => {
    await using kit = await taskCluster();
    const reserve = defineTask('reserve');
    const effects: string[] = [];
    kit.work(reserve, async (item, step) => {
      if (item === 'rare') await step.waitFor('stock').then(() => Promise.reject(new Permanent('sold out')));
      await step.sleep('supplier', DAY);
      await step.run('reserve', () => void effects.push(`reserve ${item}`));
    });
    const task = kit.serve('order', (items, step) =>
      step.map('all', reserve, items).catch(({ cause }) => step.run('release', () => effects.push('release') && cause)),
    );
    const run = await task.start(['rare', 'slow']);
    await untilState(run, 'waiting');
    const [rare] = await childrenOf(kit, run);
    await (ending === 'fails' ? rare.send('stock', 0) : rare.cancel());
    await kit.cluster.advanceTime(2 * DAY);
    const { name } = await run.result();
    assert.deepEqual(
      [effects, name],
      [['reserve slow', 'release'], ending === 'fails' ? 'Permanent' : 'RUN_CANCELLED'],
    );
  });
