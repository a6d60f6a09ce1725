import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { AssertionFailure } from '../../src/base/index.ts';
import { pulled } from '../../src/service/context/sink.ts';
import { GroupFeed } from '../../src/stream/consumers/reading/feed.ts';
import { jobs, TestGroup } from '../stream/consumers/test-group.ts';

const failure = new AssertionFailure('planted');

/** Collects the rejections that would end the process. */
function captureRejections(context: TestContext): unknown[] {
  const [listeners, reasons] = [process.listeners('unhandledRejection'), [] as unknown[]];
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', (reason) => reasons.push(reason));
  context.after(() => {
    process.removeAllListeners('unhandledRejection');
    for (const listener of listeners) process.on('unhandledRejection', listener);
  });
  return reasons;
}

test('an assertion that fails in an abandoned read ends the process', async (context) => {
  const rejections = captureRejections(context);
  const parts = pulled<number>(async (sink, signal) => {
    const aborted = once(signal, 'abort');
    await Promise.allSettled([sink.send(1), aborted]);
    throw failure;
  });
  await parts.next();
  await assert.rejects(parts.return(), failure);
  await setImmediate();
  assert.deepEqual(rejections, [failure]);
});

test('an assertion that fails while a consumer group reads ends the process', async (context) => {
  const rejections = captureRejections(context);
  const group = await TestGroup.create();
  await group.append(jobs(1));
  context.mock.method(GroupFeed.prototype, 'read', () => Promise.reject(failure));
  await group.join();
  await setImmediate();
  assert.deepEqual(rejections, [failure]);
});
