import { isDeepStrictEqual } from 'node:util';
import { FlotillaError } from '../../base/index.ts';
import { systemCodeOf } from './disk.ts';
import { isDataLoss, STORED_FORMAT } from './durable-files.ts';

/**
 * Counts bytes that the scrub has read, and waits as long as the rate limit requires. Rejects if the scrub has stopped.
 */
export type Pace = (bytes: number) => Promise<void>;

/** Receives reports of corruption in files that hold no records. */
export interface FileObserver {
  fileDamaged?(path: string, reason: string): void;
  fileRepaired?(path: string): void;
  fileNotRepaired?(path: string, reason: string): void;
}

/** Returns the result of a read, or undefined if the file is corrupt, unreadable (EIO) or in an unknown format. */
export async function unlessCorrupt<Result>(reading: Promise<Result>): Promise<Result | undefined> {
  try {
    return await reading;
  } catch (error) {
    const isForeign = error instanceof FlotillaError && error.code === 'FOREIGN_NODE';
    if (isDataLoss(error) || isForeign || systemCodeOf(error) === 'EIO') return undefined;
    throw error;
  }
}

/** Whether the content of a checked file equals `expected`, whose `format` may be implicit. */
export function isStoredAs(found: object | undefined, expected: object): boolean {
  const stored = (content: object): unknown => JSON.parse(JSON.stringify({ format: STORED_FORMAT, ...content }));
  return found !== undefined && isDeepStrictEqual(stored(found), stored(expected));
}
