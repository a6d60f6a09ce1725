import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../../src/base/index.ts';
import { BallastFile, SpaceGuard } from '../../../src/storage/index.ts';
import { ManualClock } from '../../support/fakes/manual-clock.ts';
import { until } from '../../support/until.ts';
import { scratchDirectory } from '../fixture.ts';

const MiB = 2 ** 20;

interface Disk {
  freeBytes: number;
  bytesWritten: number;
  isIdle: boolean;
}

/** Starts a guard on a fake disk whose free space the test controls. The default threshold is 10 MiB. */
async function guarded(t: TestContext, freeBytes: number, option: number | 'none' = 10 * MiB) {
  const minFreeBytes = option === 'none' ? undefined : option;
  const disk: Disk = { freeBytes, bytesWritten: 0, isIdle: true };
  const clock = new ManualClock();
  const told: string[] = [];
  const tell = (_: Record<string, unknown>, message: string): number => told.push(message);
  const logger = { debug: tell, info: tell, warn: tell, error: tell };
  let measured = 0;
  const measure = async () => {
    measured++;
    return { freeBytes: disk.freeBytes, totalBytes: 1000 * MiB };
  };
  const ballast = await BallastFile.find({ nodePath: await scratchDirectory(t), onUsed: () => undefined, measure });
  const guard = await SpaceGuard.start({ ballast, storage: disk, clock, logger, segmentBytes: MiB, minFreeBytes });
  t.after(() => guard.stop());
  const look = async (): Promise<void> => {
    const before = measured;
    clock.stall(LIMITS.spaceCheckMs);
    clock.runTimers();
    await until('the disk is measured', () => measured > before && clock.timers > 0);
  };
  return { guard, disk, look, told, ballast };
}

test('pressure is low below the threshold and full below half of it, with 25% hysteresis', async (t) => {
  const { guard, disk, look, told } = await guarded(t, 100 * MiB);
  const pressures: string[] = [];
  const changes: string[] = [];
  guard.onPressure((level) => changes.push(level));
  for (const freeMiB of [11, 9, 11, 6, 4, 6, 7, 12, 13]) {
    disk.freeBytes = freeMiB * MiB;
    await look();
    pressures.push(guard.pressure);
  }
  assert.deepEqual(pressures, ['ok', 'low', 'low', 'low', 'full', 'full', 'low', 'low', 'ok']);
  assert.deepEqual(changes, ['low', 'full', 'low', 'ok']);
  assert.equal(told.length, 4, 'only changes are reported');
});

test('accepted bytes count as used immediately, and are not counted twice once written', async (t) => {
  const { guard, disk, look } = await guarded(t, 20 * MiB);
  const before = guard.freeBytes;
  disk.isIdle = false;
  guard.take(MiB);
  assert.equal(guard.freeBytes, before - MiB);
  disk.bytesWritten = MiB;
  disk.freeBytes = before - MiB;
  await look();
  assert.equal(guard.freeBytes, before - MiB, 'a completed write is not counted twice');
  guard.take(MiB);
  disk.isIdle = true;
  disk.freeBytes = before - MiB;
  await look();
  assert.equal(guard.freeBytes, before - MiB, 'a write that was truncated first reserves no space');
});

test('counts the space that journaled records will need in their segments as used', async (t) => {
  const { guard, disk, look, ballast } = await guarded(t, 100 * MiB);
  await ballast.coverJournal(12 * MiB);
  disk.freeBytes = 22 * MiB;
  await look();
  assert.equal(guard.pressure, 'low');
  ballast.journalClosed();
  assert.equal(guard.pressure, 'ok');
});

test('notifies listeners as soon as accepted bytes change the pressure', async (t) => {
  const { guard } = await guarded(t, 12 * MiB);
  const changes: string[] = [];
  guard.onPressure((level) => changes.push(level));
  for (let taken = 0; taken < 8; taken++) guard.take(MiB);
  assert.deepEqual(changes, ['low', 'full']);
});

test('the default threshold covers two segments, even if one is oversized', async (t) => {
  const { guard, look, ballast } = await guarded(t, 100 * MiB, 'none');
  assert.equal(guard.thresholdBytes, 3 * MiB);
  await ballast.cover(5 * MiB);
  await look();
  assert.equal(guard.thresholdBytes, 13 * MiB);
});

test('space borrowed from the ballast is not available for events, and is reclaimed later', async (t) => {
  const { disk, look, guard, ballast } = await guarded(t, 12 * MiB);
  assert.equal(guard.pressure, 'ok');
  assert.ok(guard.ballastBytes > 0);
  disk.freeBytes = LIMITS.runningSpareBytes;
  await ballast.cover(8 * MiB);
  disk.freeBytes = 12 * MiB;
  assert.equal(guard.pressure, 'full', 'the ballast for the next start is incomplete');
  disk.freeBytes = 40 * MiB;
  await look();
  await until('the ballast is complete', () => ballast.missingBytes === 0);
  assert.equal(guard.pressure, 'ok');
});

test('polls less often only while gigabytes are free', async (t) => {
  const { guard, disk, look } = await guarded(t, 100_000 * MiB);
  assert.equal(guard['pauseMs'], 5000);
  disk.freeBytes = 1000 * MiB;
  await guard['check']();
  disk.freeBytes = 8 * MiB;
  await look();
  assert.equal(guard.pressure, 'low');
});
