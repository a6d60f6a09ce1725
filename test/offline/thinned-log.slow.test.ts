import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { backUp, repairNode, restoreFrom, verifyNode } from '../../src/offline/index.ts';
import { Indexer } from '../../src/stream/event-index/upkeep/indexer.ts';
import { backupFixture, untilBackedUp } from '../features/backup/fixture.ts';
import { FIRST_ACTOR as actor } from '../support/ids.ts';
import { until } from '../support/until.ts';
import { linesOf, textOf } from './rescue-fixture.ts';

test('a thinned log with retention is verified, restored and repaired, with its settings and index', async (t) => {
  const before = { ...LIMITS };
  t.after(() => Object.assign(LIMITS, before));
  Object.assign(LIMITS, { checkpointSpacing: 2 ** 30, indexSmallBytes: 64 });
  const { open, path, url } = backupFixture(t);
  const [dataDir, flags] = [path('data'), { 'segment-bytes': '1MiB' }];
  const log = join(dataDir, `node-${actor}/groups/1`);
  const segments = (): string[] =>
    readdirSync(log, { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('header'))
      .map((name) => join(log, name, '..'))
      .sort();
  const store = await open(flags);
  await store.client.setStream({ maxEvents: 100 });
  for (let n = 0; n < 125; n++) await store.client.produce({ namespace: `/a/${n}`, data: textOf(n).repeat(600) });
  await until('the log is truncated', async () => (await store.client.stream()).beginIndex > 0);
  await untilBackedUp(store.client);
  await backUp({ client: store.client, stream: 'default', directory: path('backup') });
  const lines = await linesOf(store.client, '/a/50');
  await store.close();
  assert.ok(segments().some((segment) => !existsSync(join(segment, 'checkpoint'))));
  for (const { damages } of (await verifyNode({ dataDir, actor })).groups) assert.deepEqual(damages, []);

  await restoreFrom({ backupDirectory: path('backup'), dataDir: path('from-directory'), actor });
  await restoreFrom({ backupDirectory: url, dataDir: path('from-bucket'), actor });
  rmSync(segments()[0], { recursive: true });
  assert.equal((await repairNode({ dataDir, actor })).streams[0]?.loss.isStateLost, false);
  const adding = t.mock.method(Indexer.prototype, 'adding');
  for (const name of ['from-directory', 'from-bucket', 'data']) {
    const reopened = await open(flags, { dataDir: path(name), backupUrl: undefined, flags });
    assert.deepEqual([lines.length, await linesOf(reopened.client, '/a/50')], [1, lines], name);
    assert.equal((await reopened.client.stream()).settings.maxEvents, 100, name);
    const indexedByNode = adding.mock.calls.flatMap((call) => call.arguments[1]);
    assert.equal(indexedByNode.filter(({ kind }) => kind === 'events').length, 0, name);
    await reopened.close();
  }
});
