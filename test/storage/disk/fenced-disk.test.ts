import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Disk } from '../../../src/storage/disk/disk.ts';
import { fencedDisk } from '../../../src/storage/disk/fenced-disk.ts';

test('ownership is checked after every write, and before one that may create a file', async () => {
  const steps: string[] = [];
  const disk = { createDatabase: async () => ({ write: async () => void steps.push('write') }) } as unknown as Disk;
  const fence = { check: () => undefined, checkRecently: () => void steps.push('check') };
  const database = await fencedDisk(disk, fence).createDatabase('db', { writeBufferBytes: 100_000 });
  const write = async (index: number): Promise<string[]> => {
    await database.write([{ index, bytes: new Uint8Array(30_000) }], 1, 0);
    return steps.splice(0);
  };
  assert.deepEqual(await write(1), ['write', 'check']);
  assert.deepEqual(await write(2), ['check', 'write', 'check']);
});
