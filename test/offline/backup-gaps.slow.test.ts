import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { readBackupList } from '../../src/backup/directory/backup-list.ts';
import { FlotillaError } from '../../src/base/index.ts';
import {
  type BackupOptions,
  backUp,
  backUpAll,
  backupsIn,
  describeClusterBackup,
  eraseInBackup,
  verifyBackup,
} from '../../src/offline/index.ts';
import { textsOf } from '../backup/fixture.ts';
import { ModelCluster, type ModelStream } from '../backup/model-cluster.ts';
import { copyOf, scratchDirectory } from '../storage/fixture.ts';
import { filesHolding } from '../support/stored-markers.ts';
import { recordsOf } from './backup-fixture.ts';

async function prepare(t: TestContext) {
  const directory = await scratchDirectory(t);
  const cluster = new ModelCluster('cluster', { nowMs: 1000 });
  const clientOf = (stream: ModelStream, onStart?: () => void): BackupOptions['client'] => ({
    async *readLog(options) {
      const subject = { clusterId: cluster.clusterId, incarnation: stream.incarnation };
      for await (const part of stream.read(options?.after?.tail)) {
        if (part.kind === 'records') yield { kind: 'records', records: [...part.records] };
        else {
          yield { kind: 'start', start: { ...subject, ...part.start } };
          onStart?.();
        }
      }
    },
  });
  const one = (onStart?: () => void) =>
    backUp({ client: clientOf(cluster.main, onStart), stream: 'default', directory });
  const all = async (): Promise<FlotillaError[]> => {
    const catalogue = cluster.source().catalogues[0]?.copy ?? assert.fail();
    const results = backUpAll({
      directory,
      catalogue,
      streams: catalogue.streams,
      withClientOf: (name, run) => run(clientOf(cluster.streams.get(name) ?? assert.fail())),
    });
    return (await Array.fromAsync(results)).flatMap((result) => ('error' in result ? [result.error] : []));
  };
  return { directory, cluster, stream: cluster.main, one, all };
}

async function textsIn(path: string): Promise<string[]> {
  return (await recordsOf(path)).flatMap(textsOf);
}

test('a mirror that still has the previous manifest is restorable after a merge or a purge', async (t) => {
  const { directory, stream, one } = await prepare(t);
  stream.append('ann secret');
  await one();
  for (let run = 1; run <= 8; run++) {
    const manifest = await readFile(join(directory, 'manifest'));
    if (run === 8) stream.erase(1);
    else stream.append('other');
    await one();
    const mirror = await copyOf(t, directory);
    await writeFile(join(mirror, 'manifest'), manifest);
    assert.equal((await recordsOf(mirror)).length, run);
  }
  assert.deepEqual([...(await filesHolding(directory, ['ann secret'])).values()], [[]]);
});

test('expired events that an erasure purged before they were copied are reported as a gap', async (t) => {
  const { directory, stream, one } = await prepare(t);
  stream.append(...new Array(10).fill('deposit'));
  await one();
  stream.append(...new Array(90).fill('deposit'), 'customer');
  stream.retainFrom(91, false);
  stream.erase(101);
  const gaps = [{ firstCounter: 11, lastCounter: 90 }];
  assert.deepEqual((await one()).addedGaps, gaps);
  assert.deepEqual([(await one()).addedGaps, (await verifyBackup(directory)).backup.gaps], [undefined, gaps]);
});

test('an erasure during a backup is not a gap', async (t) => {
  const { directory, stream, one } = await prepare(t);
  stream.append('ann', 'bob');
  const { backup } = await one(() => stream.tail.index === 2 && stream.erase(1));
  assert.deepEqual([backup.gaps, await textsIn(directory)], [undefined, ['bob']]);
});

test('a cluster backup reports a gap once, continues after it, and still erases before it', async (t) => {
  const { directory, stream, all } = await prepare(t);
  const newest = async () => (await backupsIn(directory))?.[0]?.path ?? assert.fail();
  stream.append('ann', 'bob');
  await all();
  const first = await newest();
  stream.append('lost', 'lost', 'eve');
  stream.retainFrom(5);
  assert.match((await all()).join(), /deleted events 3 to 4 .* continues in/);
  stream.append('joe');
  assert.deepEqual(await all(), []);
  assert.deepEqual(await textsIn(await newest()), ['eve', 'joe']);
  assert.deepEqual((await verifyBackup(await newest())).backup.gaps, [{ firstCounter: 3, lastCounter: 4 }]);
  assert.equal((await eraseInBackup({ directory, filter: { globs: ['/ann'] } })).events, 1);
  assert.deepEqual([await textsIn(first), (await readBackupList(directory))?.deleted], [['bob'], []]);
});

test('a cluster backup lists its stale and deleted streams', async (t) => {
  const { directory, cluster, all } = await prepare(t);
  const jobs = cluster.create('jobs');
  await all();
  const folder = basename((await backupsIn(directory))?.[1]?.path ?? '');
  jobs.failure = new FlotillaError('NO_LEADER', 'no leader');
  await all();
  assert.deepEqual((await describeClusterBackup(directory))?.staleStreams, ['jobs']);
  cluster.create('jobs');
  await all();
  await all();
  assert.equal((await describeClusterBackup(directory))?.staleStreams, undefined);
  assert.deepEqual(
    (await readBackupList(directory))?.deleted?.map((each) => each.folder),
    [folder],
  );
});
