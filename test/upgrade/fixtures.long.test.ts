import assert from 'node:assert/strict';
import { appendFileSync, cpSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { releases } from '../../scripts/compat/records.ts';
import type { ClientOptions, FlotillaClient } from '../../src/client/index.ts';
import { SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { open } from '../../src/node/index.ts';
import { verifyNode } from '../../src/offline/index.ts';
import { storedClusterState } from '../../src/offline/inspect/dump.ts';
import { withLockedNode } from '../../src/offline/locked-node.ts';
import { copyOf } from '../storage/fixture.ts';
import { Receiver, verified } from '../support/clients/receiver.ts';
import { freePort, isReserved } from '../support/processes/free-ports.ts';
import { TestKey } from '../support/processes/secure-cluster.ts';
import { until } from '../support/until.ts';
import { assertHeldAsCopy } from './as-copy.ts';
import { assertContains, assertDelivers, assertNoOtherKeys, outcomeOf } from './assertions.ts';
import { assertHistories, assertIncomplete, assertUploaded } from './bucket.ts';
import { assertDerived, assertDerivedAgain } from './derived.ts';
import {
  assertStream,
  type Expected,
  type ExpectedCsv,
  type ExpectedPermit,
  type ExpectedStream,
  expectedOf,
} from './expected.ts';
import { ARCHIVES, filesIn, fixturesEndingIn, Unpacked } from './fixtures.ts';
import { assertLenient, changeOtherSettings } from './lenient.ts';
import { assertWaitsForRemoval } from './missing-member.ts';
import { assertReadModels } from './sqlite.ts';
import { addNode, run, setClock, start } from './start.ts';
import { assertTagged, assertTaggedAgain } from './tagged.ts';
import { assertVersion6, assertVersion6Again } from './version-6.ts';
import { assertQuotaUsed, assertVersion7, assertVersion7Again } from './version-7.ts';
import { assertFinishes, assertUnfinished, firstLongDelivery } from './version-8.ts';
import { assertDrains, assertQueued, assertRenewed } from './version-9.ts';
import { assertJobStates, assertVersion10 } from './version-10.ts';

const NEW_EVENT = { namespace: '/after/upgrade', data: 'new' };
const HOUR_MS = 3_600_000;

type Connect = (stream: string) => FlotillaClient;

test('the last release has fixtures, and every archive has its expected contents', () => {
  for (const release of releases())
    assert.ok(
      ARCHIVES.some((name) => dirname(name) === release),
      release,
    );
  assert.deepEqual(fixturesEndingIn('.json'), ARCHIVES);
  for (const name of ARCHIVES) assert.equal(expectedOf(name).release, dirname(name));
});

test('no other test can take the port of a fixture', () => {
  const ports = ARCHIVES.map(expectedOf).flatMap((expected) => {
    const { nodes, needsKey, unprotected, leases, asCopy, clock, webhookPort } = expected;
    const all = [...nodes, needsKey, unprotected?.node, leases?.node, asCopy?.node, asCopy?.withoutUrl, clock?.node];
    return [...all.map((node) => node?.port), webhookPort].filter((port) => port !== undefined);
  });
  assert.deepEqual(
    ports.filter((port) => !isReserved(port)),
    [],
  );
});

for (const name of ARCHIVES) {
  const expected = expectedOf(name);

  test(`the fixture ${name} opens with all its data, accepts new events and reopens`, async (context) => {
    const fixture = new Unpacked(context, name);
    await assertHistories(fixture, expected);
    await start(fixture, expected);
    const access = expected.access === undefined ? {} : await assertAccess(fixture, expected);
    const connect: Connect = (stream) => fixture.client({ ...access, stream });
    const written = await assertAndAppend(fixture, connect, expected);

    await crash(context, fixture);
    assertPurged(fixture, expected);
    for (const { actor } of fixture.nodes) {
      const node = { dataDir: fixture.dataDir, actor };
      assert.deepEqual((await verifyNode(node)).damages, []);
      assert.equal((await withLockedNode(node, storedClusterState)).activeVersion, SUPPORTED_VERSIONS.highest);
    }
    await fixture.start();
    await assertReopened(connect, expected, written);
    await assertUploaded(fixture, connect('default'), expected);
  });

  if (name.endsWith('/cluster') && !releases().includes(dirname(name)))
    test(`the fixture ${name} serves all its data once a member that never returns is removed`, async (context) => {
      const fixture = new Unpacked(context, name);
      for (const node of expected.nodes.slice(0, 2)) addNode(fixture, node);
      await assertWaitsForRemoval(fixture, 3);
      await assertStream(fixture.client(), expected.streams.default);
      await fixture.client().append([NEW_EVENT]);
    });

  const { embedded, needsKey, incomplete, cutTo, unprotected, joins } = expected;
  if (needsKey !== undefined)
    test(`the fixture ${name} does not start without its cluster key`, async (context) => {
      const fixture = new Unpacked(context, name);
      addNode(fixture, needsKey);
      await assert.rejects(fixture.start(), /Add --cluster-key FILE, or add --insecure to run unsecured/);
    });

  if (incomplete !== undefined)
    test(`the fixture ${name} reports what its bucket lacks`, (context) =>
      assertIncomplete(new Unpacked(context, name), incomplete));

  const quota = expected.version7?.default?.quota;
  if (quota !== undefined)
    test(`the fixture ${name} keeps the used slots of its rate limit`, async (context) => {
      setClock(context, Date.parse(quota.usedUntil) - HOUR_MS);
      const fixture = new Unpacked(context, name);
      await start(fixture, expected);
      await assertQuotaUsed(fixture.client(), quota);
    });

  if (cutTo !== undefined)
    test(`the fixture ${name} keeps its idempotency keys after retention and a restart`, async (context) => {
      const fixture = new Unpacked(context, name);
      await start(fixture, expected);
      await assertKeysSurvive(fixture, expected, cutTo);
    });

  if (unprotected !== undefined)
    test(`a producer may delete the schedule of the fixture ${name} once the node is secured`, async (context) => {
      const fixture = new Unpacked(context, name);
      const { ca, identity } = new TestKey(fixture.folder, 'cluster.key');
      const { node, schedule } = unprotected;
      addNode(fixture, { port: node.port, args: [...node.args, '--cluster-key', 'cluster.key'] });
      await fixture.start();
      const admin = fixture.client({ ca, identity });
      const { secret } = await admin.access.createKey('producer', [{ actions: ['append'] }]);
      await fixture.client({ ca, apiKey: secret }).recurring(schedule).delete();
      await assert.rejects(admin.recurring(schedule).info(), { code: 'NOT_FOUND' });
    });

  if (joins !== undefined)
    test(`the joining node of the fixture ${name} finishes its first copy`, async (context) => {
      const fixture = new Unpacked(context, name);
      const httpPort = String(await freePort());
      for (const { port, args } of expected.nodes)
        addNode(fixture, { port, args: port === joins ? [...args, '--http-port', httpPort] : args });
      const node = fixture.nodes.find(({ port }) => port === joins) ?? assert.fail(`no node has the port ${joins}`);
      const file = join(fixture.dataDir, `node-${node.actor}`, 'joining');
      assert.ok(existsSync(file));
      await fixture.start();
      await until('the node has joined', async () => {
        const response = await fetch(`http://127.0.0.1:${httpPort}/readyz?joined`);
        await response.arrayBuffer();
        return response.ok;
      });
      assert.ok(!existsSync(file), `${file} remains`);
      assert.ok((await fixture.client().stream()).replicas.some(({ actorId }) => actorId === node.actor));
      await assertStream(fixture.client({ hosts: node.address, followLeader: false }), expected.streams.default);
      assert.deepEqual(await node.dump(), await fixture.nodes[0]?.dump());
    });

  const { version8, leases, embeddedJob, lenient, permits } = expected;
  if (version8 !== undefined)
    test(`the fixture ${name} keeps its unfinished jobs through a restart, and finishes them`, async (context) => {
      const fixture = new Unpacked(context, name);
      const sections = Object.entries(version8);
      await start(fixture, expected);
      for (const [stream, section] of sections) await assertUnfinished(fixture.client({ stream }), section);
      await fixture.stop();
      await fixture.start();
      const finishes = sections.map(async ([stream, section]) => {
        const client = fixture.client({ stream });
        await assertUnfinished(client, section);
        assertContains(await client.stream(), { firstId: expected.streams[stream]?.firstId });
        await assertFinishes(client, section, expected.version9?.[stream]?.moved);
      });
      await Promise.all(finishes);
    });

  const longJobs = Object.entries(version8 ?? {}).filter(([, { long }]) => long !== undefined);
  if (leases !== undefined)
    test(`the fixture ${name} waits for the leases of its long jobs`, async (context) => {
      const fixture = new Unpacked(context, name);
      addNode(fixture, leases.node);
      const startMs = performance.now();
      await fixture.start();
      const times = longJobs.map(([stream, section]) => firstLongDelivery(fixture.client({ stream }), section));
      assert.notEqual(times.length, 0);
      assert.ok(Math.min(...(await Promise.all(times))) - startMs >= leases.leaseMs);
    });

  if (embeddedJob !== undefined)
    test(`the fixture ${name} does not wait for the leases of its own worker as an embedded store`, async (context) => {
      const fixture = new Unpacked(context, name);
      await using store = await open({ dataDir: join(fixture.folder, embeddedJob.dataDir) });
      const startMs = performance.now();
      const times = longJobs.map(([stream, section]) => firstLongDelivery(store.connect({ stream }), section));
      assert.notEqual(times.length, 0);
      // The leases would have started shortly before `open()` resolved.
      assert.ok(Math.max(...(await Promise.all(times))) - startMs < embeddedJob.leaseMs * 0.8);
    });

  if (lenient !== undefined)
    for (const isChanged of [false, true])
      test(`the fixture ${name} keeps its meaning${isChanged ? ' after other changes' : ''}`, async (context) => {
        const fixture = new Unpacked(context, name);
        await start(fixture, expected);
        const access = await assertAccess(fixture, expected);
        for (const [stream, section] of Object.entries(lenient)) {
          const client = fixture.client({ ...access, stream });
          if (isChanged) await changeOtherSettings(client);
          await assertLenient(client, section, expected.webhookPort);
        }
      });

  if (permits !== undefined)
    test(`the permissions of the fixture ${name} keep their meaning`, async (context) => {
      const fixture = new Unpacked(context, name);
      await start(fixture, expected);
      for (const permit of permits)
        assert.equal(await tryPermit(fixture, permit), permit.outcome, JSON.stringify(permit));
    });

  const { version9, asCopy, awaitsCopies } = expected;
  const queues = Object.entries(version9 ?? {});
  const meteredUntilMs = queues.flatMap(([, { metered }]) => (metered ? Date.parse(metered.usedUntil) : []));
  if (version9 !== undefined)
    test(`the fixture ${name} keeps its queues through a restart, and drains them`, async (context) => {
      if (meteredUntilMs.length > 0) setClock(context, Math.min(...meteredUntilMs) - HOUR_MS);
      const fixture = new Unpacked(context, name);
      await start(fixture, expected);
      const access = expected.access && fixture.admin();
      for (const [stream, section] of queues) await assertQueued(fixture.client({ ...access, stream }), section);
      await fixture.stop();
      await fixture.start();
      for (const [stream, section] of queues) {
        const client = fixture.client({ ...access, stream });
        await assertQueued(client, section);
        await assertDrains(client, section);
      }
    });

  if (meteredUntilMs.length > 0)
    test(`the tenants of the fixture ${name} get their rate limits back`, async (context) => {
      setClock(context, Math.max(...meteredUntilMs) + HOUR_MS);
      const fixture = new Unpacked(context, name);
      await start(fixture, expected);
      for (const [stream, { metered }] of queues) if (metered) await assertRenewed(fixture.client({ stream }), metered);
    });

  const onLinux = { skip: process.platform !== 'linux' };
  if (asCopy !== undefined)
    test(`a copy of the fixture ${name} sends and uploads nothing until it is confirmed`, onLinux, (context) =>
      assertHeldAsCopy(context, new Unpacked(context, name), expected),
    );

  if (awaitsCopies)
    test(`the index of the fixture ${name} adds its postponed copies, and finds the same events`, async (context) => {
      const fixture = new Unpacked(context, name);
      assert.ok(hasPostponedCopies(fixture));
      await start(fixture, expected);
      await until('the index has its copies', () => !hasPostponedCopies(fixture));
      await assertAndAppend(fixture, (stream) => fixture.client({ stream }), expected);
    });

  const { version10, sqlite } = expected;
  if (version10 !== undefined)
    test(`the fixture ${name} keeps its recorded tags, versions, usage and ids through a restart`, async (context) => {
      const fixture = new Unpacked(context, name);
      const sections = Object.entries(version10);
      const connect: Connect = (stream) => fixture.client({ ...fixture.admin(), stream });
      await start(fixture, expected);
      for (const [stream, section] of sections) await assertJobStates(connect(stream), section);
      await fixture.stop();
      await fixture.start();
      for (const [stream, section] of sections)
        await context.test(stream, () => assertVersion10(connect(stream), section, fixture.secrets().webhook));
    });

  if (sqlite !== undefined)
    test(`the read models of the fixture ${name} continue at their checkpoints in SQLite`, async (context) => {
      const fixture = new Unpacked(context, name);
      await start(fixture, expected);
      await assertReadModels(fixture, sqlite);
    });

  if (embedded === undefined) continue;
  test(`the fixture ${name} opens with all its data as an embedded store, then in a server`, async (context) => {
    const fixture = new Unpacked(context, name);
    await using store = await open({ dataDir: join(fixture.folder, embedded) });
    const written = await assertAndAppend(fixture, (stream) => store.connect({ stream }), expected);
    await store.close();
    await start(fixture, expected);
    await assertReopened((stream) => fixture.client({ stream }), expected, written);
  });
}

test('the fixture 5289e1b/thinned keeps its keys if retention meets a skipped checkpoint', async (context) => {
  const expected = expectedOf('5289e1b/thinned');
  const fixture = new Unpacked(context, '5289e1b/thinned');
  await start(fixture, expected);
  await assertKeysSurvive(fixture, expected, 200);
});

/** No API reports this, so it reads the JSON header of each manifest. */
function hasPostponedCopies({ dataDir }: Unpacked): boolean {
  const index = join(dataDir, 'node-1/groups/1/index');
  const manifests = readdirSync(index).filter((file) => file.endsWith('.manifest'));
  return manifests.some((file) => readFileSync(join(index, file)).includes('"awaitsCopies":true'));
}

async function assertKeysSurvive(fixture: Unpacked, { tagged }: Expected, maxEvents: number): Promise<void> {
  await fixture.client().setStream({ maxEvents, keepUnfinished: false, history: 'complete' });
  const first = join(fixture.dataDir, 'node-1/groups/1/segments/0000000001');
  await until('the first segment is deleted', () => !existsSync(first));
  await fixture.stop();
  await fixture.start();
  assert.equal((await fixture.client().stream()).events, maxEvents);
  await assertTaggedAgain(fixture.client(), tagged?.default ?? assert.fail('the fixture has no keys'));
}

/** Checks all streams, appends an event to each, and returns their events. */
async function assertAndAppend(fixture: Unpacked, connect: Connect, expected: Expected): Promise<Map<string, unknown>> {
  const { streams, derived = {}, tagged = {}, version6 = {}, version7 = {}, csv, webhookPort } = expected;
  // A stream whose counters depend on the time of the test is described only in the other sections.
  const names = Object.keys({ ...streams, ...derived, ...tagged, ...version6, ...version7 });
  const { lenient, version9, permits = [] } = expected;
  const others = [...Object.keys({ ...lenient, ...version9 }), ...permits.map(({ stream }) => stream)];
  const all = new Set(['default', ...names, ...others]);
  assert.deepEqual((await connect('default').streams()).map(({ name }) => name).sort(), [...all].sort());
  const written = new Map<string, unknown>();
  for (const stream of names) {
    await using client = connect(stream);
    const contents = streams[stream];
    if (contents !== undefined) await assertStream(client, contents);
    await assertDerived(client, derived[stream] ?? {});
    if (tagged[stream] !== undefined) await assertTagged(client, tagged[stream]);
    if (contents !== undefined) {
      for (const [group, ids] of Object.entries(contents.pending ?? {})) await assertDelivers(client, group, ids);
      await assertUndelivered(fixture, client, contents, webhookPort);
      await (await client.openProducer(producerOf(contents))).append([NEW_EVENT]);
      const { nextCounter, ancestors } = await client.stream();
      assert.equal(nextCounter, Math.max(ancestors?.at(-1)?.nextCounter ?? 0, contents.nextCounter) + 1);
    }
    await assertVersion6(client, version6[stream] ?? {});
    await assertVersion7(client, version7[stream] ?? {});
    if (csv !== undefined && stream === 'default') await assertFileImport(fixture, client, csv);
    if (expected.tasks !== undefined) await untilTimersHaveFired(client);
    written.set(stream, await eventsOf(client));
  }
  return written;
}

/** The node appends a copy of each timer that has become due since the fixture was written. */
async function untilTimersHaveFired(client: FlotillaClient): Promise<void> {
  await until('no timer is overdue', async () => {
    const timers = await Array.fromAsync(client.scheduled());
    return timers.every(({ deliverAt }) => Number(deliverAt) > Date.now());
  });
}

async function assertReopened(connect: Connect, expected: Expected, written: Map<string, unknown>): Promise<void> {
  for (const [stream, events] of written) {
    const client = connect(stream);
    assert.deepEqual(await eventsOf(client), events);
    await assertDerivedAgain(client, expected.derived?.[stream] ?? {});
    await assertTaggedAgain(client, expected.tagged?.[stream] ?? {});
    // An empty section means that the stream has no definitions. `version10` describes them by their effects instead.
    const version6 = expected.version6?.[stream] ?? (expected.version10?.[stream] === undefined ? {} : undefined);
    if (version6 !== undefined) await assertVersion6Again(client, version6);
    await assertVersion7Again(client, expected.version7?.[stream] ?? {});
    const contents = expected.streams[stream];
    if (contents === undefined) continue;
    if (contents.settings !== undefined) assertContains((await client.stream()).settings, contents.settings);
    const producer = await client.openProducer(producerOf(contents));
    assert.equal(producer.lastSequence, (contents.producers?.[producer.name] ?? 0) + 1);
  }
}

function assertPurged({ dataDir }: Unpacked, { tagged = {} }: Expected): void {
  for (const text of Object.values(tagged).flatMap(({ purged = [] }) => purged))
    for (const file of Object.keys(filesIn(dataDir)))
      assert.ok(!readFileSync(join(dataDir, file)).includes(text), `${file} contains erased data`);
}

async function assertFileImport(fixture: Unpacked, client: FlotillaClient, csv: ExpectedCsv): Promise<void> {
  const { args, row, glob, events, ...others } = csv;
  assertNoOtherKeys(others);
  const notes = async (): Promise<string[]> =>
    (await Array.fromAsync(client.read({ glob }))).map((event) => event.text());
  const before = await notes();
  assert.equal(before.length, events);
  appendFileSync(join(fixture.folder, 'rows.csv'), row);
  await run(fixture, [...args, '-p', String(fixture.nodes[0]?.port)]);
  assert.deepEqual(await notes(), [...before, row.split(',')[1]]);
}

/** The nodes run in this process and cannot be killed, so this puts back their files from before the shutdown. */
async function crash(context: TestContext, fixture: Unpacked): Promise<void> {
  const copy = await copyOf(context, fixture.folder);
  await fixture.stop();
  rmSync(fixture.folder, { recursive: true });
  // The directories get new inodes, so their origin files would mark them as copies.
  cpSync(copy, fixture.folder, { recursive: true, filter: (path) => basename(path) !== 'origin' });
}

function producerOf({ settings, producers = {} }: ExpectedStream): string {
  return settings?.writer ?? Object.keys(producers)[0] ?? 'newcomer';
}

async function eventsOf(client: FlotillaClient): Promise<unknown> {
  return (await Array.fromAsync(client.read())).map((event) => event.toJSON());
}

/** Checks the fixture's API keys and users, and returns client options for an administrator. */
async function assertAccess(fixture: Unpacked, { access: expected, worker }: Expected): Promise<ClientOptions> {
  const { keys, login } = fixture.secrets();
  const admin = fixture.admin();
  const { ca } = admin;
  const { access } = fixture.client(admin);
  assertContains({ keys: await access.keys(), users: await access.users() }, expected);
  await assert.rejects(fixture.client({ ca, apiKey: keys.revoked }).stream(), { code: 'UNAUTHENTICATED' });
  await assert.rejects(fixture.client({ ca, apiKey: keys.shop }).append([NEW_EVENT]), { code: 'PERMISSION_DENIED' });
  const { token } = await fixture.client({ ca }).access.createToken(login);
  assert.notEqual((await Array.fromAsync(fixture.client({ ca, token }).read({ glob: '/orders/*' }))).length, 0);
  if (worker !== undefined) {
    const limited = fixture.client({ ca, apiKey: keys.worker, stream: worker.stream });
    assert.deepEqual(
      (await limited.groups()).map(({ name }) => name),
      [worker.group],
    );
    await assert.rejects(limited.group(worker.other).info(), { code: 'PERMISSION_DENIED' });
  }
  return admin;
}

async function tryPermit(fixture: Unpacked, permit: ExpectedPermit): Promise<string> {
  const { account, stream, append, group = '', outcome: _, ...others } = permit;
  assertNoOtherKeys(others);
  const { keys, logins = {} } = fixture.secrets();
  const { ca } = fixture.admin();
  const login = logins[account];
  const token = login && (await fixture.client({ ca }).access.createToken(login)).token;
  const client = fixture.client({ ca, stream, ...(token === undefined ? { apiKey: keys[account] } : { token }) });
  return await outcomeOf(append === undefined ? client.group(group).info() : client.produce({ namespace: append }));
}

async function assertUndelivered(
  fixture: Unpacked,
  client: FlotillaClient,
  { undelivered = {} }: ExpectedStream,
  port: number | undefined,
): Promise<void> {
  for (const [name, ids] of Object.entries(undelivered)) {
    const receiver = await Receiver.start(() => 204, port);
    assert.equal((await client.webhook(name).resume()).pausedFor, '');
    await until(`${name} has sent its events`, async () => (await client.webhook(name).info()).lag === 0);
    await receiver.stop();
    const bodies = receiver.requests.map((request) => verified(request, fixture.secrets().webhook));
    assertContains(
      bodies,
      ids.map((id) => ({ id })),
    );
  }
}
