/** Writes every kind of record with the current client, and lists those that a stopped node has stored. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { groupId } from '../../../src/base/index.ts';
import * as current from '../../../src/client/index.ts';
import { withStoppedGroup } from '../../../src/offline/inspect/dump.ts';
import { withLockedNode } from '../../../src/offline/locked-node.ts';
import { recordsBetween } from '../../../src/offline/new-cluster-membership.ts';
import { RECORD_KINDS, recordKindOf } from '../../../src/state-machines/index.ts';
import { linkHeaderOf, PASSERS } from '../../../src/state-machines/stream/tag-links.ts';
import { ATTIC, hotel, untagged } from '../../features/migration/bookings.ts';
import { useStream } from './calls/streams.ts';

/** A backup job reads the header of a link record, so each format counts as a kind. */
export const EVERY_KIND = Object.keys(RECORD_KINDS).flatMap((kind) =>
  kind === 'tag-links' ? PASSERS.map((passedBy) => `${kind} ${passedBy}`) : kind,
);

/** `url` is the stream's address in the HTTP API. The stream must be empty. */
export async function writeEveryRecord(client: current.FlotillaClient, url: string): Promise<void> {
  await useStream(client, url, current);
  await writeLinks(client);
  const versioned = current.defineEvents({ '/prices/{id}/set': { version: 2, upcast: [(data) => data] } });
  await client.typed(versioned).produce(versioned.event('/prices/{id}/set', { id: 1 }));
  await writeAccounts(client);
}

/** A migration has written a link that only readers may have passed. These are a quiet one and a listed one. */
async function writeLinks(client: current.FlotillaClient): Promise<void> {
  const { id } = await client.produce({ namespace: '/passed' });
  const group = client.group('attic', { glob: '/passed', ...ATTIC });
  await client.produce({ namespace: '/passed', ...ATTIC });
  for await (const delivery of group.deliveries()) {
    await delivery.acknowledge();
    break;
  }
  await client.addTags([{ id, ...ATTIC }]);

  const app = hotel(client);
  await app.store.migrate();
  await client.produce(untagged('cellar'));
  assert.equal(await app.book('cellar'), false);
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
  await withLockedNode({ dataDir, actor }, async (node) => {
    for (const group of groups)
      await withStoppedGroup(groupId(Number(group)), node, async (log) => {
        for await (const record of recordsBetween(log, log.recovered.begin.index, log.recovered.tail.index)) {
          const kind = String(recordKindOf(record.kind));
          kinds.add(kind === 'tag-links' ? `${kind} ${linkHeaderOf(record.payload).passedBy}` : kind);
        }
      });
  });
  return kinds;
}
