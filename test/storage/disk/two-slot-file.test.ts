import assert from 'node:assert/strict';
import { readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { actorId, logIndex, seededRandom, term } from '../../../src/base/index.ts';
import { SimulatedDisk } from '../../../src/sim/runtime/disk.ts';
import { EventQueue } from '../../../src/sim/runtime/time.ts';
import { readSlots, TwoSlotFile } from '../../../src/storage/disk/two-slot-file.ts';
import { nodeDisk } from '../../../src/storage/level/node-disk.ts';
import { HardStateFile, type StoredHardState } from '../../../src/storage/log/hard-state-file.ts';
import type { Marker } from '../../../src/storage/log/index.ts';
import { afterwards, scratchDirectory } from '../fixture.ts';

const SLOTS = [0, 4096];

async function flip(path: string, offset: number): Promise<void> {
  const content = await readFile(path);
  content[offset] = (content[offset] ?? 0) ^ 0x10;
  await writeFile(path, content);
}

const textAt = (content: Buffer, offset: number): string => content.toString('latin1', offset, offset + 100);

async function contentOf(path: string): Promise<string> {
  const file = await TwoSlotFile.open<string>(nodeDisk, path);
  await file.close();
  return file.current;
}

/** Reads the newest slot without modifying the file. */
const newestOf = async (path: string): Promise<unknown> => (await readSlots(nodeDisk, path))?.newest;

test('the newest valid slot wins over an older one', async (t) => {
  const path = join(await scratchDirectory(t), 'slots');
  await TwoSlotFile.create(nodeDisk, path, 'zero');
  const file = await TwoSlotFile.open(nodeDisk, path);
  for (const text of ['one', 'two', 'three']) {
    await file.writeOlder(text);
    assert.equal(await newestOf(path), text);
  }
  await file.close();
});

test('a torn write falls back to the previous value', async (t) => {
  const path = join(await scratchDirectory(t), 'slots');
  await TwoSlotFile.create(nodeDisk, path, 'zero');
  const file = await TwoSlotFile.open(nodeDisk, path);
  await file.writeOlder('one');
  await file.writeOlder('two');
  await file.close();
  const content = await readFile(path);
  const newest = SLOTS.find((offset) => textAt(content, offset).includes('two'));
  assert.ok(newest !== undefined);
  await flip(path, newest + 17);
  const torn = await readFile(path);
  assert.equal(await contentOf(path), 'one');
  // Opening overwrites the corrupt slot and leaves the only valid one untouched.
  const [after, other] = [await readFile(path), 4096 - newest];
  assert.match(textAt(after, newest), /one/);
  assert.equal(textAt(after, other), textAt(torn, other));
});

test('a value read at startup survives a power cut, even after a failed fsync', async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const disk = new SimulatedDisk(new EventQueue(), seededRandom(seed));
    const start = (): void => disk.attach((_, run) => queueMicrotask(run));
    start();
    await TwoSlotFile.create(disk, '/slots', 'zero');
    await disk.syncDirectory('/');
    const file = await TwoSlotFile.open<string>(disk, '/slots');
    file.writeUnsynced('one');
    if (seed % 2 === 0) {
      disk.faults.syncFails = true;
      await assert.rejects(file.sync(), /EIO/);
    }
    disk.crash(false);
    start();
    const found = await TwoSlotFile.open<string>(disk, '/slots');
    assert.equal(found.current, 'one');
    disk.crash(true);
    start();
    assert.equal((await TwoSlotFile.open<string>(disk, '/slots')).current, 'one', `seed ${seed}`);
  }
});

test('detects a flipped bit in any byte of a slot', async (t) => {
  const path = join(await scratchDirectory(t), 'slots');
  await TwoSlotFile.create(nodeDisk, path, 'content');
  const sound = await readFile(path);
  // Every byte except the newline after the checksum.
  for (let offset = 0; offset < sound.indexOf(0) - 1; offset++) {
    await writeFile(path, sound);
    await flip(path, offset);
    const file = await TwoSlotFile.open(nodeDisk, path);
    await file.close();
    assert.equal(file.agreed, false, `byte ${offset}`);
    assert.equal(file.current, 'content');
    await writeFile(path, sound);
    for (const slot of SLOTS) await flip(path, slot + offset);
    await assert.rejects(TwoSlotFile.open(nodeDisk, path), { code: 'DATA_LOSS' });
  }
});

test('a missing, empty or truncated file fails with DATA_LOSS', async (t) => {
  const path = join(await scratchDirectory(t), 'slots');
  await TwoSlotFile.create(nodeDisk, path, 'content');
  await truncate(path, 4096);
  assert.equal(await contentOf(path), 'content', 'one slot is left');
  await truncate(path, 20);
  await assert.rejects(TwoSlotFile.open(nodeDisk, path), { code: 'DATA_LOSS' });
  await truncate(path, 0);
  await assert.rejects(TwoSlotFile.open(nodeDisk, path), { code: 'DATA_LOSS' });
  await rm(path);
  await assert.rejects(TwoSlotFile.open(nodeDisk, path), { code: 'DATA_LOSS', message: /missing/ });
});

test('a single corrupt slot never rolls back the hard state', async (t) => {
  const path = join(await scratchDirectory(t), 'hard-state');
  await HardStateFile.create(nodeDisk, path, { term: term(0), vote: undefined });
  for (let round = 1; round <= 4; round++) {
    const file = await HardStateFile.open(nodeDisk, path);
    await file.write({ term: term(round), vote: undefined });
    await file.write({ term: term(round), vote: actorId(round) });
    await file.close();
    const sound = await readFile(path);
    for (const slot of SLOTS) {
      await writeFile(path, sound);
      await flip(path, slot + 16);
      const damaged = await HardStateFile.open(nodeDisk, path);
      assert.deepEqual(damaged.current, { term: round, vote: round });
      await damaged.close();
      // Opening has restored both copies.
      await flip(path, slot === 0 ? 4096 + 16 : 16);
      const again = await HardStateFile.open(nodeDisk, path);
      assert.deepEqual(again.current, { term: round, vote: round });
      await again.close();
    }
  }
});

test('a crash between the two slot writes of the hard state leaves the newer state', async (t) => {
  const path = join(await scratchDirectory(t), 'hard-state');
  await HardStateFile.create(nodeDisk, path, { term: term(4), vote: undefined });
  const slots = await TwoSlotFile.open<StoredHardState>(nodeDisk, path);
  await slots.writeOlder({ ...slots.current, term: term(5) });
  await slots.close();
  const file = await HardStateFile.open(nodeDisk, path);
  assert.equal(file.current.term, 5, 'the newer valid slot wins');
  await file.close();
});

test('a second vote in a term violates an invariant', async (t) => {
  const path = join(await scratchDirectory(t), 'hard-state');
  await HardStateFile.create(nodeDisk, path, { term: term(4), vote: actorId(1) });
  const file = await HardStateFile.open(nodeDisk, path);
  afterwards(t, () => file.close());
  await assert.rejects(file.write({ term: term(4), vote: actorId(2) }), /second vote/);
  await assert.rejects(file.write({ term: term(4), vote: undefined }), /second vote/);
  await assert.rejects(file.write({ term: term(3), vote: undefined }), /went back/);
  assert.deepEqual(file.current, { term: 4, vote: 1 });
});

test('a marker that moves to a lower log index is written to both slots of the file', async (t) => {
  const path = join(await scratchDirectory(t), 'marker');
  const at = (index: number): Marker => ({
    index: logIndex(index),
    term: term(1),
    checksum: 7 * index,
    commitIndex: logIndex(1),
    beginIndex: logIndex(0),
    lastSequence: 2 ** 40,
  });
  await TwoSlotFile.create(nodeDisk, path, at(1));
  const file = await TwoSlotFile.open<Marker>(nodeDisk, path);
  await file.writeOlder(at(8));
  await file.writeOlder(at(9));
  await file.writeBoth(at(5));
  await file.close();
  const sound = await readFile(path);
  for (const slot of SLOTS) {
    await writeFile(path, sound);
    await flip(path, slot + 20);
    const again = await TwoSlotFile.open<Marker>(nodeDisk, path);
    assert.deepEqual(again.current, at(5), 'with either slot corrupt, the marker must not cover truncated records');
    await again.close();
  }
});
