import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { systemClock } from '../../../src/raft-group/index.ts';
import { HandlePool } from '../../../src/storage/disk/handle-pool.ts';
import { budgetedDisk, diskBudget, PooledHandle } from '../../../src/storage/disk/index.ts';
import { nodeDisk } from '../../../src/storage/index.ts';
import { ManualClock } from '../../support/fakes/manual-clock.ts';

function pooled(limit: number) {
  const clock = new ManualClock();
  const pool = new HandlePool(limit, 1000, clock);
  const open = new Set<string>();
  const handle = (name: string) =>
    new PooledHandle({
      pool,
      open: async () => {
        if (name === 'broken') throw new Error('cannot open');
        assert.ok(!open.has(name) && open.size < limit, `${name} was opened beside ${[...open]}`);
        open.add(name);
      },
      close: async () => void open.delete(await setImmediate(name)),
      onFailure: assert.ifError,
    });
  return { clock, pool, open, handle };
}

test('a pool never exceeds its limit, and never closes a handle that is in use', async () => {
  const { open, handle } = pooled(3);
  const work = async (name: string): Promise<void> => {
    const own = handle(name);
    for (let round = 0; round < 5; round++) await own.use(async () => assert.ok(open.has(await setImmediate(name))));
  };
  await Promise.all(Array.from({ length: 40 }, (_, at) => work(String(at))));
});

test('the least recently used handle is evicted, and idle handles are closed', async () => {
  const { clock, pool, open, handle } = pooled(2);
  const [a, b, c] = [handle('a'), handle('b'), handle('c')];
  for (const each of [a, b, a, c]) await each.use(setImmediate);
  assert.deepEqual([...open], ['a', 'c']);
  clock.stall(600);
  a.touch();
  for (const expected of [['a'], []]) {
    clock.stall(600);
    clock.runTimers();
    await setImmediate().then(setImmediate);
    assert.deepEqual([...open], expected);
  }
  assert.deepEqual([pool.used, clock.timers], [0, 0]);
});

test('a failure to open releases the slot', async () => {
  const { pool, handle } = pooled(1);
  await assert.rejects(handle('broken').use(setImmediate), /cannot open/);
  assert.equal(pool.used, 0);
});

test('retries on EMFILE, and eventually fails with a hint about ulimit', async () => {
  let failures = 3;
  const list = async (): Promise<string[]> => {
    if (failures-- > 0) throw new Error('EMFILE: too many open files, scandir');
    return ['found'];
  };
  const clock = { ...systemClock, after: (_: number, run: () => void) => systemClock.after(0, run) };
  const disk = budgetedDisk({ ...nodeDisk, list }, diskBudget({ databases: 1, indexFiles: 1 }), clock);
  assert.deepEqual(await disk.list('path'), ['found']);
  failures = Number.POSITIVE_INFINITY;
  await assert.rejects(disk.list('path'), { code: 'LIMIT_REACHED', message: /ulimit -n/ });
});
