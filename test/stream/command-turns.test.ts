import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { FlotillaError, LIMITS } from '../../src/base/index.ts';
import { compileConditions } from '../../src/event/index.ts';
import { CommandTurns } from '../../src/stream/append/command-turns.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';

function commandOf(reads: string, writes: string, id = 0, durationMs = id && 300, patienceMs = 2 ** 31) {
  const turn = { commandId: id, durationMs, patienceMs };
  const conditions = compileConditions([{ globs: [reads], erasureGeneration: 1, turn }]);
  return { conditions, bytes: 2048, events: [{ namespace: writes, type: '', position: 0 }] };
}

function fixture() {
  const clock = new ManualClock();
  const turns = new CommandTurns({ clock, whenReadable: async () => undefined });
  const conflict = () => Promise.reject(new FlotillaError('CONDITION_FAILED', 'changed'));
  return {
    turns,
    /** Returns the reason of the rejection. */
    lose: (...terms: Parameters<typeof commandOf>) =>
      turns.run(commandOf(...terms), conflict).catch(({ reason }) => reason),
    /** Returns the delay. */
    win(...terms: Parameters<typeof commandOf>) {
      const startMs = clock.nowMs();
      return turns.run(commandOf(...terms), async () => clock.nowMs() - startMs);
    },
    async pass(ms: number) {
      for (let passed = 0; passed < ms; passed += 100) {
        clock.stall(100);
        clock.runTimers();
        await nextTurn();
      }
    },
  };
}

test('rivals wait until the turn is used, and other commands do not wait', async () => {
  const { lose, win, pass } = fixture();
  assert.equal(await lose('/a', '/a'), undefined);
  assert.equal(await lose('/a', '/a', 1), 'TURN_RESERVED');
  const delays = [win('/a', '/a'), win('/**', '/a', 2), win('/b', '/b'), win('/a', '/b')];
  await pass(100);
  assert.deepEqual(await Promise.all([...delays, win('/a', '/a', 1)]), [100, 100, 0, 0, 0]);
});

test('a caller cannot delay commands that its events do not affect', async () => {
  const { lose, win, pass } = fixture();
  await lose('/**', '/mine', 1);
  assert.equal((await Promise.all([win('/a', '/a'), pass(300)]))[0], 0);
});

test('an unused turn expires, and neither its duration nor renewals exceed the limit', async () => {
  const { lose, win, pass } = fixture();
  await Promise.all([lose('/a', '/a', 1), lose('/b', '/b', 2, 2 ** 31), lose('/c', '/c', 3)]);
  const delays = Promise.all([win('/a', '/a'), win('/b', '/b'), win('/c', '/c')]);
  for (let passed = 0; passed < 2 * LIMITS.commandTurnMs; passed += 100) {
    await pass(100);
    await lose('/c', '/c', 3);
    await nextTurn();
  }
  assert.deepEqual(await delays, [300, LIMITS.commandTurnMs, LIMITS.commandTurnMs - 200]);
});

test('a rival waits only as long as it allows, and not at all if its client predates turns', async () => {
  const { turns, lose, win, pass } = fixture();
  await lose('/a', '/a', 1);
  assert.equal(turns.concern(compileConditions([{ globs: ['/a'], erasureGeneration: 1 }])), false);
  const delays = Promise.all([0, 100, 1000].map((patienceMs) => win('/a', '/a', 0, 0, patienceMs)));
  await nextTurn();
  await pass(300);
  assert.deepEqual(await delays, [0, 100, 300]);
});

test("delayed commands neither fill the node's append window nor count as overload", async () => {
  const { lose, win, pass } = fixture();
  for (const id of [1, 2]) {
    await lose('/a', '/a', id, 2 ** 31);
    const delays = Promise.all(Array.from({ length: 1000 }, () => win('/a', '/a')));
    await nextTurn();
    await pass(LIMITS.appendDelayMs);
    assert.equal((await delays).filter(Boolean).length, 128);
    assert.ok(Math.max(...(await delays)) < LIMITS.appendDelayMs);
  }
});

test('a stream has a limited number of turns', async () => {
  const { lose } = fixture();
  const reasons = await Promise.all(Array.from({ length: 40 }, (_, id) => lose(`/${id}`, `/${id}`, id + 1)));
  assert.equal(reasons.filter(Boolean).length, 32);
});
