/** Writes every kind of record with the current client, and lists those that a stopped node has stored. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { groupId } from '../../../src/base/index.ts';
import * as current from '../../../src/client/index.ts';
import { withStoppedGroup } from '../../../src/offline/inspect/dump.ts';
import { withLockedNode } from '../../../src/offline/locked-node.ts';
import { recordsBetween } from '../../../src/offline/new-cluster-membership.ts';
import { RECORD_KINDS } from '../../../src/state-machines/index.ts';
import { logTimeCommand } from '../../../src/state-machines/stream/index.ts';
import { linkHeaderOf, PASSERS } from '../../../src/state-machines/stream/tag-links.ts';
import { Stream } from '../../../src/stream/index.ts';
import type { Cluster } from '../../support/processes/cluster.ts';
import { useVersions } from './calls/events.ts';
import { useStream } from './calls/streams.ts';

/** A backup job reads the header of a link record, so each format counts as a kind. */
export const EVERY_KIND = Object.keys(RECORD_KINDS).flatMap((kind) =>
  kind === 'tag-links' ? PASSERS.map((passedBy) => `${kind} ${passedBy}`) : kind,
);

/** The cluster must be embedded and new, and have two nodes. Only the first remains. */
export async function writeEveryRecord(cluster: Cluster, client: current.FlotillaClient, context: TestContext) {
  await removeSecondNode(cluster, client);
  await useStream(client, `http://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default`, current);
  await writeListedLink(client);
  await useVersions(client, current.defineEvents);
  await writeLogTime(client, context);
  await writeAccounts(client);
}

async function removeSecondNode(cluster: Cluster, client: current.FlotillaClient): Promise<void> {
  const second = cluster.node(2);
  await client.drainMember(second.actor);
  for (const name of ['one', 'two']) await client.createStream(name, { replicas: 1 });
  await client.endDrain(second.actor);
  await client.balanceStreams();
  await client.removeMember(second.actor);
  await second.kill('SIGTERM');
}

/** A leader writes this record only after a clock was wrong, so no call of the client leads to it. */
async function writeLogTime(client: current.FlotillaClient, context: TestContext): Promise<void> {
  const changes = context.mock.method(Stream.prototype, 'changeSettings');
  await client.setStream({ keepUnfinished: false });
  const { group } = changes.mock.calls[0].this;
  changes.mock.restore();
  await group.execute(logTimeCommand(group.self, Date.now()));
}

/** Adds a tag to an event that a consumer group has passed without it. */
async function writeListedLink(client: current.FlotillaClient): Promise<void> {
  const tags = ['room:attic'];
  const { id } = await client.produce({ namespace: '/passed' });
  const group = client.group('attic', { glob: '/passed', tags });
  await client.produce({ namespace: '/passed', tags });
  for await (const delivery of group.deliveries()) {
    await delivery.acknowledge();
    break;
  }
  await client.addTags([{ id, tags }]);
}

async function writeAccounts({ access }: current.FlotillaClient): Promise<void> {
  const grants = [{ actions: ['read'] }] as const;
  for (const name of ['kept', 'removed']) {
    await access.createKey(name, grants);
    await access.setKey(name, { permissions: [{ actions: ['append'] }] });
    await access.rotateKey(name);
    await access.createUser(name, 'first password', grants);
    await access.setPassword(name, 'second password');
  }
  await access.revokeKey('removed');
  await access.deleteUser('removed');
}

/** Returns the entries of `EVERY_KIND` that the logs of a stopped node contain. */
export async function storedKinds(dataDir: string, actor: number): Promise<Set<string>> {
  const kinds = new Set<string>();
  const groups = readdirSync(join(dataDir, `node-${actor}`, 'groups')).filter((entry) => /^\d+$/.test(entry));
  const collect = async (log): Promise<void> => {
    for await (const { kind, payload } of recordsBetween(log, log.recovered.begin.index, log.recovered.tail.index))
      kinds.add(kind === 'tag-links' ? `${kind} ${linkHeaderOf(payload).passedBy}` : kind);
  };
  for (const group of groups)
    await withLockedNode({ dataDir, actor }, (node) => withStoppedGroup(groupId(Number(group)), node, collect));
  return kinds;
}
