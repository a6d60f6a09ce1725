import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { ThreadShare } from '../../src/blocking-io/thread-share.ts';

/** Starts a call to the directory `held`, which lasts until it is released. */
function fixture(context: TestContext, threads: number) {
  context.mock.timers.enable({ apis: ['setInterval'] });
  const share = new ThreadShare({ threads, overdueMs: 10_000, sharesResults: false });
  const changes: unknown[] = [];
  share.onChange(() => changes.push(share.blockerOf('held')));
  let release = (): void => undefined;
  const held = share.run('held', () => new Promise((resolve) => (release = () => resolve('first'))));
  return { share, changes, held, release };
}

test('a directory that hangs holds one thread, is reported, and continues afterwards', async (context) => {
  const { share, changes, held, release } = fixture(context, 2);
  const second = context.mock.fn(async () => 'second');
  const waiting = share.run('held', second);
  context.mock.timers.tick(9000);
  assert.deepEqual(changes, []);
  context.mock.timers.tick(5000);
  assert.equal(await share.run('other', async () => 'other'), 'other');
  assert.deepEqual([changes, second.mock.callCount(), share.blockerOf('other')], [['held'], 0, undefined]);
  release();
  assert.deepEqual(await Promise.all([held, waiting]), ['first', 'second']);
  assert.deepEqual([changes, share.isInUse], [['held', undefined], false]);
});

test('a directory that waits for the only thread names the one that holds it', async (context) => {
  const { share, release } = fixture(context, 1);
  context.mock.timers.tick(10_000);
  assert.equal(share.blockerOf('other'), undefined);
  const other = share.run('other', () => assert.fail('thrown at once'));
  assert.equal(share.blockerOf('other'), 'held');
  release();
  await assert.rejects(other, /thrown at once/);
  assert.equal(share.isInUse, false);
});
