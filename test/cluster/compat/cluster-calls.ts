import assert from 'node:assert/strict';
import { VERSION_4, VERSION_5, VERSION_6, VERSION_7 } from '../../../src/base/index.js';
import type { defineEvents, FlotillaClient } from '../../../src/client/index.js';
import type { ClusterNode } from '../../support/processes/cluster-node.js';
import { until } from '../../support/until.js';
import { useStream } from './stream-calls.js';
import { useVersion4 } from './version-4-calls.js';
import { useVersion5 } from './version-5-calls.js';
import { useBackupStatus, useVersion6 } from './version-6-calls.js';
import { useKeepOwner, useVersion7 } from './version-7-calls.js';

export interface Roles {
  /** Receives the client's calls. */
  readonly caller: ClusterNode;
  /** Becomes the leader of every Raft group. */
  readonly leader: ClusterNode;
  readonly bystander: ClusterNode;
  /** The active cluster version. */
  readonly version: number;
  /** The relayed calls that the earlier release defines. A release can add some without a new cluster version. */
  readonly calls: readonly string[];
  /** Returns a client that only talks to `caller`. */
  readonly connect: (stream: string) => FlotillaClient;
  /** From the same release as that client. */
  readonly defineEvents: typeof defineEvents;
}

/** Triggers every relayed call between two of three nodes. Most go from `caller` to `leader`, a few the other way. */
export async function relayEveryCall(roles: Roles): Promise<void> {
  const { caller, leader, bystander, version, calls, connect } = roles;
  await using client = connect('default');
  // A drained node gets no new streams, so both start on the caller. Balancing then moves one of them.
  for (const { actor } of [bystander, leader]) await client.drainMember(actor);
  for (const name of ['one', 'two']) await client.createStream(name, { replicas: 1 });
  const moving = caller.storedGroups().slice(-2);
  await client.endDrain(leader.actor);
  await client.balanceStreams();
  await until('a replica has left the caller', () => moving.some((group) => !caller.storedGroups().includes(group)));
  await client.drainMember(caller.actor);
  assert.deepEqual((await client.createStream('remote', { replicas: 1 })).actorIds, [leader.actor]);

  await using relayed = connect('remote');
  await useStream(relayed, `http://127.0.0.1:${caller.port + 1000}/v1/streams/remote`);
  if (version >= VERSION_4) await useVersion4(relayed, `http://127.0.0.1:${caller.port + 1000}/v1`);
  if (version >= VERSION_5) await useVersion5(relayed);
  if (version >= VERSION_6) {
    await useVersion6(relayed, roles.defineEvents);
    await useBackupStatus(relayed, 'remote');
  }
  if (version >= VERSION_7) await useVersion7(relayed, roles.defineEvents);
  if (calls.includes('recurring.change')) await useKeepOwner(relayed);
  await until('the leader reports the lag', async () =>
    (await client.stream()).replicas.every(({ lag }) => lag !== null),
  );
  assert.deepEqual(await client.balanceStreams({ dryRun: true }), []);
  await useNonDurableEvents(client);
  await useAccounts(client);

  for (const name of ['one', 'two', 'remote']) await client.deleteStream(name);
  for (const { actor } of [bystander, caller]) await client.endDrain(actor);
}

async function useNonDurableEvents(client: FlotillaClient): Promise<void> {
  const tail = client.tail({ glob: '/live', fromNow: true, nonDurable: true });
  let hasReceived = false;
  const [{ value: event }] = await Promise.all([
    tail.next().finally(() => {
      hasReceived = true;
    }),
    // Publish until the tail receives an event. The count that `publish` returns can include an earlier tail, so it
    // does not prove that this tail is listening.
    until('the tail receives an event', async () => {
      await client.publish([{ namespace: '/live', data: 'now' }]);
      return hasReceived;
    }),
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
