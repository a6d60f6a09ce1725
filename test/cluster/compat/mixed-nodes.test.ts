/** The current client in a cluster of both releases. rolling-upgrade.test.ts uses the client of the last release. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import * as v from 'valibot';
import { LOOPBACK_WEBHOOKS } from '../../../scripts/compat/node-surface.ts';
import * as clientModule from '../../../src/client/index.ts';
import { defineEvents, FlotillaClient } from '../../../src/client/index.ts';
import { STARTS } from '../../features/consume/starting-workers.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { commandOf } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { captureCodedWarnings } from '../../support/warnings.ts';
import { assertSameReplay } from '../../upgrade/replay.ts';
import { useStream } from './calls/streams.ts';
import { pinnedClient } from './pinned-client.ts';
import { LAST_RELEASE, releaseBuild } from './release-build.ts';

const cluster = await Cluster.plan({ nodes: 2, args: LOOPBACK_WEBHOOKS });
after(() => cluster.close());
const [old, current] = [cluster.node(1), cluster.node(2)];
old.program = [commandOf(await releaseBuild(LAST_RELEASE))];
await cluster.start();

const BOOKED = '/bookings/{id}/made';
const BOOKINGS = defineEvents({
  [BOOKED]: {
    data: v.object({ room: v.optional(v.string()) }),
    version: 2,
    upcast: [(data) => data],
    tags: ({ data }) => ({ room: data.room }),
  },
});
const Room = BOOKINGS.aggregate({ tags: ['room'] }, { initial: () => 0, evolve: { [BOOKED]: (count) => count + 1 } });

async function keepsRule(client: FlotillaClient): Promise<void> {
  const typed = client.typed(BOOKINGS);
  await typed.migrate();
  await typed.produce(BOOKINGS.event(BOOKED, { id: 0 }, {}));
  const room = typed.aggregate(Room, { room: 'a' });
  const book = (id: number) =>
    room.change((count) => (count < 2 ? [BOOKINGS.event(BOOKED, { id }, { room: 'a' })] : []));
  await Promise.all([1, 2, 3].map(book));
  assert.equal(await room.read(), 2);
  assert.equal((await Array.fromAsync(client.read({ tags: ['room:a'] }))).length, 2);

  const metadata = { 'flotilla-version': '2' };
  await client.produce({ namespace: '/bookings/4/made', type: 'bookings.made', data: { room: 'a' }, metadata });
  await book(5);
  assert.equal(await room.read(), 3);
  assert.equal((await typed.erase({ tags: ['room:a'] })).events, 3);
}

async function settlesJobs(client: FlotillaClient): Promise<void> {
  const group = client.group('mails', { glob: '/mails/*', backoffMs: 300_000 });
  const { id } = await group.enqueue({ namespace: '/mails/ann' });
  for await (const delivery of group.deliveries()) {
    if (delivery.attempt > 1) {
      await delivery.respond([]);
      break;
    }
    await delivery.retry({ error: new Error('out of paper') });
    await until('the error is listed', async () => /out of paper/.test((await group.job(id)).lastError ?? ''));
    assert.equal(await group.retryNow(), 1);
  }
  assert.deepEqual(await group.waitFor(id), []);
}

async function reportsStatus(client: FlotillaClient): Promise<void> {
  await client.produce({ namespace: '/orders/1' });
  const projection = client.projection('totals');
  const fail = (): never => {
    throw new Error('no database');
  };
  await assert.rejects(projection.run(fail, { onError: fail }), /no database/);
  const { message, stack } = (await projection.info()).failure ?? {};
  assert.equal(message, 'no database');
  assert.match(stack, /^ +at /);
  assert.equal((await client.stream()).replicas[0]?.unreachable, undefined);
}

/** Leaves a compacted ledger for the replay at the end. */
async function changesFilter(client: FlotillaClient): Promise<void> {
  await client.append([{ namespace: '/a/1' }, { namespace: '/b/1' }]);
  for await (const delivery of client.group('g', { glob: '/a/*' }).deliveries()) {
    await delivery.acknowledge();
    break;
  }
  const group = client.group('g', { glob: '/b/*' });
  await group.setFilter();
  assert.equal(await group.dropMissed(), 1);
}

let streamCount = 0;

/** Creates a stream whose only replica is on `leader`. */
async function clientOf(caller: ClusterNode, leader: ClusterNode): Promise<FlotillaClient> {
  const [admin, name, other] = [cluster.client(), `s${++streamCount}`, leader === old ? current : old];
  await admin.drainMember(other.actor);
  assert.deepEqual((await admin.createStream(name, { replicas: 1 })).actorIds, [leader.actor]);
  await admin.endDrain(other.actor);
  return pinnedClient(FlotillaClient, caller, name);
}

for (const [route, caller, leader] of [
  ['through an old node to a current leader', old, current],
  ['through a current node to an old leader', current, old],
] as const) {
  const uses: typeof STARTS = {
    'the features of a stream work': (client) =>
      useStream(client, `http://127.0.0.1:${caller.port + 1000}/v1/streams/s${streamCount}`, clientModule),
    'a rule by an optional tag holds': keepsRule,
    'a job is retried with its error, and finished by an empty response': settlesJobs,
    'a new filter misses the events that were passed': changesFilter,
    'a failing projection and the replicas are reported': reportsStatus,
    ...STARTS,
  };
  for (const [name, use] of Object.entries(uses))
    test(`${route}, ${name}`, async (context) => {
      await using client = await clientOf(caller, leader);
      await use(client, captureCodedWarnings(context));
    });
}

test('both releases give the records of both leaders the same meaning', async () => {
  for (const node of cluster.nodes) await node.kill('SIGTERM');
  for (const { actor } of cluster.nodes) await assertSameReplay(cluster.dataDir, actor);
});
