import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { VERSION_9, VERSION_10, VERSION_11 } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { OPERATIONS } from '../../../src/operations/index.ts';
import { startFixture } from '../../grpc-transport/rpc-fixture.ts';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.ts';

const EVENT = { namespace: '/a' };
const REFUSED = { code: 'UPGRADE_NEEDED', message: /release before 0\.9\.0.*upgrade every node/ };

test('a node that is too old gets no request, and is used as soon as it is upgraded', async () => {
  const node = only((await cluster(1)).nodes);
  Object.assign(node, { highestVersion: VERSION_9, activeVersion: VERSION_9 });
  node.onGet = () => assert.fail('the node got a request');
  const client = clientOf([node]);
  const calls = [
    client.produce(EVENT),
    client.publish([EVENT]),
    client.get('1.1'),
    client.read().next(),
    client.namespaces().next(),
    client.status(),
    client.removeMember(2),
  ];
  await Promise.all(calls.map((call) => assert.rejects(call, REFUSED)));
  assert.deepEqual([node.received, node.reads], [[], []]);
  Object.assign(node, { highestVersion: VERSION_10, activeVersion: VERSION_10 });
  await client.produce(EVENT);
});

test('a node of the last release gets no request while it serves beside an older member', async () => {
  const node = Object.assign(only((await cluster(1)).nodes), { highestVersion: VERSION_10, activeVersion: VERSION_9 });
  const client = clientOf([node]);
  await assert.rejects(client.produce(EVENT), REFUSED);
  await assert.rejects(client.read().next(), REFUSED);
  assert.deepEqual([node.received, node.reads], [[], []]);
  node.activeVersion = VERSION_10;
  await client.produce(EVENT);
});

for (const activeVersion of [VERSION_9, VERSION_10])
  test(`later calls on a connection repeat no check while version ${activeVersion} is active`, async () => {
    const node = Object.assign(only((await cluster(1)).nodes), { activeVersion });
    const client = clientOf([node]);
    const round = async (): Promise<void> => {
      await client.get((await client.produce(EVENT)).id);
      await client.status();
    };
    await round();
    let checks = 0;
    node.onListMembers = () => void checks++;
    for (let rounds = 0; rounds < 5; rounds++) await round();
    assert.equal(checks, 0);
  });

test('until the version is active, a new connection is checked again, because it may reach another node', async () => {
  const node = Object.assign(only((await cluster(1)).nodes), { activeVersion: VERSION_9 });
  const client = clientOf([node]);
  const { id } = await client.produce(EVENT);
  await node.kill();
  node.highestVersion = VERSION_9;
  await node.start();
  await assert.rejects(client.get(id), REFUSED);
});

test('a request that uses a versioned feature is sent only once its version is active', async (context) => {
  const feature = { version: VERSION_11 + 1, name: 'removing actor 3', usedBy: ({ actorId }) => actorId === 3 };
  Object.assign(OPERATIONS.removeMember, { requires: [feature] });
  context.after(() => Object.assign(OPERATIONS.removeMember, { requires: undefined }));
  const node = only((await cluster(1)).nodes);
  const removed: number[] = [];
  node.onRemove = async (actor) => {
    removed.push(actor);
    return proto.RemoveMemberResponse.decode(new Uint8Array());
  };
  const client = clientOf([node]);
  await client.removeMember(2);
  await assert.rejects(client.removeMember(3), { code: 'UPGRADE_NEEDED', message: /removing actor 3/ });
  assert.deepEqual(removed, [2]);
  node.activeVersion = feature.version;
  await client.removeMember(3);
  assert.deepEqual(removed, [2, 3]);
});

test('a login returns no token whose consumer group restriction the node has ignored', async (context) => {
  const { server, address } = await startFixture(context, {});
  const access = proto.AccessServiceDefinition;
  server.add(
    { ...access, methods: { createToken: access.methods.createToken } },
    { createToken: async () => proto.CreateTokenResponse.decode(new Uint8Array()) },
  );
  const permissions = [{ actions: ['consume'], groups: ['billing'] }] as const;
  const login = clientOf([], { hosts: address }).access.createToken({ user: 'ann', password: 'secret', permissions });
  await assert.rejects(login, REFUSED);
});

test('the client sends its package version', async (context) => {
  const versions: unknown[] = [];
  const { address } = await startFixture(context, {
    publish: async (_, call) => ({ nodes: versions.push(call.metadata('flotilla-client-version')) }),
  });
  await clientOf([], { hosts: address }).publish([EVENT]);
  const { version } = JSON.parse(readFileSync(new URL('../../../package.json', import.meta.url), 'utf8'));
  assert.deepEqual(versions, [version]);
});
