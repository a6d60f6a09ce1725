import { crc32 } from 'node:zlib';
import { FlotillaError, LIMITS, viewOf, type Work } from '../../base/index.js';
import { indexedPathOf, type NamespaceFilter } from '../../event/index.js';

/** A new name is held against hundreds of segments, and each that takes it for its own costs a read of its index. */
const BITS_PER_KEY = 24;
/** One absent key in 70,000 passes them all. */
export const PROBES = 12;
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

  /** For so many keys. */
  static empty(keys: number): NameFilter {
    return new NameFilter(new Uint8Array(Math.max(1, Math.ceil((keys * BITS_PER_KEY) / 8))));
  }

  encode(): Uint8Array {
    const bytes = Buffer.concat([this.bits], this.byteLength + CHECKSUM_BYTES);
    bytes.writeUInt32LE(crc32(this.bits), this.byteLength);
    return bytes;
  }

  get byteLength(): number {
    return this.bits.byteLength;
  }

  /** False only where none of the namespaces that are wanted is in the segment. */
  mayHold({ hashes }: FilterKeys): boolean {
    if (hashes === undefined) return true;
    for (let at = 0; at < hashes.length; at += 2) if (this.has(hashes[at] ?? 0, hashes[at + 1] ?? 0)) return true;
    return false;
  }

  has(first: number, second: number): boolean {
    const { bits } = this;
    for (let probe = 0; probe < PROBES; probe++) {
      const bit = bitOf(first, second, probe, bits.length);
      if (((bits[bit >>> 3] ?? 0) & (1 << (bit & 7))) === 0) return false;
    }
    return true;
  }

  /** Returns whether the key is new. */
  add(first: number, second: number): boolean {
    if (this.has(first, second)) return false;
    const { bits } = this;
    for (let probe = 0; probe < PROBES; probe++) {
      const bit = bitOf(first, second, probe, bits.length);
      bits[bit >>> 3] = (bits[bit >>> 3] ?? 0) | (1 << (bit & 7));
    }
    return true;
  }
}

/** What is wanted, hashed once for the filters of all segments. */
export interface FilterKeys {
  /** Two for each key; undefined where any name may be wanted. */
  readonly hashes: Int32Array | undefined;
}

export function keysOf(wanted: NamespaceFilter): FilterKeys {
  const texts = wanted.names ?? wanted.prefixes.map(indexedPathOf);
  if (texts.includes('')) return { hashes: undefined };
  const hashes = new Int32Array(2 * texts.length);
  for (const [at, text] of texts.entries()) {
    const key = Buffer.from(text);
    hashes[2 * at] = hashOf(key, FIRST_SEED);
    hashes[2 * at + 1] = hashOf(key, SECOND_SEED);
  }
  return { hashes };
}

/** Takes names in ascending order. */
export class NameFilterWriter {
  /** Two hashes a key. */
  readonly hashes: number[] = [];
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
    const filter = NameFilter.empty(hashes.length / 2);
    for (let at = 0; at < hashes.length; at += 2) {
      filter.add(hashes[at] ?? 0, hashes[at + 1] ?? 0);
      if (at % HASHES_AT_ONCE === 0) yield;
    }
    return filter.encode();
  }

  private addKey(key: Uint8Array): void {
    this.hashes.push(hashOf(key, FIRST_SEED), hashOf(key, SECOND_SEED));
  }
}

/** Scales a hash to the size of a filter, which is quicker than a remainder. */
function bitOf(first: number, second: number, probe: number, bytes: number): number {
  return (((first + Math.imul(probe, second)) >>> 0) * (bytes / 2 ** 29)) >>> 0;
}

const FIRST_SEED = 0x811c9dc5;
const SECOND_SEED = 0x9e3779b1;

/** FNV-1a, and the last steps of MurmurHash3, which spread what differs at the end of a name. */
function hashOf(key: Uint8Array, seed: number): number {
  let hash = seed;
  for (const byte of key) hash = Math.imul(hash ^ byte, 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}
