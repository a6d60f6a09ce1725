import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chooseHistory } from '../../../src/backup/index.ts';
import { LIMITS } from '../../../src/base/index.ts';
import type { FlotillaClient, Grant } from '../../../src/client/index.ts';
import { openObjectStore } from '../../../src/object-store/index.ts';
import { backUp, restoreInto, verifyBackup, verifyNode } from '../../../src/offline/index.ts';
import { outputOf } from '../../offline/restore-fixture.ts';
import { expectedTimes, ZONES } from '../../support/clock-changes.ts';
import { FIRST_ACTOR } from '../../support/ids.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { newMarker } from '../../support/stored-markers.ts';
import { until } from '../../support/until.ts';
import { backupFixture, untilBackedUp } from '../backup/fixture.ts';
import { assertGone, assertStored, populate, versionIsActive } from '../erasure/fixture.ts';

const MINUTE = 60_000;
const DAY = 1440 * MINUTE;
const event = { namespace: '/reports/due' };

async function pausesOf(client: FlotillaClient): Promise<string[]> {
  return (await client.recurringSchedules()).map(({ name, pausedReason = 'running' }) => `${name} ${pausedReason}`);
}

test('a year with leader changes has each occurrence exactly once', async () => {
  await using cluster = await startTestCluster({ nodes: 3 });
  const { client } = cluster;
  const advanceTo = (ms: number) => cluster.advanceTime(Math.max(0, ms - cluster.now()));
  const startMs = cluster.now() - (cluster.now() % DAY) + 1.5 * DAY;
  const endMs = startMs + 366 * DAY;
  await advanceTo(startMs);
  const schedules = Object.keys(ZONES).flatMap((timeZone) =>
    ['0 2 * * *', '45 1 * * *'].map((cron) => ({ cron, timeZone, event: { namespace: `/${timeZone}/${cron[0]}` } })),
  );
  for (const [at, schedule] of schedules.entries()) await client.recurring(`s${at}`).set(schedule);
  const expected = schedules.map(({ cron, timeZone }) => expectedTimes(cron, timeZone, startMs, endMs));
  for (let round = 0; round < 12; round++) {
    // The leader fails within milliseconds of a run, or is cut off while it proposes one.
    const dueMs = expected[round % 6][15 + 30 * round];
    await advanceTo(dueMs - 20 + round);
    const leader = cluster.leader() ?? assert.fail('no leader');
    await (round % 2 === 0 ? cluster.kill(leader) : cluster.partition([leader]));
    await cluster.advanceTime(MINUTE);
    assert.notEqual(cluster.leader(), leader);
    await (round % 2 === 0 ? cluster.restart(leader) : cluster.heal());
  }
  await advanceTo(endMs);
  for (const [at, { event }] of schedules.entries()) {
    const events = await Array.fromAsync(client.read({ glob: event.namespace }));
    assert.equal(events.length, 366);
    assert.deepEqual(
      events.map(({ occurredAt }) => +occurredAt),
      expected[at],
    );
    assert.ok(events.every(({ occurredAt, timestampMs }) => timestampMs >= +occurredAt));
  }
});

test('more simultaneous occurrences than fit in one record all run', async () => {
  await using cluster = await startTestCluster();
  const { client } = cluster;
  await cluster.advanceTime(DAY - (cluster.now() % DAY));
  const set = (name: string) => client.recurring(name).set({ cron: '0 12 * * *', event: { namespace: `/${name}` } });
  for (let at = 0; at <= LIMITS.recurringRuns; at++) await set(`s${at}`);
  await cluster.advanceTime(DAY);
  assert.deepEqual(
    (await Array.fromAsync(client.read())).map(({ id, namespace }) => [id, namespace]),
    (await client.recurringSchedules()).map(({ lastEventId, name }) => [lastEventId, `/${name}`]),
  );
});

test(
  "a schedule has its owner's permissions, and pauses when they are revoked",
  withEmbeddedCluster({ nodes: 1, isSecure: true }, async (cluster) => {
    const { ca, identity } = cluster.key;
    const admin = cluster.client({ ca, identity });
    await versionIsActive(admin);
    const clientWith = async (name: string, grant: Grant) =>
      cluster.client({ ca, apiKey: (await admin.access.createKey(name, [grant])).secret });
    const reports: Grant = { actions: ['append'], namespaces: ['/reports/*'] };
    const [app, next] = [await clientWith('app', reports), await clientWith('next', { actions: ['append'] })];
    const tenant = await clientWith('tenant', { actions: ['append', 'read', 'manage'], namespaces: ['/tenant'] });
    const browser = cluster.client({ ca, apiKey: (await next.access.createToken({ permissions: [reports] })).token });
    const options = { everyMs: 1000, event };
    const yearly = { cron: '30 2 29 2 *', event };
    await app.recurring('job').set({ ...yearly, timeZone: 'Asia/Tokyo' });
    await assert.rejects(app.recurring('job').set(yearly), /runs in Asia\/Tokyo/, 'this needs no read permission');
    assert.equal((await app.recurring('job').set(options)).owner, 'key:app');
    for (const call of [
      () => tenant.recurring('own').set(options),
      () => tenant.recurring('job').set({ ...options, event: { namespace: '/tenant' } }),
      () => browser.recurring('own').set(options),
      () => browser.recurring('job').delete(),
      () => next.recurring('job').info(),
    ])
      await assert.rejects(call(), { code: 'PERMISSION_DENIED' });
    for (const verb of ['info', 'pause', 'resume', 'trigger', 'delete'] as const)
      await assert.rejects(tenant.recurring('job')[verb](), { code: 'NOT_FOUND' });
    assert.deepEqual(await pausesOf(tenant), []);

    await admin.access.revokeKey('app');
    assert.match(JSON.stringify(await admin.diagnose()), /job\W+ is paused: its owner's permissions were revoked/);
    await assert.rejects(admin.recurring('job').resume(), { code: 'CONDITION_FAILED' });
    const lastOf = async (name: string) => (await admin.recurring(name).info()).lastEventId;
    const last = await lastOf('job');
    await next.recurring('witness').set(options);
    await until('a later schedule has run', () => lastOf('witness'));
    assert.equal(await lastOf('job'), last);
    assert.equal((await next.recurring('job').set(options)).owner, 'key:next');
    await until('it runs again', async () => (await lastOf('job')) !== last);
  }),
);

test('an erasure purges current, replaced and deleted events from the node and its backups', async (context) => {
  const fixture = backupFixture(context);
  const flags = { 'segment-bytes': '1MiB', 'backup-purge-delay': '0' };
  const store = await fixture.open(flags);
  const { client } = store;
  const [current, replaced, deleted, kept] = [newMarker(), newMarker(), newMarker(), newMarker()];
  const gone = [current, replaced, deleted];
  const set = (name: string, id: string) =>
    client.recurring(name).set({ everyMs: DAY, event: { namespace: `/${id}` } });
  const directory = fixture.path('backup');
  const erase = async (id: string): Promise<void> => {
    await (await client.erase({ glob: `/${id}` })).purged();
    await backUp({ client, stream: 'default', directory });
    await untilBackedUp(client);
  };
  for (const [name, id] of Object.entries({ a: replaced, b: kept, c: deleted, d: current })) await set(name, id);
  await populate(client, []);
  // A later purge normally skips the segments that this one has seen.
  await erase('nobody');
  const inBucket = async (): Promise<string> => {
    const [{ runs }] = (await chooseHistory(openObjectStore(fixture.url), {})).streams;
    const records = (await Array.fromAsync(runs[0].records())).flat();
    return [...gone, kept].filter((id) => records.some(({ bytes }) => Buffer.from(bytes).includes(id))).join();
  };
  assert.equal(await inBucket(), [...gone, kept].join());
  for (const name of ['data', 'backup']) await assertStored(fixture.path(name), gone);
  await set('a', 'other');
  await client.recurring('c').delete();
  await erase(current);
  for (const name of ['data', 'backup']) await assertGone(fixture.path(name), gone);
  await until('the bucket is purged', async () => (await inBucket().catch(String)) === kept);
  const before = await client.recurringSchedules();
  assert.deepEqual(await pausesOf(client), ['a running', 'b running', 'd erased']);
  assert.deepEqual((await verifyBackup(directory)).damages, []);
  await restoreInto({ client, backupDirectory: directory, stream: 'copy' });
  assert.deepEqual(await pausesOf(store.connect({ stream: 'copy' })), ['a restored', 'b restored', 'd erased']);
  await store.close();
  assert.deepEqual((await verifyNode({ dataDir: fixture.path('data'), actor: FIRST_ACTOR })).damages, []);
  assert.deepEqual(await (await fixture.open(flags)).client.recurringSchedules(), before);
});

test('a restore pauses schedules until they are resumed, and applies later erasures to them', async (context) => {
  const fixture = backupFixture(context);
  const store = await fixture.open();
  const { client } = store;
  const options = { everyMs: 1000, event };
  await client.recurring('ann').set({ everyMs: DAY, event: { namespace: '/ann' } });
  await client.recurring('ann').trigger();
  await client.recurring('job').set(options);
  const backupDirectory = fixture.path('backup');
  await backUp({ client, stream: 'default', directory: backupDirectory });
  await client.erase({ glob: '/ann' });
  const erasures = await Array.fromAsync(client.exportErasures());
  const { nextSteps } = await restoreInto({ client, backupDirectory, stream: 'copy', erasures });
  assert.match(nextSteps.join(), /flotilla recurring resume job --stream copy/);
  const copy = store.connect({ stream: 'copy' });
  const { lastEventId } = await copy.recurring('job').set(options);
  assert.deepEqual(await pausesOf(copy), ['ann erased', 'job restored']);
  await copy.recurring('job').resume();
  await until('it runs', async () => (await copy.recurring('job').info()).lastEventId !== lastEventId);
});

test(
  'the CLI and HTTP manage the same schedules',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const [client, { port }] = [cluster.client(), cluster.node(1)];
    await versionIsActive(client);
    const run = (...args: string[]) => outputOf(['recurring', ...args, '-H', `127.0.0.1:${port}`]);
    const base = `http://127.0.0.1:${port + 1000}`;
    const post = (path: string, body: string) =>
      fetch(`${base}/v1/streams/default/recurring/${path}`, {
        method: 'POST',
        body,
        headers: { 'content-type': 'application/json' },
      });
    const flags = ['--cron', '30 2 29 2 *', '--time-zone', 'Europe/Berlin', '-n', '/a', '--tag', 'b'];
    const setInUtc = () => run('set', 'leap', '--cron', '30 2 29 2 *', '-n', '/a');
    assert.doesNotMatch((await setInUtc()) + (await run('set', 'leap', ...flags)), /warning/);
    await assert.rejects(setInUtc(), /runs in Europe\/Berlin; specify that zone \(--time-zone\)/);
    assert.match(await run('set', 'leap', ...flags), /"tags":\["b"\].*next run +\d+-02-29T01:30:00/s);
    const data = '{"id":12345678901234567890}';
    const answer = await post('daily', `{"everyMs":${DAY},"event":{"namespace":"/a","data":${data}}}`);
    assert.deepEqual(await answer.json(), JSON.parse(await run('show', 'daily', '--json')));
    for (const sent of ['null', '{"namespace":""}', '{"namespace":"/a","durable":false}'])
      assert.equal((await post('bad', `{"everyMs":${DAY},"event":${sent}}`)).status, 400, sent);
    assert.equal((await client.get(JSON.parse(await run('trigger', 'daily', '--json')).id)).text(), data);
    await run('pause', 'daily');
    assert.match(await run('list'), /daily +every 86400s +\/a +paused \(manual\) +2.*\nleap .* never/);
    const metrics = await (await fetch(`${base}/metrics`)).text();
    assert.deepEqual(metrics.match(/(?<=^flotilla_recurring_\S+ )\d+/gm), ['2', '0', '1']);
  }),
);

test(
  'a stream quiesces while its schedule waits, and wakes up to run it',
  withEmbeddedCluster({ nodes: 3 }, async (cluster) => {
    const client = cluster.client();
    await versionIsActive(client);
    await client.recurring('job').set({ everyMs: 6000, event });
    // Unlike a call, a scrape does not wake the stream.
    const sum = async (metric: string): Promise<number> => {
      let total = 0;
      for (const actor of [1, 2, 3]) {
        const text = await (await fetch(`http://127.0.0.1:${cluster.node(actor).port + 1000}/metrics`)).text();
        total += Number(new RegExp(`^flotilla_${metric} (\\d+)`, 'm').exec(text)?.[1]);
      }
      return total;
    };
    const isQuiet = async () => (await sum('raft_quiesced_groups')) === (await sum('raft_groups'));
    await until('all replicas have quiesced', isQuiet);
    const runs = await sum('recurring_runs_total');
    await until('the schedule has run', async () => (await sum('recurring_runs_total')) > runs);
  }),
);

test('set() needs the time zone again only if it is not UTC', async () => {
  await using cluster = await startTestCluster();
  const set = (timeZone) => cluster.client.recurring('zoned').set({ cron: '30 2 29 2 *', timeZone, event });
  for (const timeZone of [undefined, 'Etc/UTC', undefined, 'Europe/Paris', 'UTC', 'Asia/Tokyo']) await set(timeZone);
  await assert.rejects(set(undefined), { code: 'INVALID_ARGUMENT', message: /runs in Asia\/Tokyo/ });
});
