import assert from 'node:assert/strict';
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';

/** Inverts one bit in place, so that a process with the file open sees it too. */
export function flipBit(path: string, offset: number): void {
  const file = openSync(path, 'r+');
  writeSync(file, Uint8Array.of(readFileSync(path).readUInt8(offset) ^ 1), 0, 1, offset);
  closeSync(file);
}

/** The contents of all files below a directory, by relative path. */
export function filesBelow(directory: string): Map<string, Buffer> {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  return new Map(paths.map((path) => [path.slice(directory.length + 1), readFileSync(path)]));
}

/** Flips a bit in the middle of a replica's largest table or write-ahead log. */
export function flipRecordBit(replica: string, pattern = /\.(log|ldb)$/): void {
  const files = [...filesBelow(join(replica, 'segments'))].filter(([name]) => pattern.test(name));
  const [name, content] = files.sort(([, a], [, b]) => b.length - a.length)[0] ?? assert.fail('no such file');
  flipBit(join(replica, 'segments', name), content.length >> 1);
}
