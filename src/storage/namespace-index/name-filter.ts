import { crc32 } from 'node:zlib';
import { FlotillaError, LIMITS, viewOf, type Work } from '../../base/index.js';
import { indexedPathOf, type NamespaceFilter } from '../../event/index.js';

const BITS_PER_KEY = 16;
/** With 16 bits a key, one absent key in a thousand is taken for one that is there. */
const PROBES = 6;
const CHECKSUM_BYTES = 4;
/** Between two places where other work may go first. */
const HASHES_AT_ONCE = 4096;
const SLASH = 0x2f;

/**
 * Says of most namespaces that a segment does not hold that it doesn't, without a look into its directory: a Bloom
 * filter (Kirsch and Mitzenmacher 2006, two hashes for all probes) over its names, and over the paths that these are
 * below, because patterns begin with one.
 */
export class NameFilter {
  private readonly bits: Uint8Array;

  private constructor(bits: Uint8Array) {
    this.bits = bits;
  }

  /** Throws DATA_LOSS where they are not what {@link NameFilterWriter} has written. */
  static decode(bytes: Uint8Array): NameFilter {
    const end = bytes.byteLength - CHECKSUM_BYTES;
    if (end < 1 || viewOf(bytes).getUint32(end, true) !== crc32(bytes.subarray(0, end)))
      throw new FlotillaError('DATA_LOSS', 'the name filter of a namespace index is damaged');
    return new NameFilter(bytes.subarray(0, end));
  }

  get byteLength(): number {
    return this.bits.byteLength;
  }

  /** False only where none of the namespaces that are wanted is in the segment. */
  mayHold({ names, prefixes }: NamespaceFilter): boolean {
    const keys = names ?? prefixes.map(indexedPathOf);
    return keys.some((key) => key === '' || this.has(Buffer.from(key)));
  }

  private has(key: Uint8Array): boolean {
    for (const bit of probesOf(hashOf(key, FIRST_SEED), hashOf(key, SECOND_SEED), this.bits.byteLength * 8))
      if (((this.bits[bit >>> 3] ?? 0) & (1 << (bit & 7))) === 0) return false;
    return true;
  }
}

/** Takes names in ascending order. */
export class NameFilterWriter {
  /** Two hashes a key. */
  private readonly hashes: number[] = [];
  private before: Buffer = Buffer.alloc(0);

  add(name: Buffer): void {
    // The paths that it shares with the name before it are there.
    let shared = 0;
    while (shared < this.before.byteLength && this.before[shared] === name[shared]) shared++;
    let path = 0;
    for (let paths = 0; paths < LIMITS.indexedPaths && name.includes(SLASH, path); paths++) {
      path = name.indexOf(SLASH, path) + 1;
      if (path > shared) this.addKey(name.subarray(0, path));
    }
    if (path < name.byteLength) this.addKey(name);
    this.before = name;
  }

  *encode(): Work<Uint8Array> {
    const { hashes } = this;
    const bytes = Buffer.alloc(Math.max(1, Math.ceil(((hashes.length / 2) * BITS_PER_KEY) / 8)) + CHECKSUM_BYTES);
    const end = bytes.byteLength - CHECKSUM_BYTES;
    for (let at = 0; at < hashes.length; at += 2) {
      for (const bit of probesOf(hashes[at] ?? 0, hashes[at + 1] ?? 0, end * 8))
        bytes[bit >>> 3] = (bytes[bit >>> 3] ?? 0) | (1 << (bit & 7));
      if (at % HASHES_AT_ONCE === 0) yield;
    }
    bytes.writeUInt32LE(crc32(bytes.subarray(0, end)), end);
    return bytes;
  }

  private addKey(key: Uint8Array): void {
    this.hashes.push(hashOf(key, FIRST_SEED), hashOf(key, SECOND_SEED));
  }
}

function probesOf(first: number, second: number, bits: number): number[] {
  return Array.from({ length: PROBES }, (_, probe) => (first + probe * second) % bits);
}

const FIRST_SEED = 0x811c9dc5;
const SECOND_SEED = 0x9e3779b1;

/** FNV-1a, and the last steps of MurmurHash3, which spread what differs at the end of a name. */
function hashOf(key: Uint8Array, seed: number): number {
  let hash = seed;
  for (const byte of key) hash = Math.imul(hash ^ byte, 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
