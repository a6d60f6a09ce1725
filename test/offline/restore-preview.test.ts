import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { sealRecord, tailAfter } from '../../src/codecs/index.ts';
import { previewRestore, type RestoreSelection, restoreFrom } from '../../src/offline/index.ts';
import { LogCut } from '../../src/offline/restore/restore-point.ts';
import { encodeContent } from '../../src/state-machines/content.ts';
import type { RecordKind } from '../../src/state-machines/index.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { backUpRecords, StreamLog } from './backup-fixture.ts';

/** Without `appendedMs`, the record is as release 0.3.0 wrote it. */
function change(log: StreamLog, kind: RecordKind, content: object, appendedMs = 0): void {
  const payload = content instanceof Uint8Array ? content : encodeContent(content);
  const unsealed = { kind, term: log.tail.term, eventCount: 0, payloadBytes: payload.byteLength, appendedMs };
  const record = sealRecord(log.tail, unsealed, (target) => target.set(payload));
  log.records.push(record);
  log.tail = tailAfter(record);
}

async function backedUp(t: TestContext, log: StreamLog) {
  const backupDirectory = await scratchDirectory(t);
  const { files } = await backUpRecords(backupDirectory, log, log.records);
  const preview = async (selection: Partial<RestoreSelection> = {}) => {
    const { streams, warnings } = await previewRestore({ backupDirectory, ...selection });
    return { ...(streams[0] ?? assert.fail('expected a stream')), warnings: warnings.join() };
  };
  return { backupDirectory, files, preview };
}

const at = (utcMs: number) => ({ point: { kind: 'time', utcMs } }) as const;

test('a change without a time is restored only if something later proves that it precedes the point', async (t) => {
  const log = new StreamLog();
  log.addMany(10, { count: 10 });
  change(log, 'settings', { maxEvents: 10 });
  change(log, 'log-begin', { firstCounter: 91, index: 9 });
  log.add({ timestampMs: 3000 });
  change(log, 'settings', { maxEvents: 7 }, 4000);
  change(log, 'settings', { maxEvents: 5 });
  const { preview } = await backedUp(t, log);
  for (const [utcMs, ...expected] of [
    [2000, 100, undefined, true],
    [3999, 11, 10, false],
    [4000, 11, 7, true],
    [Date.now(), 11, 5, false],
  ] as const) {
    const { readableEvents, limits, warnings } = await preview(at(utcMs));
    assert.deepEqual([readableEvents, limits.maxEvents, /does not record their time/.test(warnings)], expected);
  }
});

test('records that are too large to hold back are read again', async () => {
  const log = new StreamLog();
  log.add({});
  change(log, 'settings', {});
  change(log, 'aggregate-snapshot', new Uint8Array(LIMITS.backupFileBytes));
  change(log, 'settings', {});
  for (const timestampMs of [2000, 3000]) log.add({ timestampMs });
  async function* records() {
    yield log.records;
  }
  const indexes: number[] = [];
  for await (const chunk of new LogCut(
    { begin: log.checkpoint.before, takenMs: 9000, records },
    at(2500).point,
  ).records())
    indexes.push(...chunk.map(({ index }) => index));
  assert.deepEqual(indexes, [1, 2, 3, 4, 5]);
});

test('a preview counts the events that each kind of limit will remove', async (t) => {
  const recordBytes = new StreamLog().add({ count: 10 }).bytes.byteLength;
  for (const [limits, expected] of [
    [{ maxEvents: 25 }, 75],
    [{ maxBytes: 2 * recordBytes }, 80],
    [{ maxAgeMs: 86_400_000 }, 60],
    [{ maxEvents: 100 }, 0],
  ] as const) {
    // The limits are in the backup's checkpoint.
    const earlier = new StreamLog();
    earlier.add({});
    change(earlier, 'settings', limits);
    const log = new StreamLog(earlier.records);
    log.addMany(6, { count: 10 });
    log.addMany(4, { count: 10, timestampMs: Date.now() });
    const { preview } = await backedUp(t, log);
    const [limited, lifted] = [await preview(), await preview({ retention: false })];
    assert.deepEqual([limited.readableEvents, limited.expiringEvents], [100, expected]);
    assert.deepEqual([lifted.limits, lifted.expiringEvents], [{}, 0]);
  }
});

test('a missing file ends a restore only with intactOnly, and does not affect an earlier point', async (t) => {
  const log = new StreamLog();
  log.addMany(3, { bytes: 3000 });
  const { backupDirectory, files, preview } = await backedUp(t, log);
  const name = files[1]?.name ?? '';
  await rm(join(backupDirectory, name));
  await assert.rejects(preview(), {
    code: 'DATA_LOSS',
    message: new RegExp(`${name}.*--intact-only.*through event 1 `),
  });
  for (const selection of [{ intactOnly: true }, { point: { kind: 'event', counter: 1 } }] as const) {
    const { lastCounter, warnings } = await preview(selection);
    assert.deepEqual([lastCounter, warnings.includes(name)], [1, true]);
  }
});

test('options that would be ignored are rejected', async () => {
  for (const options of [{ retention: 'false' }, { skipErasure: '7' }, { history: '' }, at(Number.NaN)])
    await assert.rejects(previewRestore({ backupDirectory: 'unread', ...(options as object) }), {
      code: 'INVALID_ARGUMENT',
      message: new RegExp(`^${Object.keys(options)}`),
    });
});

test("the command's options and a point of another form are rejected, and other unknown keys warn", async (t) => {
  const log = new StreamLog();
  log.add({});
  const { preview } = await backedUp(t, log);
  const points = [new Date(), '2027-01-05T14:00Z', 1000, null, { time: 1000 }].map((point) => ({ point }));
  for (const options of [
    ...points,
    { through: '2h' },
    { noRetention: true },
    { dryRun: true },
    { replace: 'true' },
    { erasure: [] },
  ])
    await assert.rejects(
      restoreFrom({ backupDirectory: 'unread', dataDir: 'unused', actor: 1, ...(options as object) }),
      {
        code: 'INVALID_ARGUMENT',
        message: new RegExp(`^${Object.keys(options)}`),
      },
    );
  await preview({ dataDir: 'unused', actor: 1, dryRun: true, through: undefined } as object);
});

test('a restore warns of a time that is later than the backup', async (t) => {
  const log = new StreamLog();
  log.add({});
  const { preview } = await backedUp(t, log);
  const { takenAt } = (await preview()).backup;
  assert.equal((await preview(at(Date.parse(takenAt)))).warnings, '');
  assert.match((await preview(at(Date.parse(takenAt) + 1))).warnings, new RegExp(`later than the backup.*${takenAt}`));
});
