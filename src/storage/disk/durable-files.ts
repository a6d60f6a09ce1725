import { basename, dirname, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { FlotillaError } from '../../base/index.ts';
import type { Disk } from './disk.ts';
import { FileError } from './file-error.ts';

/** Marks directories that are being deleted. Startup removes any that a crash left behind. */
const REMOVED_PREFIX = 'removed-';

export function isRemoved(name: string): boolean {
  return name.startsWith(REMOVED_PREFIX);
}

/** Returns the temporary name of a directory that is being deleted. */
export function removedPath(directory: string): string {
  return join(dirname(directory), `${REMOVED_PREFIX}${basename(directory)}`);
}

/**
 * Removes directories that share a parent. Deleting many files is not atomic, so each directory is renamed first. A
 * crash leaves it either intact or under a name that the next startup deletes.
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

/** Replaces a file atomically. A crash leaves either the old or the new content. */
export async function replaceFile(disk: Disk, path: string, content: Uint8Array): Promise<void> {
  const temporary = `${path}.tmp`;
  await disk.writeFile(temporary, content);
  await disk.rename(temporary, path);
  await disk.syncDirectory(dirname(path));
}

/**
 * The format of checked files, which hold all small metadata. A checked file has one line of JSON, whose first field is
 * `format`, and one line with its CRC-32 in eight hexadecimal digits. Any further bytes are defined by the code that
 * owns the file. The JSON is human-readable, but only Flotilla writes it.
 */
export const STORED_FORMAT = 1;

/** Eight digits and a newline. */
const CHECKSUM_LINE_BYTES = 9;

export function encodeChecked(content: object): Buffer {
  const json = JSON.stringify({ format: STORED_FORMAT, ...content });
  // Every commit encodes a marker, so the text is converted to bytes only once.
  const bytes = Buffer.from(`${json}\n00000000\n`);
  const lineStart = bytes.byteLength - CHECKSUM_LINE_BYTES;
  let checksum = crc32(bytes.subarray(0, lineStart - 1));
  for (let at = bytes.byteLength - 2; at >= lineStart; at--, checksum >>>= 4)
    bytes[at] = '0123456789abcdef'.charCodeAt(checksum & 15);
  return bytes;
}

/** The decoded content and the offset at which its encoding ends. */
interface Decoded<Content> {
  readonly content: Content & { readonly format: number };
  readonly end: number;
}

/** Decodes the checked content at the start of `bytes`, in any format. Returns undefined if it is corrupt. */
export function decodeChecked<Content>(bytes: Uint8Array): Decoded<Content> | undefined {
  const lineEnd = bytes.indexOf(0x0a);
  const end = lineEnd + 1 + CHECKSUM_LINE_BYTES;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(end, bytes.byteLength));
  const json = text.toString('utf8', 0, Math.max(lineEnd, 0));
  if (json === '' || text.toString('latin1', lineEnd + 1, end - 1) !== checksumOf(json)) return undefined;
  // The checksum matches, so `encodeChecked` wrote this JSON.
  return { content: JSON.parse(json) as Decoded<Content>['content'], end };
}

/** Throws FOREIGN_NODE if this release cannot read the file's format. */
export function requireKnownFormat(
  path: string,
  { format }: { readonly format: number },
  newest = STORED_FORMAT,
): void {
  if (format >= STORED_FORMAT && format <= newest) return;
  const known = newest === STORED_FORMAT ? `format ${newest}` : `formats ${STORED_FORMAT} to ${newest}`;
  throw new FileError(
    'FOREIGN_NODE',
    path,
    `has format ${format}; this version reads ${known}: use the Flotilla that wrote it, or a newer one`,
  );
}

/** Atomically creates or replaces a checked file. `rest` is written after the checksum line. */
export async function replaceCheckedFile(
  disk: Disk,
  path: string,
  content: object,
  rest = new Uint8Array(0),
): Promise<void> {
  await replaceFile(disk, path, Buffer.concat([encodeChecked(content), rest]));
}

/**
 * Returns undefined if the file does not exist. Throws DATA_LOSS if it is corrupt, and FOREIGN_NODE if its format is
 * unknown.
 */
export async function readCheckedFile<Content>(
  disk: Disk,
  path: string,
  newestFormat?: number,
): Promise<Content | undefined> {
  return (await readCheckedFileAndRest<Content>(disk, path, newestFormat))?.content;
}

/** Like `readCheckedFile`, but also returns the bytes after the checksum line. */
export async function readCheckedFileAndRest<Content>(
  disk: Disk,
  path: string,
  newestFormat?: number,
): Promise<{ readonly content: Content; readonly rest: Uint8Array } | undefined> {
  const bytes = await disk.readFile(path);
  if (bytes === undefined) return undefined;
  const found = decodeChecked<Content>(bytes);
  if (found === undefined) throw new FileError('DATA_LOSS', path, 'is corrupt: checksum mismatch');
  requireKnownFormat(path, found.content, newestFormat);
  return { content: found.content, rest: bytes.subarray(found.end) };
}

function checksumOf(json: string): string {
  return crc32(json).toString(16).padStart(8, '0');
}

/** Whether an error reports corrupt or missing data. */
export function isDataLoss(error: unknown): error is FlotillaError {
  return error instanceof FlotillaError && error.code === 'DATA_LOSS';
}

/** Returns the result of a read, or undefined if it fails with DATA_LOSS. Rethrows other errors. */
export function unlessDataLoss<Result>(reading: Promise<Result>): Promise<Result | undefined> {
  return reading.catch((error: unknown) => (isDataLoss(error) ? undefined : Promise.reject(error)));
}
