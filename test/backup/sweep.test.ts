import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HistoryObjects } from '../../src/backup/bucket/history-objects.ts';
import { EMPTY_STATE } from '../../src/backup/bucket/history-state.ts';
import { loadView } from '../../src/backup/bucket/history-view.ts';
import { sweep } from '../../src/backup/bucket/sweep.ts';
import { MemoryObjects } from '../support/memory-objects.ts';

test("a sweep keeps the unused objects of its own generation, which a stalled writer's manifest may need", async () => {
  const objects = new HistoryObjects({ store: new MemoryObjects() }, 'a'.repeat(32));
  for (const generation of [1, 2])
    await objects.put(objects.newName('manifest', generation, 1), {
      state: EMPTY_STATE,
      absorbed: [],
      isRepeat: false,
    });
  for (const kind of ['shared', 'single'] as const)
    for (const generation of [1, 2, 3]) await objects.put(objects.newName(kind, generation, 1), {});
  const view = await loadView(objects);
  const listing = [...(await objects.list('log')), ...(await objects.list('data'))];
  assert.deepEqual(await sweep(objects, view, listing, 2), { kind: 'done' });
  const left = (await objects.list('data')).map(({ kind, number }) => `${kind} ${number}`);
  assert.deepEqual(left, ['shared 2', 'shared 3', 'single 2', 'single 3']);
});
