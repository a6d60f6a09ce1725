/** Checks the `bucket` and `incomplete` sections of a fixture's expected data, which describe a continuous backup. */
import assert from 'node:assert/strict';
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import type { FlotillaClient } from '../../src/client/index.ts';
import { listBackupHistories, verifyBackupHistory } from '../../src/offline/index.ts';
import { assertContains, assertNoOtherKeys } from './assertions.ts';
import type { Expected, ExpectedIncomplete } from './expected.ts';
import type { Unpacked } from './fixtures.ts';

function locationOf({ bucketUrl, folder }: Unpacked, key?: string): { url: string; backupKey: string | undefined } {
  return { url: bucketUrl, backupKey: key && join(folder, key) };
}

/** Call this before a restore or a node changes the bucket. */
export async function assertHistories(fixture: Unpacked, { bucket }: Expected): Promise<void> {
  if (bucket === undefined) return;
  const { key, histories, ...others } = bucket;
  assertNoOtherKeys(others);
  assertContains(await listBackupHistories(locationOf(fixture, key)), histories);
}

export async function assertIncomplete(fixture: Unpacked, { lost, ...expected }: ExpectedIncomplete): Promise<void> {
  const verify = async (): Promise<object> => {
    const { damages, streams } = await verifyBackupHistory(locationOf(fixture));
    const ends = streams.map(({ stream, lastCounter, confirmed }) => [stream, { lastCounter, confirmed }]);
    return { isDamaged: damages.length > 0, streams: Object.fromEntries(ends) };
  };
  const before = await verify();
  renameSync(join(fixture.folder, 'lost-delta'), join(fixture.folder, 'bucket', lost));
  assert.deepEqual({ before, after: await verify() }, expected);
}

/** Stops the node. It must have continued the last history or, after a restore, started its successor. */
export async function assertUploaded(fixture: Unpacked, client: FlotillaClient, expected: Expected): Promise<void> {
  const { bucket, beforeStart } = expected;
  if (bucket === undefined) return;
  // Without an event, the stream's last counter would not show that the node has uploaded anything.
  if (!('default' in expected.streams)) await client.produce({ namespace: '/after/upgrade' });
  const { nextCounter } = await client.stream();
  assert.deepEqual((await client.backupStatus()).problems, []);
  await fixture.stop();
  const location = locationOf(fixture, bucket.key);
  const isRestored = beforeStart !== undefined;
  assert.equal((await listBackupHistories(location)).length, bucket.histories.length + Number(isRestored));
  const { id, replaces, damages, streams } = await verifyBackupHistory(location);
  assert.deepEqual(damages, []);
  assert.equal(isRestored ? replaces : id, bucket.histories.at(-1)?.id);
  assert.equal(streams.find(({ stream }) => stream === 'default')?.lastCounter, nextCounter - 1);
}
