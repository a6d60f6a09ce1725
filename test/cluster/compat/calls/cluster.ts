import assert from 'node:assert/strict';
import type * as current from '../../../../src/client/index.ts';
import type { FlotillaClient } from '../../../../src/client/index.ts';
import { parseEventId } from '../../../../src/event/index.ts';
import type { ClusterNode } from '../../../support/processes/cluster-node.ts';
import { until } from '../../../support/until.ts';
import { useVersions } from './events.ts';
import { get } from './http.ts';
import { useStream } from './streams.ts';

export interface Roles {
  /** Receives the client's calls. */
  readonly caller: ClusterNode;
  /** Becomes the leader of every Raft group. */
  readonly leader: ClusterNode;
  readonly bystander: ClusterNode;
  /** Returns a client that only talks to `caller`. */
  readonly connect: (stream: string) => FlotillaClient;
  /** The module of that client. */
  readonly release: typeof current;
}

/** Triggers every relayed call between two of three nodes. Most go from `caller` to `leader`, a few the other way. */
export async function relayEveryCall(roles: Roles): Promise<void> {
  const { caller, leader, bystander, connect } = roles;
  await using client = connect('default');
  await client.createStream('replicated');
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
  const api = `http://127.0.0.1:${caller.port + 1000}/v1`;
  await useStream(relayed, `${api}/streams/remote`, roles.release);
  await useBackupStatus(relayed, 'remote');
  await useRetentionHold(client, leader);
  // Only a replica that does not lead its stream asks the leader to record a version.
  await using follower = connect('replicated');
  await until('the leader leads the stream', async () =>
    (await follower.stream()).replicas.some((each) => each.leader && each.actorId === leader.actor),
  );
  await useVersions(follower, roles.release.defineEvents);
  await until('every member reports its activity', async () => {
    const { nodes } = await get<{ nodes: unknown[] }>(`${api}/cluster/activity`);
    return nodes.length === (await client.status()).length;
  });
  await until('the leader reports the lag', async () =>
    (await client.stream()).replicas.every(({ lag }) => lag !== null),
  );
  assert.deepEqual(await client.balanceStreams({ dryRun: true }), []);
  await useNonDurableEvents(client);
  await useAccounts(client);

  for (const name of ['one', 'two', 'remote', 'replicated']) await client.deleteStream(name);
  for (const { actor } of [bystander, caller]) await client.endDrain(actor);
}

/** The cluster must have a continuous backup. */
async function useBackupStatus(client: FlotillaClient, stream: string): Promise<void> {
  const { counter } = parseEventId((await client.produce({ namespace: '/uploaded' })).id, 'id');
  const { lastIndex, lastCounter } = await until('the event is uploaded', async () =>
    (await client.backupStatus()).streams.find((each) => each.stream === stream && each.lastCounter === counter),
  );
  await client.recordBackup({ incarnation: (await client.stream()).incarnation, lastIndex, lastCounter });
}

/** Only a replica that does not lead its stream asks the leader for the hold. */
async function useRetentionHold(client: FlotillaClient, leader: ClusterNode): Promise<void> {
  await client.setStream({ keepUnfinished: true, maxBytes: 2 ** 40 });
  await until('the caller has applied the setting', async () => {
    const { settings, replicas } = await client.stream();
    return settings.keepUnfinished && replicas.some((each) => each.leader && each.actorId === leader.actor);
  });
  await client.setStream({ keepUnfinished: false, maxBytes: null });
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
  const changed = [{ ...grants[0], actions: ['append'] }] as const;
  assert.deepEqual((await access.setKey('k', { permissions: changed })).permissions, changed);
  await access.revokeKey('k');
  const worker = await access.createKey('worker', [{ actions: ['consume'], groups: ['held'] }]);
  assert.deepEqual(worker.permissions[0]?.groups, ['held']);
  await access.revokeKey('worker');
  assert.deepEqual((await access.createUser('u', 'first password', grants)).permissions, grants);
  await access.setPassword('u', 'second password');
  await access.deleteUser('u');
  assert.deepEqual([await access.keys(), await access.users()], [[], []]);
}
