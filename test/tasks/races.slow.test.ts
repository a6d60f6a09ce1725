/** Each test stops a worker at one exact point, and lets something else happen there. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineTask } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { type Attempt, currentAttempt, interruptible, withoutTail } from './interruptible.ts';
import { DAY, HOUR, taskCluster, untilState } from './support.ts';

const FLOW = defineTask('flow');
const ECHO = defineTask('echo');

/** A client whose workers perform the actions of a script in order, each when they next reach its point. */
function scripted(kit) {
  const script: [point: string, action: (attempt) => unknown][] = [];
  const client = interruptible(kit.cluster.connect(), (attempt, point) =>
    script[0]?.[0] === point ? script.shift()?.[1](attempt) : undefined,
  );
  return { client: withoutTail(client), script };
}

const kill = (attempt) => attempt.pause();
const eventsOf = (kit) => Array.fromAsync(kit.client.read({ glob: '/_tasks/**/*' }));

test('a signal whose sender saw no timeout counts if it is stored before the worker stores one', async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  kit.work(FLOW, (_, step) => step.waitFor('answer', { timeoutMs: HOUR }), { client });
  for (const [point, expected] of [
    ['before step', 'yes'],
    ['after step', undefined],
  ]) {
    const run = await kit.client.task(FLOW).start(null);
    await untilState(run, 'waiting');
    const data = { name: 'answer', value: 'yes', deadlineMs: null };
    const signal = { namespace: `/_tasks/flow/${run.id}`, type: 'signal', data };
    script.push([point, () => kit.client.produce(signal)]);
    await kit.cluster.advanceTime(HOUR);
    assert.deepEqual([await run.result(), script], [expected, []]);
  }
});

test('a signal from another program counts only before its timeout, even if no worker runs', async () => {
  await using kit = await taskCluster();
  const handler = (_, step) => step.waitFor('answer', { timeoutMs: 2 * HOUR });
  const stop = kit.work(FLOW, handler);
  const runs = [await kit.client.task(FLOW).start(null), await kit.client.task(FLOW).start(null)];
  for (const run of runs) await untilState(run, 'waiting');
  await stop();
  for (const { id } of runs) {
    await kit.cluster.advanceTime(1.5 * HOUR);
    await kit.client.produce({ namespace: `/_tasks/flow/${id}`, type: 'signal', data: { name: 'answer', value: 1 } });
  }
  kit.work(FLOW, handler);
  assert.deepEqual(await Promise.all(runs.map((run) => run.result())), [1, undefined]);
});

test('a signal counts if it arrives while an unrelated erasure makes the worker repeat a write', async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  const task = kit.client.task(FLOW);
  const interfere = async () => {
    await task.get('a').send('answer', 'yes');
    await kit.client.append([
      { namespace: '/_tasks/flow/a', type: 'note', tags: ['other'] },
      { namespace: '/other', type: 'began', tags: ['other'] },
    ]);
    await kit.client.erase({ tags: ['other'] });
  };
  script.push(['before step', interfere]);
  kit.work(FLOW, (_, step) => Promise.all([step.waitFor('answer'), step.progress(1)]), { client });
  const run = await task.start(null, { id: 'a' });
  await kit.cluster.advanceTime(1000);
  assert.deepEqual((await run.info()).output, ['yes', undefined]);
});

test('a cancellation holds if the worker dies while it ends the run', async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  let replays = 0;
  kit.work(FLOW, (_, step) => ++replays && step.sleep('pause', HOUR), { client });
  const run = await kit.client.task(FLOW).start(null);
  await untilState(run, 'waiting');
  script.push(['before end', kill]);
  await run.cancel();
  await kit.cluster.advanceTime(DAY);
  assert.deepEqual([(await run.info()).state, replays, script], ['cancelled', 1, []]);
});

test("a parent that a child's report has woken survives a crash after it has started more children", async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  kit.work(FLOW, async (_, step) => [await step.call('first', ECHO, 1), await step.call('second', ECHO, 2)], {
    client,
  });
  const run = await kit.client.task(FLOW).start(null);
  await untilState(run, 'waiting');
  const pass = () => undefined;
  // The writes end the first call, add the second, and start its child.
  script.push(['after step', pass], ['after step', pass], ['after step', kill]);
  kit.work(ECHO, (input) => input);
  assert.deepEqual([await run.result(), script], [[1, 2], []]);
});

test("a step is not repeated if a zombie records it between another worker's read and claim", async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  let calls = 0;
  const pause = (zombie) => {
    zombie.pause();
    script.push(['before began', () => zombie.resume()]);
  };
  script.push(['before step', pause]);
  const handler = async (_, step) => {
    const count = await step.run('count', () => ++calls);
    await step.sleep('pause', HOUR);
    return count;
  };
  kit.work(FLOW, handler, { client });
  const run = await kit.client.task(FLOW).start(null);
  await kit.cluster.advanceTime(DAY);
  assert.deepEqual([(await run.info()).output, calls, script], [1, 1, []]);
});

test('a claim does not store the record of a run that has just been erased', async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  const task = kit.client.task(FLOW);
  const erase = () => kit.client.erase({ tags: ['user:ann'] });
  await (await task.start('ann@example.org', { tags: ['user:ann'] })).send('early', true);
  script.push(['before began', erase]);
  kit.work(FLOW, (_, step) => step.waitFor('never'), { client });
  await kit.cluster.advanceTime(HOUR);
  assert.deepEqual([(await eventsOf(kit)).map(({ type }) => type), script], [[], []]);
});

test('a step is not stored if its run is erased in two parts, and the claim is in the first', async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  await kit.client.task(FLOW).start('ann@example.org', { tags: ['user:ann'] });
  script.push(
    ['before step', ({ claimId }) => kit.client.erase({ ids: [claimId] })],
    ['before step', () => kit.client.erase({ tags: ['user:ann'] })],
  );
  kit.work(FLOW, (address, step) => step.run('copy', () => address), { client });
  await kit.cluster.advanceTime(HOUR);
  assert.deepEqual([(await eventsOf(kit)).map(({ type }) => type), script], [[], []]);
});

for (const delayMs of [0, HOUR])
  for (const point of ['before read', 'before began'])
    test(`a run without an id and with a delay of ${delayMs} ms stores nothing if it is erased ${point}`, async () => {
      await using kit = await taskCluster();
      const { client, script } = scripted(kit);
      await kit.client.append([kit.client.task(FLOW).draft('ann@example.org', { tags: ['user:ann'], delayMs })]);
      const erase = (attempt) => {
        // The worker's own notice of the erasure can come too late.
        attempt.isZombie = true;
        return kit.client.erase({ tags: ['user:ann'] });
      };
      script.push([point, erase]);
      kit.work(FLOW, (address, step) => step.run('copy', () => address), { client });
      await kit.cluster.advanceTime(2 * HOUR);
      assert.deepEqual([(await eventsOf(kit)).map(({ type }) => type), script], [[], []]);
    });

test('a delayed run without an id runs its steps after retention has deleted its original start', async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: DAY });
  const task = kit.client.task(FLOW);
  const stop = kit.work(FLOW, () => null);
  await (await task.start(null)).result();
  await stop();
  await kit.client.append([task.draft('late', { delayMs: DAY / 2 })]);
  await kit.cluster.advanceTime(3 * DAY);
  assert.deepEqual(await eventsOf(kit), []);
  const seen: unknown[] = [];
  kit.work(FLOW, (input, step) => step.run('note', () => void seen.push(input)));
  await kit.cluster.advanceTime(HOUR);
  assert.deepEqual(seen, ['late']);
});

test('a signal is not stored if its run has just been erased', async () => {
  await using kit = await taskCluster();
  const client = kit.cluster.connect();
  const run = await client.task(FLOW).start(null, { tags: ['user:ann'] });
  const append = client.append.bind(client);
  client.append = (...call) => kit.client.erase({ tags: ['user:ann'] }).then(() => append(...call));
  await assert.rejects(run.send('address', 'ann@example.org'), { code: 'NOT_FOUND' });
  assert.deepEqual(await eventsOf(kit), []);
});

test('a replaced timer does not revive a run that has expired, even if a worker died while replacing it', async () => {
  await using kit = await taskCluster();
  await kit.client.setStream({ maxAgeMs: DAY });
  const { client, script } = scripted(kit);
  let payments = 0;
  const stop = kit.work(
    FLOW,
    async (_, step) => {
      await step.waitFor('approval', { timeoutMs: 5 * HOUR });
      await step.run('pay', () => void payments++);
    },
    { client },
  );
  const run = await kit.client.task(FLOW).start(null);
  await untilState(run, 'waiting');
  script.push(['after began', kill]);
  await run.send('approval', true);
  await run.result();
  assert.deepEqual([await Array.fromAsync(kit.client.scheduled()), script], [[], []]);
  await stop();
  await kit.cluster.advanceTime(2 * DAY);
  kit.work(FLOW, () => void payments++);
  await kit.cluster.advanceTime(HOUR);
  await assert.rejects(run.info(), { code: 'NOT_FOUND' });
  assert.equal(payments, 1);
});

test("a worker keeps its job if a zombie's claim has cancelled the timer since the worker's read", async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  const [group, cancelScheduled] = [client.group, client.cancelScheduled.bind(client)];
  const cancelled = Promise.withResolvers<void>();
  const timerStates: string[] = [];
  let zombie: Attempt | undefined;
  client.cancelScheduled = async (...call) => {
    await cancelScheduled(...call);
    if (currentAttempt.getStore() === zombie) zombie.pause();
    cancelled.resolve();
  };
  client.group = (...names) => {
    const consumerGroup = group(...names);
    const job = consumerGroup.job.bind(consumerGroup);
    consumerGroup.job = async (...call) => {
      if (zombie === undefined || timerStates.length > 0) return await job(...call);
      await Promise.all([zombie.resume(), cancelled.promise]);
      const timer = await job(...call);
      timerStates.push(timer.state);
      return timer;
    };
    return consumerGroup;
  };
  kit.work(FLOW, (_, step) => step.waitFor('answer'), { client });
  const run = await kit.client.task(FLOW).start(null);
  await untilState(run, 'waiting');
  const pause = (attempt) => {
    zombie = attempt;
    attempt.pause();
  };
  script.push(['before began', pause]);
  await run.send('answer', 'yes');
  assert.deepEqual([await run.result(), timerStates], ['yes', ['cancelled']]);
});

for (const [arrival, isSent, output] of [
  ['first', true, 'held'],
  ['last', false, 'timed out'],
])
  test(`send() returns ${isSent} if it reads the run in its first step, and appends in its ${arrival}`, async () => {
    await using kit = await taskCluster();
    const gates = { first: Promise.withResolvers(), last: Promise.withResolvers() };
    let running = '';
    const hold = (step, name) =>
      step.run(name, () => {
        running = name;
        return gates[name].promise;
      });
    kit.work(FLOW, async (_, step) => {
      await hold(step, 'first');
      const value = await step.waitFor('hold', { timeoutMs: 0 });
      await hold(step, 'last');
      return value ?? 'timed out';
    });
    const client = kit.cluster.connect();
    const run = await client.task(FLOW).start(null);
    await until('the first step runs', () => running === 'first');
    const append = client.append.bind(client);
    client.append = async (...call) => {
      if (arrival === 'last') gates.first.resolve();
      await until(`the ${arrival} step runs`, () => running === arrival);
      return await append(...call);
    };
    assert.equal(await run.send('hold', 'held'), isSent);
    for (const gate of Object.values(gates)) gate.resolve();
    assert.equal(await run.result(), output);
  });

test('a signal that is accepted while the worker ends the run is listed as unread', async () => {
  await using kit = await taskCluster();
  const { client, script } = scripted(kit);
  const run = await kit.client.task(FLOW).start(null);
  const sent = [await run.send('answer', 1)];
  script.push(['before end', async () => sent.push(await run.send('afterthought', 2))]);
  kit.work(FLOW, (_, step) => step.waitFor('answer'), { client });
  await run.result();
  const signals = (await run.info()).signals.map(({ name, value, isRead }) => `${name} ${value} ${isRead}`);
  assert.deepEqual(
    [sent, signals],
    [
      [true, true],
      ['answer 1 true', 'afterthought 2 false'],
    ],
  );
});
