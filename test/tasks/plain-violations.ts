/** Breaks the laws of tasks, one at a time, to show that the comparison with plain functions notices. */
import assert from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { test } from 'node:test';
import { Replay } from '../../src/client/tasks/replay.ts';
import { Run } from '../../src/client/tasks/run.ts';
import { CalledSteps } from '../../src/tasks/called-steps.ts';
import { RunMachine } from '../../src/tasks/index.ts';
import { compareWithPlainFunctions, seedsFrom } from './plain-comparison.ts';

/**
 * `wrap` gets the original method, and returns its replacement. Some difference must match `shows`. `foundWith` only
 * saves time: if that seed misses, as after a change of the generator, the test searches and prints another.
 */
export const VIOLATIONS = [
  {
    law: 'a catch runs only if the work has failed',
    fault: 'a result that is not plain JSON fails its step',
    method: [RunMachine.prototype, 'returned'],
    wrap: (returned) =>
      function (name, result, nowMs) {
        const failure = { kind: 'permanent', error: { name: 'Permanent', message: 'not JSON' } };
        returned.call(this, name, result.value?.types ? failure : result, nowMs);
      },
    shows: /^view of .* caught\n.*\n.*not JSON/,
    foundWith: 146,
  },
  {
    law: 'only a restart repeats recorded work',
    fault: 'every retry restarts',
    method: [Run.prototype, 'retry'],
    wrap: (retry) =>
      function () {
        return retry.call(this, { restart: true });
      },
    shows: /was repeated without a crash/,
    foundWith: 45,
  },
  {
    law: 'a map settles when all of its children have ended',
    fault: 'a map rejects at its first failure',
    method: [RunMachine.prototype, 'advanceIdleSteps'],
    wrap: (advanceIdleSteps) =>
      function () {
        const failing = [...this.steps.in('idle')].find(({ name }) => this.recordOf(name).children?.failure);
        return failing ? [[failing, this.clusterMs]] : advanceIdleSteps.call(this);
      },
    shows: /^end of .* child\d+\n.*succeeded.*\n.*undefined/,
    foundWith: 88,
  },
  {
    law: 'a replay sees what the first execution saw',
    fault: 'a replay gets the plain JSON of a result',
    method: [Replay.prototype, 'resolve'],
    wrap: (resolve) =>
      function (step) {
        const isReplayed = step.order <= this.terms.machine.path.lastRecordedOrder;
        resolve.call(this, isReplayed ? { ...step, types: undefined } : step);
      },
    shows: /^view of .* has changed from/,
    foundWith: 218,
  },
  {
    law: 'a replay sees what the first execution saw',
    fault: 'a replay skips a recorded step that follows another await',
    method: [CalledSteps.prototype, 'resolveNext'],
    wrap: (resolveNext) =>
      function () {
        this.forgetUncalled();
        return resolveNext.call(this);
      },
    shows: /^view of .* race\d+ has changed from/,
    foundWith: 138,
  },
  {
    law: "a step runs in its caller's async context",
    fault: 'a step runs in the context of its worker',
    method: [Replay.prototype, 'call'],
    wrap: (call) =>
      function (name, attempt) {
        this.called.get(name).caller = new AsyncResource('worker');
        call.call(this, name, attempt);
      },
    shows: /^effect of .*\n.* in scope\d+ .*\n.* in undefined /,
    foundWith: 205,
  },
  {
    law: 'the end of a run aborts its running steps',
    fault: "a step's signal is never aborted",
    method: [Replay.prototype, 'abortSignal'],
    wrap: () => () => new AbortController().signal,
    shows: /^effect of .*\n *plain: undefined/,
    foundWith: 300,
  },
  {
    law: 'a worker leaves a run between steps',
    fault: 'a stopping worker starts further steps',
    method: [RunMachine.prototype, 'stop'],
    wrap: () => () => undefined,
    shows: /^a stopping worker has started/,
    foundWith: 45,
  },
  {
    law: 'RetryAfter uses no attempt',
    fault: 'RetryAfter counts like an error',
    method: [RunMachine.prototype, 'returned'],
    wrap: (returned) =>
      function (name, result, nowMs) {
        returned.call(this, name, result.kind === 'deferral' ? { ...result, kind: 'error' } : result, nowMs);
      },
    shows: /^effect of .* attempt 4\n.*\n *task: +undefined/,
    foundWith: 171,
  },
];

export async function findViolation({ shows }, seeds: readonly number[]): Promise<number[]> {
  const { failures } = await compareWithPlainFunctions(seeds);
  return failures.filter(({ differences }) => differences.some((each) => shows.test(each))).map(({ seed }) => seed);
}

export function testViolation(violation): void {
  const { law, fault, method, wrap, foundWith } = violation;
  test(`the comparison fails if ${fault}, because ${law}`, async (context) => {
    const [prototype, name] = method;
    context.mock.method(prototype, name, wrap(prototype[name]));
    if ((await findViolation(violation, [foundWith])).length > 0) return;
    for (let first = 1; first < 100; first += 20) {
      const [seed] = await findViolation(violation, seedsFrom(first, 20));
      if (seed !== undefined) return context.diagnostic(`set foundWith to ${seed}`);
    }
    assert.fail('no seed has shown the violation');
  });
}
