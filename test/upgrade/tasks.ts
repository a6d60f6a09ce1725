/**
 * Checks one stream of the `tasks` section of a fixture's expected data, which test/fixtures/README.md describes. A
 * later release may store runs differently, so these checks use only the public client and read no event of a run.
 */
import assert from 'node:assert/strict';
import * as flotillaClient from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { asJson, assertContains, assertNoOtherKeys } from './assertions.ts';

const STATES = ['queued', 'running', 'waiting', 'succeeded', 'failed', 'cancelled'];

function isDue({ info, timerAt }, nowMs) {
  return info.state === 'waiting' && Date.parse(timerAt) <= nowMs;
}

export class RecordedRuns {
  #client;
  #stream;
  #section;
  #definitions;
  #handlers;
  /** The calls of the fixture's `service`, in their order. */
  #serviceCalls = [];
  /** The runs for which a handler was called, as `TASK/ID`. */
  #handled = new Set();
  /** The runs that `retry()` has opened again, with its options. */
  #retried = new Map();

  /** `tasksOf` is the export of the fixture's tasks.mjs. */
  constructor(client, stream, section, tasksOf) {
    const { dueAt: _, runs, lists: __, gone, keys, turns: ___, schedule: ____, ...others } = section;
    assertNoOtherKeys(others);
    for (const { info, timerAt, calls, result, later, ...rest } of Object.values(runs)) assertNoOtherKeys(rest);
    for (const { task, id, ...rest } of gone) assertNoOtherKeys(rest);
    const steps = Object.entries(runs).flatMap(([name, { info }]) => info.steps.map((step) => `${name}/${step.name}`));
    for (const step of Object.keys(keys)) assert.ok(steps.includes(step), `${stream}: ${step} is not a recorded step`);
    const { definitions, handlers } = tasksOf(flotillaClient, (call) => {
      this.#serviceCalls.push(call);
      return 'continued';
    });
    this.#client = client;
    this.#stream = stream;
    this.#section = section;
    this.#definitions = definitions;
    this.#handlers = handlers;
  }

  /** Checks `info`, `timerAt` and `gone` before any call or worker. `nowMs` is the time of the node's clock. */
  async assertStored(nowMs) {
    await this.#untilTimersHaveFired(nowMs);
    for (const [name, run] of this.#runs()) {
      const actual = await this.#info(name);
      let expected = run.info;
      if (isDue(run, nowMs)) expected = { ...expected, state: 'queued', wakeAt: undefined, waitingFor: [] };
      // The worker was killed, so its lease ends sooner or later.
      if (run.info.state === 'running' && actual.state === 'queued') expected = { ...expected, state: 'queued' };
      this.#assertRun(name, actual, expected);
    }
    await this.#assertGone();
  }

  /** Checks `lists` before any call or worker. */
  async assertListed(nowMs) {
    await this.#untilTimersHaveFired(nowMs);
    for (const [task, lists] of Object.entries(this.#section.lists)) await this.#assertLists(task, lists, nowMs);
  }

  /** Makes the `calls`, runs workers, and checks `result`, `keys`, `turns` and `schedule`. */
  async assertContinued() {
    await this.#makeCalls();
    await this.#whileWorking(async () => {
      await this.#untilRunsMatch('the runs have their results', ({ result }) => result);
      await this.#untilIdle();
    });
    await this.assertResults();
    await this.#assertSteps(({ result }) => result);
    this.#assertTurns();
    if (this.#section.schedule !== undefined) await this.#assertSchedule(this.#section.schedule);
  }

  /** Checks `result` and `gone` without a worker. */
  async assertResults() {
    for (const [name, { result }] of this.#runs()) this.#assertRun(name, await this.#info(name), result);
    await this.#assertGone();
  }

  /** Runs workers without the `calls`, and checks `later` and `keys`. The node's clock must be at `clock.time`. */
  async assertContinuedLater() {
    assert.ok(this.#runs().some(([, { later }]) => later !== undefined));
    await this.#whileWorking(async () => {
      await this.#untilRunsMatch('the long waits have ended', ({ later }) => later);
      await this.#untilIdle();
    });
    await this.#assertSteps(({ later }) => later);
  }

  /** A due timer or an ended lease moves a run to the queue, so only the other runs must keep their order. */
  async #assertLists(task, lists, nowMs) {
    const recorded = (id) => this.#section.runs[`${task}/${id}`];
    const due = lists.waiting.filter((id) => isDue(recorded(id), nowMs));
    const moved = [...due, ...lists.running];
    // A cancelled run keeps its timer until a worker has seen the cancellation. The timer counts as its latest change.
    const touched = lists.cancelled.filter((id) => Date.parse(recorded(id).timerAt) <= nowMs);
    // A lease may end between two lists. In this order, its run is in at least one of them.
    const running = await this.#list(task, { state: 'running' });
    for (const [key, ids] of Object.entries(lists)) {
      const label = `${this.#stream}: the list "${key}" of ${task}`;
      const isState = STATES.includes(key);
      const selection = { state: isState ? key : undefined, tenant: isState || key === 'all' ? undefined : key };
      const actual = key === 'running' ? running : await this.#list(task, selection);
      const keepsOrder = (id) => !moved.includes(id) && (isState || !touched.includes(id));
      assert.deepEqual({ [label]: actual.filter(keepsOrder) }, { [label]: ids.filter(keepsOrder) });

      const released = lists.running.filter((id) => !running.includes(id) || actual.includes(id));
      let members = ids;
      if (key === 'running') members = ids.filter((id) => running.includes(id));
      if (key === 'queued') members = [...ids, ...due, ...released];
      if (key === 'waiting') members = ids.filter((id) => !due.includes(id));
      assert.deepEqual({ [label]: actual.toSorted() }, { [label]: members.toSorted() });
    }
  }

  async #assertGone() {
    for (const { task, id } of this.#section.gone) {
      const label = this.#label(`${task}/${id}`);
      assert.deepEqual({ [label]: await this.#info(`${task}/${id}`) }, { [label]: { state: 'NOT_FOUND' } });
      assert.ok(!this.#handled.has(`${task}/${id}`), `${label} is gone, but its handler was called`);
    }
  }

  async #makeCalls() {
    for (const [name, { calls = [] }] of this.#runs())
      for (const [method, args, expected] of calls) {
        const call = this.#get(name)[method](...args);
        const actual = (await call.catch((error) => error.code ?? error)) ?? null;
        const label = `${this.#label(name)}: ${method}(${JSON.stringify(args).slice(1, -1)})`;
        assert.deepEqual({ [label]: actual }, { [label]: expected });
        if (method === 'retry' && actual === null) this.#retried.set(name, args[0] ?? {});
      }
  }

  /** Checks what the workers have done. `endOf` returns the expected end of a run, if the fixture has one. */
  async #assertSteps(endOf) {
    for (const [name, run] of this.#runs()) {
      const calls = this.#serviceCalls.filter(({ task, id }) => `${task}/${id}` === name);
      const hasEnded = run.info.endedAt !== undefined && !this.#retried.has(name);
      assert.ok(!hasEnded || !this.#handled.has(name), `${this.#label(name)} had ended, but its handler was called`);
      for (const { input } of calls) this.#assertRun(name, { input }, { input: run.info.input });
      const isRestarted = this.#retried.get(name)?.restart === true;
      const kept = isRestarted ? [] : run.info.steps.filter(({ state }) => state === 'succeeded');
      for (const { step } of calls)
        assert.ok(!kept.some((each) => each.name === step), `${this.#label(name)} repeated the succeeded step ${step}`);
      if (endOf(run) === undefined) continue;
      const { steps, state } = await this.#info(name);
      const found = kept.map((step) => steps.find((each) => each.name === step.name));
      this.#assertRun(name, { steps: found }, { steps: kept });
      // Without such a call, the key of an unfinished step would go unchecked.
      for (const step of run.info.steps)
        if (state === 'succeeded' && step.kind === 'run' && !kept.includes(step))
          assert.ok(
            isRestarted || calls.some((call) => call.step === step.name),
            `${this.#label(name)} skipped the step ${step.name}`,
          );
    }
    this.#assertKeys();
  }

  #assertKeys() {
    const { keys } = this.#section;
    const taken = new Set(Object.values(keys));
    const called = new Set();
    for (const { task, id, step = 'handler', idempotencyKey } of this.#serviceCalls) {
      const name = `${task}/${id}`;
      const label = `${this.#label(name)}, step ${step}`;
      assert.ok(!called.has(label), `${label} ran twice`);
      called.add(label);
      // A task without steps gets no key.
      if (step === 'handler') continue;
      const recorded = this.#retried.get(name)?.restart ? undefined : keys[`${name}/${step}`];
      if (recorded !== undefined) assert.equal(idempotencyKey, recorded, `${label} has another idempotency key`);
      else assert.ok(idempotencyKey && !taken.has(idempotencyKey), `${label} reuses the key ${idempotencyKey}`);
      taken.add(idempotencyKey);
    }
  }

  #assertTurns() {
    const started = this.#serviceCalls.filter(({ task }) => task === 'report').map(({ id }) => id);
    for (const [id, within] of Object.entries(this.#section.turns ?? {})) {
      const message = `${this.#label(`report/${id}`)} is not among the first ${within} of ${started}`;
      assert.ok(started.slice(0, within).includes(id), message);
    }
  }

  async #assertSchedule(name) {
    const schedule = this.#client.recurring(name);
    assertContains(await schedule.info(), { name, paused: true });
    const before = await this.#list('mail', {});
    await schedule.trigger();
    const added = (await this.#list('mail', {})).filter((id) => !before.includes(id));
    assert.equal(added.length, 1, `${this.#stream}: the schedule ${name} has started the runs [${added}]`);
    const run = `mail/${added[0]}`;
    await this.#whileWorking(() => until(`${this.#label(run)} has ended`, async () => (await this.#info(run)).endedAt));
    const expected = { state: 'succeeded', input: { to: 'scheduled' }, output: { sent: 'continued', attempt: 1 } };
    this.#assertRun(run, await this.#info(run), expected);
  }

  /** Runs one worker for each task that the stream has, until `check` has finished. */
  async #whileWorking(check) {
    const stop = new AbortController();
    const workers = Object.keys(this.#section.lists).map((task) => {
      const handler = (input, step) => {
        this.#handled.add(`${task}/${step.id}`);
        return this.#handlers[task](input, step);
      };
      // Some runs are meant to fail. `result` has their errors.
      const options = { signal: stop.signal, onFailure: () => undefined, ...(task === 'report' && { concurrency: 1 }) };
      return this.#task(task).work(handler, options);
    });
    await Promise.all([...workers, check()].map((call) => call.finally(() => stop.abort())));
  }

  async #untilTimersHaveFired(nowMs) {
    await this.#untilRunsMatch('the timers have fired', (run) => (isDue(run, nowMs) ? { state: 'queued' } : undefined));
  }

  /** A run that must keep waiting matches its result from the start, so wait until the workers have had its signal. */
  async #untilIdle() {
    // A postponed job, such as the report of a child, is not ready for a worker.
    const isBusy = ({ backlog, backlogComplete, postponed, inFlight }) =>
      !backlogComplete || backlog > postponed || inFlight > 0;
    let busy = [];
    const isIdle = async () => {
      busy = (await this.#client.groups()).filter(isBusy);
      return busy.length === 0;
    };
    await until(`the workers of ${this.#stream} are idle`, isIdle, { state: () => JSON.stringify(busy) });
  }

  /** Waits until each run has the keys that `keysOf` returns for it. A timeout lists the runs that differ. */
  async #untilRunsMatch(what, keysOf) {
    const differences = new Map(this.#runs().filter(([, run]) => keysOf(run) !== undefined));
    const isMatching = async () => {
      for (const name of differences.keys()) {
        const actual = await this.#info(name);
        try {
          this.#assertRun(name, actual, keysOf(this.#section.runs[name]));
          differences.delete(name);
        } catch (error) {
          differences.set(name, error.message);
        }
      }
      return differences.size === 0;
    };
    await until(`${what} in ${this.#stream}`, isMatching, { state: () => [...differences.values()].join('\n') });
  }

  #assertRun(name, actual, expected) {
    try {
      assertContains(actual, expected);
    } catch (error) {
      assert.fail(`${this.#label(name)} differs from the fixture. ${error.message}`);
    }
  }

  /** If `info()` fails, the `state` is the error code, so that a comparison reports it together with the run. */
  async #info(name) {
    return await this.#get(name)
      .info()
      .then(asJson, (error) => ({ state: error.code ?? error }));
  }

  async #list(task, selection) {
    return (await this.#task(task).list(selection)).map(({ id }) => id);
  }

  /** `name` is `TASK/ID`, and the id may contain slashes. */
  #get(name) {
    const [task, ...id] = name.split('/');
    return this.#task(task).get(id.join('/'));
  }

  #task(name) {
    return this.#client.task(this.#definitions[name]);
  }

  #runs() {
    return Object.entries(this.#section.runs);
  }

  #label(name) {
    return `the run ${name} in ${this.#stream}`;
  }
}
