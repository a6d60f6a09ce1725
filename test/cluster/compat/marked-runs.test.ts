/** A worker of 0.9.0 must throw on a record that it would misread, and its clients must read one without a base. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DEADLINE_MS, until } from '../../support/until.ts';
import { withBothReleases } from './task-releases.ts';

const DATE = new Date('2027-01-01T00:00:00Z');
const MARKER = 'needs a worker of 0.10.0';
const WAIT = { timeoutMs: DEADLINE_MS };

function start(releases) {
  return releases.new.task('flow').start(null, { id: 'run' });
}

function untilInfo(run, what: string, condition) {
  return until(`the run ${what}`, async () => {
    const info = await run.info();
    return condition(info) && info;
  });
}

/** Lets a new worker take the run to the signal `go`, and sends that. */
async function advanceToGo(releases, run, handler): Promise<void> {
  const stop = releases.new.work('flow', handler);
  await untilInfo(run, 'waits', ({ waitingFor }) => waitingFor.includes('go'));
  await stop();
  assert.equal(await releases.old.task('flow').get('run').send('go', true), true);
}

/** The run must have a job for a worker. Returns what the old worker has thrown. */
async function refusalOfOldWorker(releases): Promise<string> {
  const written = { glob: '/_tasks/flow/run', types: ['began', 'step', 'base', 'wait', 'end'] };
  const writes = async () => await Array.fromAsync(releases.new.client.read(written), ({ id }) => id);
  const before = await writes();
  const error = await releases.old.takeTurn(() => assert.fail('the old worker has called the handler'));
  assert.deepEqual(await writes(), before);
  return String(error);
}

async function assertLeftToNewWorker(releases, handler, output): Promise<void> {
  assert.equal(await refusalOfOldWorker(releases), 'TypeError: Cannot convert object to primitive value');
  const task = releases.old.task('flow');
  const { state, steps } = await task.get('run').info();
  const expected = await releases.new.task('flow').get('run').info();
  const summary = (list) => list.map(({ name, state }) => [name, state]);
  assert.equal(state, expected.state);
  assert.deepEqual(summary(steps.filter(({ name }) => name !== MARKER)), summary(expected.steps));
  assert.deepEqual(idsOf(await task.list()), ['run']);

  const result = task.get('run').result(WAIT);
  releases.new.work('flow', handler);
  const json = JSON.parse(JSON.stringify(output));
  assert.deepEqual(await Promise.all([result, releases.new.task('flow').get('run').result(WAIT)]), [json, output]);
  const ended = await task.get('run').info();
  assert.deepEqual([ended.state, ended.output, ended.errors], ['succeeded', json, expected.errors]);
  assert.deepEqual(idsOf(await task.list({ state: 'succeeded' })), ['run']);
}

function idsOf(runs): string[] {
  return runs.map(({ id }) => id);
}

/** A handler that gets a value, and returns it after the signal `go`. */
function returning(get) {
  return async (_, step, release) => {
    const value = await get(step, release);
    await step.waitFor('go');
    return value;
  };
}

test(
  'an old worker leaves a run whose step has returned a date',
  withBothReleases(async (releases) => {
    let calls = 0;
    const handler = returning((step) => step.run('load', () => ({ call: ++calls, at: DATE })));
    await advanceToGo(releases, await start(releases), handler);
    await assertLeftToNewWorker(releases, handler, { call: 1, at: DATE });
  }),
);

test(
  'an old worker leaves a run whose worker stopped right after a date, without a wait',
  withBothReleases(async (releases) => {
    const stopping = Promise.withResolvers();
    let calls = 0;
    const load = () => {
      stopping.resolve(stop());
      return { call: ++calls, at: DATE };
    };
    const handler = async (_, step) => [await step.run('load', load), await step.run('next', () => ++calls)];
    await start(releases);
    const stop = releases.new.work('flow', handler);
    await stopping.promise;
    await assertLeftToNewWorker(releases, handler, [{ call: 1, at: DATE }, 2]);
  }),
);

for (const retrier of ['old', 'new'] as const)
  test(
    `a date outlasts a cancellation that an old worker has ended, and a retry by the ${retrier} client`,
    withBothReleases(async (releases) => {
      let calls = 0;
      const handler = returning((step) => step.run('load', () => ({ call: ++calls, at: DATE })));
      await advanceToGo(releases, await start(releases), handler);
      const run = releases[retrier].task('flow').get('run');
      assert.equal(await run.cancel(), 'cancelled');
      const stop = releases.old.work('flow', () => assert.fail('the old worker has called the handler'));
      const ends = { glob: '/_tasks/flow/run', types: ['end'], limit: 1, signal: AbortSignal.timeout(DEADLINE_MS) };
      await Array.fromAsync(releases.new.client.tail(ends));
      await stop();
      await run.retry();
      await assertLeftToNewWorker(releases, handler, { call: 1, at: DATE });
    }),
  );

for (const when of ['taken', 'unread'])
  test(
    `an old worker leaves a run whose record has a date in a signal that is ${when}`,
    withBothReleases(async (releases) => {
      const handler = async (_, step) => {
        const early = when === 'taken' ? await step.waitFor('due') : undefined;
        await step.waitFor('go');
        return early ?? (await step.waitFor('due'));
      };
      const run = await start(releases);
      assert.equal(await run.send('due', DATE), true);
      await advanceToGo(releases, run, handler);
      await assertLeftToNewWorker(releases, handler, DATE);
    }),
  );

test(
  'an old worker leaves a run whose record has a date from a child',
  withBothReleases(async (releases) => {
    releases.new.work('part', () => DATE);
    const handler = returning((step, { tasks }) => step.call('load', tasks.part, null));
    await advanceToGo(releases, await start(releases), handler);
    await assertLeftToNewWorker(releases, handler, DATE);
  }),
);

for (const phase of ['must be reopened', 'is reopened'])
  test(
    `an old worker leaves a run whose child ${phase}`,
    withBothReleases(async (releases) => {
      const calls = { charge: 0, ship: 0 };
      const ship = ({ Permanent }) => {
        if (++calls.ship === 1) throw new Permanent('planned');
      };
      releases.old.work('part', async (_, step, { module }) => {
        await step.run('charge', () => ++calls.charge);
        await step.run('ship', () => ship(module));
        return await step.waitFor('go');
      });
      const handler = (_, step, { tasks }) => step.call('order', tasks.part, null);
      const run = await start(releases);
      const stopOld = releases.old.work('flow', handler);
      await assert.rejects(run.result(WAIT), { code: 'RUN_FAILED' });
      await stopOld();
      const child = releases.old.task('part').get((await run.info()).steps[0].children.ids[0]);
      await run.retry();
      if (phase === 'is reopened') await releases.new.takeTurn(handler);
      const sendGo = async () => {
        await untilInfo(child, 'waits', ({ state }) => state === 'waiting');
        await child.send('go', 'shipped');
      };
      await Promise.all([sendGo(), assertLeftToNewWorker(releases, handler, 'shipped')]);
      assert.deepEqual(calls, { charge: 1, ship: 2 });
    }),
  );

test(
  'an old worker leaves a run whose map waits for its last child after another has failed',
  withBothReleases(async (releases) => {
    const handler = (_, step, { tasks }) => step.map('all', tasks.part, ['bad', 'slow']).catch(({ step }) => step);
    const run = await start(releases);
    await releases.new.takeTurn(handler);
    const [bad, slow] = (await run.info()).steps[0].children.ids.map((id) => releases.old.task('part').get(id));
    releases.old.work('part', (input, step, { module }) => {
      if (input === 'bad') throw new module.Permanent('planned');
      return step.waitFor('go');
    });
    await assert.rejects(bad.result(WAIT), { code: 'RUN_FAILED' });
    await releases.new.takeTurn(handler);
    assert.equal(await slow.send('go', 'done'), true);
    assert.equal(await slow.result(WAIT), 'done');
    await assertLeftToNewWorker(releases, handler, 'all');
  }),
);

for (const when of ['taken', 'unread'])
  test(
    `an old worker leaves a run whose record has signals with ids that are ${when}`,
    withBothReleases(async (releases) => {
      const handler = async (_, step) => {
        const both = async () => [await step.waitFor('message'), await step.waitFor('message')];
        const early = when === 'taken' ? await both() : undefined;
        await step.waitFor('go');
        return early ?? (await both());
      };
      const run = await start(releases);
      for (const id of ['a', 'b']) assert.equal(await run.send('message', id, { id }), true);
      await advanceToGo(releases, run, handler);
      await assertLeftToNewWorker(releases, handler, ['a', 'b']);
    }),
  );

for (const job of ['signal', 'timer'])
  test(
    `an old worker leaves the ${job} of a run that has a base`,
    withBothReleases(async (releases) => {
      const text = 'x'.repeat(20_000);
      let calls = 0;
      const handler = async (_, step) => {
        const loaded = await step.run('load', () => ({ call: ++calls, text }));
        await (job === 'signal' ? step.waitFor('go') : step.sleep('pause', 1000));
        return loaded;
      };
      const run = await start(releases);
      await releases.new.takeTurn(handler);
      const bases = await Array.fromAsync(releases.new.client.read({ glob: '/_tasks/flow/run', types: ['base'] }));
      assert.equal(bases.length, 1);
      if (job === 'signal') assert.equal(await run.send('go', true), true);
      assert.match(await refusalOfOldWorker(releases), /^TypeError: /);
      releases.new.work('flow', handler);
      assert.deepEqual(await run.result(WAIT), { call: 1, text });
    }),
  );
