/** Uses the calls, and the fields of older calls, that release 0.3.0 added. */
import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../../src/client/index.js';
import { parseEventId } from '../../../src/event/index.js';
import { toArray } from '../../support/to-array.js';
import { until } from '../../support/until.js';

const tags = ['customer:7'];

export async function useVersion5(client: FlotillaClient): Promise<void> {
  const event = { namespace: '/customers/7/joined', tags };
  const { id } = await client.append([event], { idempotencyKey: 'joined' });
  assert.equal((await client.findReceipt('joined'))?.id, id);
  assert.deepEqual(
    (await toArray(client.read({ tags }))).map((each) => [each.id, each.tags]),
    [[id, tags]],
  );
  await assert.rejects(client.append([event], { expectNone: [{ tags }] }), { code: 'CONDITION_FAILED' });
  const later = await client.produce({ namespace: '/reminders/2', delayMs: 3_600_000 });
  assert.equal(await client.scheduledState(later.id), 'pending');
  await useJobs(client, id);
  await useProjection(client, id);
  await client.discardSnapshots();
  await useErasure(client, id);
}

async function useJobs(client: FlotillaClient, id: string): Promise<void> {
  const group = client.group('jobs', { tags, orderBy: ['/customers/{id}'], backoffMs: 300_000 });
  for await (const delivery of group) {
    await delivery.retry();
    break;
  }
  await until('the job is listed', async () => (await group.jobs()).length === 1);
  assert.equal(await group.retryNow(), 1);
  assert.equal(await group.parkNow({ ids: [id] }), 1);
  await group.delete();
}

async function useProjection(client: FlotillaClient, id: string): Promise<void> {
  await client.projection('customers', { glob: '/customers/**' }).rebuild();
  const glob = ['/customers/**', '/guests/**'];
  const projection = client.projection('customers', { glob });
  await projection.setFilter();
  await projection.skip(id);
  const info = await projection.info();
  assert.deepEqual([info.glob, info.skipped], [glob, [id]]);
  await projection.delete();
}

async function useErasure(client: FlotillaClient, id: string): Promise<void> {
  const erasure = await client.erase({ tags }, { reason: 'request 481' });
  await erasure.purged();
  await assert.rejects(client.get(id), { code: 'NOT_FOUND' });
  assert.deepEqual(
    (await toArray(client.erasures())).map(({ events, reason }) => [events, reason]),
    [[1, 'request 481']],
  );
  const ranges = (await toArray(client.exportErasures())).flatMap((erased) => erased.ranges);
  assert.ok(ranges.some(([first]) => first === parseEventId(id, 'id').counter));
}
