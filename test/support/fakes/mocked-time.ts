import type { TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';

/** Freezes `performance.now` and `setTimeout` for a test. Returns a function that advances both. */
export function mockedTime(context: TestContext): (ms: number) => Promise<void> {
  let nowMs = 0;
  context.mock.method(performance, 'now', () => nowMs);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  return async (ms) => {
    nowMs += ms;
    context.mock.timers.tick(ms);
    await turn();
  };
}
