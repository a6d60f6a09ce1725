import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { ClientOptions, FlotillaClient } from '../../src/client/index.js';
import { verifyNode } from '../../src/offline/index.js';
import { Receiver, verified } from '../support/clients/receiver.js';
import { flotilla } from '../support/processes/command-process.js';
import { until } from '../support/until.js';
import { assertContains, assertStream, type Expected, type ExpectedStream, expectedOf } from './expected.js';
import { FIXTURES, toArray, Unpacked } from './fixtures.js';

/** The credentials that were generated for a fixture. */
interface Secrets {
  readonly keys: Readonly<Record<'admin' | 'shop' | 'revoked', string>>;
  readonly login: { readonly user: string; readonly password: string };
  readonly webhook: string;
}

const NEW_EVENT = { namespace: '/after/upgrade', data: 'new' };
const archives = readdirSync(FIXTURES, { recursive: true, encoding: 'utf8' }).filter((name) =>
  name.endsWith('.tar.gz'),
);

for (const name of archives.map((archive) => archive.replace('.tar.gz', '')).sort()) {
  test(`the fixture ${name} opens whole, accepts new events and opens again`, async (context) => {
    const expected = expectedOf(name);
    const fixture = new Unpacked(context, name);
    await start(fixture, expected);
    const access = expected.access === undefined ? {} : await assertAccess(fixture, expected.access);
    const listed = (await fixture.client(access).streams()).map((stream) => stream.name);
    assert.deepEqual(listed.sort(), Object.keys(expected.streams).sort());

    const written = new Map<string, unknown>();
    for (const [stream, contents] of Object.entries(expected.streams)) {
      const client = fixture.client({ ...access, stream });
      await assertStream(client, contents);
      await assertPending(client, contents);
      await assertUndelivered(fixture, client, contents, expected.webhookPort);
      await (await client.openProducer(producerOf(contents))).append([NEW_EVENT]);
      assert.equal((await client.stream()).nextCounter, contents.nextCounter + 1);
      written.set(stream, await eventsOf(client));
      await client.close();
    }

    await Promise.all(fixture.nodes.map((node) => node.kill()));
    for (const { actor } of fixture.nodes)
      assert.deepEqual((await verifyNode({ dataDir: fixture.dataDir, actor })).damages, []);
    await fixture.start();
    for (const [stream, contents] of Object.entries(expected.streams)) {
      const client = fixture.client({ ...access, stream });
      assert.deepEqual(await eventsOf(client), written.get(stream));
      assertContains((await client.stream()).settings, contents.settings);
      const producer = await client.openProducer(producerOf(contents));
      assert.equal(producer.lastSequence, (contents.producers?.[producer.name] ?? 0) + 1);
    }
  });
}

async function start(fixture: Unpacked, { nodes, beforeStart, afterStart }: Expected): Promise<void> {
  const run = async (args: readonly string[]): Promise<void> => {
    const { code, stderr } = await flotilla(args, { cwd: fixture.folder });
    assert.equal(code, 0, stderr);
  };
  if (beforeStart !== undefined) await run(beforeStart);
  for (const { port, args } of nodes) {
    const isImplied = (arg: string | undefined): boolean => arg === '-d' || arg === '-A';
    const further = args.filter((arg, at) => !isImplied(arg) && !isImplied(args[at - 1]));
    fixture.addNode(
      port,
      further.map((arg) => (arg === 'cluster.key' ? join(fixture.folder, arg) : arg)),
    );
  }
  await fixture.start();
  if (afterStart !== undefined) await run([...afterStart, '-p', String(nodes[0]?.port)]);
}

function producerOf({ settings, producers = {} }: ExpectedStream): string {
  return settings.writer ?? Object.keys(producers)[0] ?? 'newcomer';
}

async function eventsOf(client: FlotillaClient): Promise<unknown> {
  return (await toArray(client.read())).map((event) => event.toJSON());
}

function secretsOf({ folder }: Unpacked): Secrets {
  return JSON.parse(readFileSync(join(folder, 'test-secrets.json'), 'utf8')) as Secrets;
}

/** Resolves with the options of an administrator's client. */
async function assertAccess(fixture: Unpacked, expected: object): Promise<ClientOptions> {
  const { keys, login } = secretsOf(fixture);
  const ca = readFileSync(join(fixture.folder, 'ca.pem'), 'utf8');
  const admin = { ca, apiKey: keys.admin };
  const { access } = fixture.client(admin);
  assertContains({ keys: await access.keys(), users: await access.users() }, expected);
  await assert.rejects(fixture.client({ ca, apiKey: keys.revoked }).stream(), { code: 'UNAUTHENTICATED' });
  await assert.rejects(fixture.client({ ca, apiKey: keys.shop }).append([NEW_EVENT]), { code: 'PERMISSION_DENIED' });
  const { token } = await fixture.client({ ca }).access.createToken(login);
  assert.notEqual((await toArray(fixture.client({ ca, token }).read({ glob: '/orders/*' }))).length, 0);
  return admin;
}

async function assertPending(client: FlotillaClient, { pending = {} }: ExpectedStream): Promise<void> {
  for (const [name, ids] of Object.entries(pending)) {
    const delivered: string[] = [];
    for await (const delivery of client.group(name)) {
      delivered.push(delivery.event.id);
      await delivery.acknowledge();
      if (delivered.length === ids.length) break;
    }
    await until(`${name} has nothing pending`, async () => (await client.group(name).info()).lag === 0);
    assert.deepEqual(delivered.sort(), ids);
  }
}

async function assertUndelivered(
  fixture: Unpacked,
  client: FlotillaClient,
  { undelivered = {} }: ExpectedStream,
  port: number | undefined,
): Promise<void> {
  for (const [name, ids] of Object.entries(undelivered)) {
    const receiver = await Receiver.start(() => 204, port);
    await client.webhook(name).resume();
    await until(`${name} has sent its events`, async () => (await client.webhook(name).info()).lag === 0);
    await receiver.stop();
    const bodies = receiver.requests.map((request) => verified(request, secretsOf(fixture).webhook));
    assertContains(
      bodies,
      ids.map((id) => ({ id })),
    );
  }
}
