import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorId, CounterSet, FlotillaError, logIndex } from '../../../src/base/index.ts';
import { type LogRecord, tailAfter } from '../../../src/codecs/index.ts';
import { openFolder } from '../../../src/offline/new-cluster-membership.ts';
import { memberFolder } from '../../../src/offline/repair/rebuild/plan.ts';
import { resealed } from '../../../src/offline/repair/salvage/placeholders.ts';
import { ErasureUseCases } from '../../../src/service/erasure/erasures.ts';
import { erasureCommand } from '../../../src/state-machines/stream/index.ts';
import { TableFile } from '../../../src/storage/level/table-check.ts';
import { LogPurge } from '../../../src/storage/log/log-purge.ts';
import { DEFAULT_GROUP } from '../../../src/stream/index.ts';
import { runNode } from '../../offline/rescue-fixture.ts';
import { scratchDirectory } from '../../storage/fixture.ts';
import { flotilla } from '../../support/processes/command-process.ts';
import { versionIsActive } from './fixture.ts';

const ERASURES = 2000;

/** Appends erasures to a stopped node's log in one write, which also seals their segment. */
async function storeErasures(dataDir: string, lastErasure: number): Promise<void> {
  const storage = await openFolder(await memberFolder({ dataDir, actor: 1 }), 64 * 1024);
  let { tail } = storage.group(DEFAULT_GROUP).recovered;
  const records: LogRecord[] = [];
  const empty = { counters: CounterSet.of([]), events: 0, copies: 0, firstCounter: 1, cancelled: [] };
  while (records.length < ERASURES) {
    const previous = records.at(-1)?.index ?? logIndex(lastErasure);
    const part = { previous, account: '', reason: '', isLast: true, ...empty };
    const { payload } = erasureCommand(actorId(1), part, previous);
    const record = resealed(tail, { kind: 'erasure', eventCount: 0, ...tail }, payload);
    records.push(record);
    tail = tailAfter(record);
  }
  await storage.persist([{ group: DEFAULT_GROUP, records }]);
  await storage.close();
}

test('after a restart, listing unpurged erasures costs neither a poll nor a disk read for each', async (t) => {
  const dataDir = await scratchDirectory(t);
  const first = await runNode(t, dataDir);
  await versionIsActive(first.client());
  const purged = await first.client().erase({ tags: ['customer:7'] });
  await purged.purged();
  await first.stop();
  await storeErasures(dataDir, purged.id);
  t.mock.method(LogPurge.prototype, 'purgeLog', () => Promise.reject(new FlotillaError('NOT_READY', 'still busy')));
  // This start indexes the new records, which opens their segment.
  const second = await runNode(t, dataDir);
  await second.client().erase({ tags: ['customer:8'] }, { dryRun: true });
  await second.stop();

  const node = await runNode(t, dataDir);
  const polls = t.mock.method(ErasureUseCases.prototype, 'report').mock;
  const reads = t.mock.method(TableFile.prototype, 'read').mock;
  const { stdout } = await flotilla(['erasures', 'list', '--json', '-H', node.address]);
  const work = `${polls.callCount()} polls and ${reads.callCount()} reads`;
  t.diagnostic(work);
  assert.ok(polls.callCount() === 1 && reads.callCount() < ERASURES / 4, work);
  const listed: { replicas: { state: string }[] }[] = JSON.parse(stdout);
  assert.deepEqual(
    listed.map(({ replicas }) => replicas[0]?.state),
    [...new Array(ERASURES).fill('hidden'), 'purged'],
  );
});
