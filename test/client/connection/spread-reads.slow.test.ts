import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlotillaError, present } from '../../../src/base/index.ts';
import type { ClientOptions, ReadOptions } from '../../../src/client/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { clientOf, cluster } from '../../support/fakes/fake-cluster.ts';
import { textsOf } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';

/** A client whose node lists one other replica. `round` makes enough concurrent reads to spread them. */
async function start(options: ClientOptions = {}, isLeader = true) {
  const { nodes } = await cluster(2);
  const [home, replica] = [present(nodes[0], 'node'), present(nodes[1], 'node')];
  home.targets = { replicas: [replica.address], isLeader, isBusy: false, leader: '' };
  const client = clientOf([home], options);
  await client.append([
    { namespace: '/b', data: 'other' },
    { namespace: '/a', data: 'own' },
  ]);
  const round = async (consistency?: ReadOptions['consistency']): Promise<void> => {
    const reads = Array.from({ length: 40 }, () => textsOf(client.read({ glob: '/a', consistency })));
    for (const texts of await Promise.all(reads)) assert.deepEqual(texts, ['own']);
  };
  const spread = (consistency?: ReadOptions['consistency']) =>
    until('a read reaches the replica', async () => {
      await round(consistency);
      return replica.reads.splice(0)[0];
    });
  return { client, home, replica, round, spread };
}

test("a read sent to another replica is confirmed by default, and if local, includes the client's writes", async () => {
  const { spread } = await start();
  assert.equal((await spread()).consistency, proto.Consistency.CONFIRMED);
  const local = await spread('local');
  assert.deepEqual([local.consistency, local.spread], [proto.Consistency.LOCAL, { minCounter: 2 }]);
});

test('a client with few reads in flight sends all of them to its first node', async () => {
  const { client, replica, spread } = await start();
  await spread();
  for (let round = 0; round < 8; round++)
    await Promise.all(Array.from({ length: 4 }, () => textsOf(client.read({ glob: '/a' }))));
  assert.deepEqual(replica.reads, []);
});

test('if a replica refuses a read, the first node serves it and the replica is avoided', async () => {
  const { replica, round, spread } = await start();
  replica.onRead = () => {
    throw new FlotillaError('NOT_READY', 'no leader');
  };
  await spread();
  await round();
  assert.deepEqual(replica.reads, []);
});

test('a client on a follower keeps its local reads there, so that they never go back in time', async () => {
  const { replica, round, spread } = await start({}, false);
  await spread();
  await round('local');
  assert.deepEqual(replica.reads, []);
});

test('a client with followLeader off never asks for other replicas', async () => {
  const { home, round } = await start({ followLeader: false });
  await round();
  assert.deepEqual(new Set(home.reads.map(({ listTargets }) => listTargets)), new Set([false]));
});
