import { encodeContent } from '../../content.js';
import type { Sha256 } from '../../state-machine.js';

/*
 * A namespace can be personal data, so a stream with erasures stores the cursors of its consumer groups under hashes.
 * A purge replaces the names in older records, and a log can mix purged and unpurged ones. A name and its hash
 * therefore identify the same cursor.
 */

/**
 * The cursor of one ordering key. The key's events from counter `next` on are unsettled, regardless of the consumer
 * group's position and settled ranges.
 */
export type NamespaceCursor = readonly [nameOrHash: string, next: number];

/** Marks a hashed name. No event's namespace can start with this prefix. */
const HASH_PREFIX = '/$hashed/';
const HASH_DIGITS = 32;

export function isHashed(nameOrHash: string): boolean {
  return nameOrHash.startsWith(HASH_PREFIX);
}

export function hashedName(name: string, sha256: Sha256): string {
  return isHashed(name) ? name : HASH_PREFIX + sha256(encodeContent({ name })).slice(0, HASH_DIGITS);
}

export function hasNames(cursors: readonly NamespaceCursor[] = []): boolean {
  return cursors.some(([name]) => !isHashed(name));
}

export function hasHashes(cursors: readonly NamespaceCursor[] = []): boolean {
  return cursors.some(([name]) => isHashed(name));
}

export function hashedCursors(cursors: readonly NamespaceCursor[], sha256: Sha256): NamespaceCursor[] {
  return cursors.map(([name, next]) => [hashedName(name, sha256), next]);
}

/** Applies cursor changes in order. Each one adds or advances a cursor, or deletes the cursor if its counter is 0. */
export function movedCursors(
  before: readonly NamespaceCursor[],
  moves: readonly NamespaceCursor[],
  sha256: Sha256,
): NamespaceCursor[] {
  const usesHashes = hasHashes(before) || hasHashes(moves);
  const cursors = new Map(usesHashes ? hashedCursors(before, sha256) : before);
  for (const [name, next] of usesHashes ? hashedCursors(moves, sha256) : moves) {
    if (next === 0) cursors.delete(name);
    else cursors.set(name, Math.max(next, cursors.get(name) ?? 0));
  }
  return [...cursors];
}
