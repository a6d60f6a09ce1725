import { sha256Hex } from '../../base/index.js';
import { encodeContent } from '../content.js';

/*
 * A namespace can be personal data, so a stream with erasures stores the cursors of its consumer groups under hashes.
 * A purge replaces the names in older records, and a log can mix purged and unpurged ones. A name and its hash
 * therefore identify the same cursor.
 */

/** An ordering key's events from this counter on are unsettled, whatever the group's position and settled ranges. */
export type NamespaceCursor = readonly [nameOrHash: string, next: number];

/** No event can have such a namespace. */
const HASH_PREFIX = '/$hashed/';
const HASH_DIGITS = 32;

export function isHashed(nameOrHash: string): boolean {
  return nameOrHash.startsWith(HASH_PREFIX);
}

export function hashedName(name: string): string {
  return isHashed(name) ? name : HASH_PREFIX + sha256Hex(encodeContent({ name })).slice(0, HASH_DIGITS);
}

export function hasNames(cursors: readonly NamespaceCursor[] = []): boolean {
  return cursors.some(([name]) => !isHashed(name));
}

export function hasHashes(cursors: readonly NamespaceCursor[] = []): boolean {
  return cursors.some(([name]) => isHashed(name));
}

export function hashedCursors(cursors: readonly NamespaceCursor[]): NamespaceCursor[] {
  return cursors.map(([name, next]) => [hashedName(name), next]);
}

/** Applies moves in order: each adds or advances a cursor, or deletes it if its counter is 0. */
export function movedCursors(before: readonly NamespaceCursor[], moves: readonly NamespaceCursor[]): NamespaceCursor[] {
  const usesHashes = hasHashes(before) || hasHashes(moves);
  const cursors = new Map(usesHashes ? hashedCursors(before) : before);
  for (const [name, next] of usesHashes ? hashedCursors(moves) : moves) {
    if (next === 0) cursors.delete(name);
    else cursors.set(name, Math.max(next, cursors.get(name) ?? 0));
  }
  return [...cursors];
}
