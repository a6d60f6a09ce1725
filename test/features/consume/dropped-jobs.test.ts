/** A dropped job is cancelled, whereas a replayed one can finish. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { reaches, startWorker } from '../../cluster/workers/jobs.ts';
import { withTestCluster } from '../../support/in-memory.ts';

/** Parks one job for each namespace, and returns their ids. */
async function park(client: FlotillaClient, namespaces: readonly string[]) {
  const group = client.group('ocr', { subtree: '/jobs', order: 'all' });
  await client.append(namespaces.map((namespace) => ({ namespace })));
  const stop = startWorker(group, (delivery) => delivery.park('unreadable'));
  await reaches(group, { parked: namespaces.length });
  await stop();
  const ids = (await Array.fromAsync(client.read({ subtree: '/jobs' }))).map(({ id }) => id);
  const states = (chosen = ids) => Promise.all(chosen.map(async (id) => (await group.job(id)).state));
  return { group, ids, states };
}

test(
  'a dropped job is cancelled until a reset delivers it again, and the drop appends no event',
  withTestCluster({}, async ({ client }) => {
    const { group, ids, states } = await park(client, ['/jobs/1', '/jobs/2', '/jobs/3', '/jobs/4']);
    const { events } = await client.stream();
    assert.equal(await group.dropParked({ glob: ['/jobs/1', '/jobs/3'] }), 2);
    assert.equal((await client.stream()).events, events);
    await group.replayParked({ glob: '/jobs/2' });
    let stop = startWorker(group, () => undefined);
    await reaches(group, { acknowledged: 1 });
    await stop();
    assert.deepEqual(await states(), ['cancelled', 'finished', 'cancelled', 'parked']);
    assert.equal(await group.cancel(ids[0]), 'cancelled');
    await group.dropParked();
    await group.reset('end');
    assert.deepEqual(await states(), ['cancelled', 'finished', 'cancelled', 'cancelled']);
    await group.reset('beginning');
    stop = startWorker(group, () => undefined);
    await reaches(group, { acknowledged: 5 });
    await stop();
    assert.deepEqual(await states(), new Array(4).fill('finished'));
  }),
);

test(
  'once the ranges are used up, a drop appends markers in several entries',
  withTestCluster({}, async ({ client }) => {
    const limits = { droppedRanges: LIMITS.droppedRanges, dropMarkers: LIMITS.dropMarkers };
    Object.assign(LIMITS, { droppedRanges: 1, dropMarkers: 2 });
    try {
      const { group, states } = await park(client, ['/jobs/first', ...new Array(7).fill('/jobs/other')]);
      assert.equal(await group.dropParked({ glob: '/jobs/first' }), 1);
      assert.equal(await group.dropParked({ limit: 3 }), 3);
      assert.equal(await group.dropParked(), 4);
      assert.deepEqual(await states(), new Array(8).fill('cancelled'));
      assert.equal((await Array.fromAsync(client.read({ glob: '/$cancelled/ocr' }))).length, 7);
    } finally {
      Object.assign(LIMITS, limits);
    }
  }),
);

test(
  'a missed job that is dropped is cancelled',
  withTestCluster({}, async ({ client }) => {
    const missed = await client.produce({ namespace: '/mails/1' });
    const done = await client.produce({ namespace: '/jobs/1' });
    const narrow = client.group('ocr', { glob: '/jobs/*' });
    let stop = startWorker(narrow, () => undefined);
    await reaches(narrow, { acknowledged: 1 });
    await stop();
    const group = client.group('ocr', { glob: ['/jobs/*', '/mails/*'], growFilter: true });
    await group.create();
    assert.equal(await group.dropMissed(), 1);
    const later = await client.produce({ namespace: '/mails/2' });
    stop = startWorker(group, () => undefined);
    await reaches(group, { acknowledged: 2 });
    await stop();
    const jobs = await Promise.all([missed, done, later].map(({ id }) => group.job(id)));
    assert.deepEqual(
      jobs.map(({ state }) => state),
      ['cancelled', 'finished', 'finished'],
    );
    await group.reset({ after: done.id });
    assert.equal((await group.job(missed.id)).state, 'cancelled');
    await group.reset('beginning');
    stop = startWorker(group, () => undefined);
    await reaches(group, { backlog: 0 });
    await stop();
    assert.equal((await group.job(missed.id)).state, 'finished');
  }),
);
