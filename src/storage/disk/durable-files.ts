import { basename, dirname, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { FlotillaError } from '../../base/index.js';
import type { Disk } from './disk.js';

/** Directories that bear this prefix are on their way out; a start removes what a crash left of them. */
const REMOVED_PREFIX = 'removed-';

export function isRemoved(name: string): boolean {
  return name.startsWith(REMOVED_PREFIX);
}

/** What a directory is called from when it goes until it is gone. */
export function removedPath(directory: string): string {
  return join(dirname(directory), `${REMOVED_PREFIX}${basename(directory)}`);
}

/**
 * Removes directories that stand in one, in two steps. Deleting many files is not atomic, so they
 * first get names that start-up knows: a crash leaves each of them whole, or something that the next start deletes.
 */
export async function removeDirectories(disk: Disk, ...paths: readonly string[]): Promise<void> {
  const [first] = paths;
  if (first === undefined) return;
  const doomed = await Promise.all(
    paths.map(async (path) => {
      const renamed = removedPath(path);
      await disk.remove(renamed);
      await disk.rename(path, renamed);
      return renamed;
    }),
  );
  await disk.syncDirectory(dirname(first));
  await Promise.all(doomed.map((path) => disk.remove(path)));
}

/** Puts `content` in the place of a file: a crash leaves the old content or the new, never a part. */
export async function replaceFile(disk: Disk, path: string, content: Uint8Array): Promise<void> {
  const temporary = `${path}.tmp`;
  await disk.writeFile(temporary, content);
  await disk.rename(temporary, path);
  await disk.syncDirectory(dirname(path));
}

/**
 * How everything small is kept: one line of JSON, which people may read and only Flotilla writes, then the CRC-32 of
 * that line in eight hexadecimal digits and a line end. What follows after that belongs to the code that owns the file.
 * `format` is the first field of each.
 */
export const STORED_FORMAT = 1;

/** Eight digits and a line end. */
const CHECKSUM_LINE_BYTES = 9;

export function encodeChecked(content: object): Buffer {
  const json = JSON.stringify({ format: STORED_FORMAT, ...content });
  return Buffer.from(`${json}\n${checksumOf(json)}\n`);
}

/** What was encoded, and where it ends. */
interface Decoded<Content> {
  readonly content: Content & { readonly format: number };
  readonly end: number;
}

/** What `bytes` begin with, in whatever format; undefined where that is not what was written. */
export function decodeChecked<Content>(bytes: Uint8Array): Decoded<Content> | undefined {
  const lineEnd = bytes.indexOf(0x0a);
  const end = lineEnd + 1 + CHECKSUM_LINE_BYTES;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(end, bytes.byteLength));
  const json = text.toString('utf8', 0, Math.max(lineEnd, 0));
  if (json === '' || text.toString('latin1', lineEnd + 1, end - 1) !== checksumOf(json)) return undefined;
  // The checksum has been verified: this is what `encodeChecked` wrote.
  return { content: JSON.parse(json) as Decoded<Content>['content'], end };
}

/** Throws FOREIGN_NODE where another version wrote it. */
export function requireKnownFormat(
  path: string,
  { format }: { readonly format: number },
  newest = STORED_FORMAT,
): void {
  if (format >= STORED_FORMAT && format <= newest) return;
  const known = newest === STORED_FORMAT ? `format ${newest}` : `formats ${STORED_FORMAT} to ${newest}`;
  throw new FlotillaError(
    'FOREIGN_NODE',
    `${path} has format ${format}; this version reads ${known}: use the Flotilla that wrote it, or a newer one`,
  );
}

/** Atomically replaces a checked file, or makes it; `rest` comes behind the checksum's line. */
export async function replaceCheckedFile(
  disk: Disk,
  path: string,
  content: object,
  rest = new Uint8Array(0),
): Promise<void> {
  await replaceFile(disk, path, Buffer.concat([encodeChecked(content), rest]));
}

/**
 * Undefined where there is no such file. Throws DATA_LOSS where the content is
 * not what was written and FOREIGN_NODE where another version wrote it.
 */
export async function readCheckedFile<Content>(
  disk: Disk,
  path: string,
  newestFormat?: number,
): Promise<Content | undefined> {
  return (await readCheckedFileAndRest<Content>(disk, path, newestFormat))?.content;
}

/** The same, with what follows the checksum's line. */
export async function readCheckedFileAndRest<Content>(
  disk: Disk,
  path: string,
  newestFormat?: number,
): Promise<{ readonly content: Content; readonly rest: Uint8Array } | undefined> {
  const bytes = await disk.readFile(path);
  if (bytes === undefined) return undefined;
  const found = decodeChecked<Content>(bytes);
  if (found === undefined) throw new FlotillaError('DATA_LOSS', `${path} is corrupt: checksum mismatch`);
  requireKnownFormat(path, found.content, newestFormat);
  return { content: found.content, rest: bytes.subarray(found.end) };
}

function checksumOf(json: string): string {
  return crc32(json).toString(16).padStart(8, '0');
}

/** Whether an error reports corrupt or missing data. */
export function isDamage(error: unknown): error is FlotillaError {
  return error instanceof FlotillaError && error.code === 'DATA_LOSS';
}

/** What a file or a record holds; undefined where that is not what was written. Other failures stand. */
export async function unlessDamaged<Result>(reading: Promise<Result>): Promise<Result | undefined> {
  try {
    return await reading;
  } catch (error) {
    if (isDamage(error)) return undefined;
    throw error;
  }
}
