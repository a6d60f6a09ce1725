import assert from 'node:assert/strict';
import type { FlotillaClient } from '../../../src/client/index.js';
import type { ClusterNode } from '../../support/processes/cluster-node.js';
import { until } from '../../support/until.js';
import { useStream } from './stream-calls.js';

export interface Roles {
  /** Receives the client's calls. */
  readonly caller: ClusterNode;
  /** Is made the leader of everything. */
  readonly leader: ClusterNode;
  /** Not started yet. It joins and is removed again. */
  readonly guest: ClusterNode;
  /** Returns a client that only talks to `caller`. */
  readonly connect: (stream: string) => FlotillaClient;
}

/** Triggers every relayed call between two of three nodes. Most go from `caller` to `leader`, a few the other way. */
export async function relayEveryCall(roles: Roles): Promise<void> {
  const { caller, leader, connect } = roles;
  await using client = connect('default');
  const followers = [1, 2, 3].filter((actor) => actor !== leader.actor);
  await client.drainMember(leader.actor);
  await client.endDrain(leader.actor);
  const local = await createStreamOn(client, caller);
  for (const actor of followers) await client.drainMember(actor);
  const remote = await createStreamOn(client, leader);

  await using relayed = connect(remote);
  await useStream(relayed, `http://127.0.0.1:${caller.port + 1000}/v1/streams/${remote}`);
  assert.equal((await client.stream()).replicas.find((replica) => replica.leader)?.lag, 0);
  assert.ok((await client.balanceStreams({ dryRun: true })).every(({ stream }) => stream !== remote));
  await useNonDurableEvents(client);
  await useAccounts(client);
  await changeMembers(client, roles);

  for (const stream of [local, remote]) await client.deleteStream(stream);
  for (const actor of followers) await client.endDrain(actor);
}

/** New streams go to the node with the fewest, so one of the first few lands on `node`. */
async function createStreamOn(client: FlotillaClient, { actor }: ClusterNode): Promise<string> {
  const misplaced: string[] = [];
  const name = await until(`a stream is placed on node ${actor}`, async () => {
    const created = await client.createStream(`on-${actor}-${misplaced.length}`, { replicas: 1 });
    if (created.actorIds.includes(actor)) return created.name;
    misplaced.push(created.name);
    return undefined;
  });
  for (const each of misplaced) await client.deleteStream(each);
  return name;
}

async function useNonDurableEvents(client: FlotillaClient): Promise<void> {
  const tail = client.tail({ glob: '/live', fromNow: true, nonDurable: true });
  const [{ value: event }] = await Promise.all([
    tail.next(),
    until('the tail listens', async () => (await client.publish([{ namespace: '/live', data: 'now' }])) === 1),
  ]);
  assert.equal(Buffer.from(event?.data ?? []).toString(), 'now');
  await tail.return();
}

async function useAccounts({ access }: FlotillaClient): Promise<void> {
  const grants = [{ actions: ['read'], streams: ['default'], namespaces: ['/a/*'] }] as const;
  const { secret, permissions } = await access.createKey('k', grants);
  assert.deepEqual(permissions, grants);
  assert.notEqual(await access.rotateKey('k'), secret);
  await access.revokeKey('k');
  assert.deepEqual((await access.createUser('u', 'first password', grants)).permissions, grants);
  await access.setPassword('u', 'second password');
  await access.deleteUser('u');
  assert.deepEqual([await access.keys(), await access.users()], [[], []]);
}

/**
 * Deleting a stream that has gained a replica counts its voters. Removing a member makes the leader ask about the
 * streams that it has no replica of.
 */
async function changeMembers(client: FlotillaClient, { guest }: Roles): Promise<void> {
  await client.createStream('growing', { replicas: 4 });
  guest.start();
  await until('the new node has a replica', async () => {
    const growing = (await client.streams()).find(({ name }) => name === 'growing');
    return growing?.actorIds.includes(guest.actor) && (await guest.readiness())?.status === 200;
  });
  await client.drainMember(guest.actor);
  await client.deleteStream('growing');
  assert.deepEqual(await client.removeMember(guest.actor), [1, 2, 3]);
  await guest.kill();
}
