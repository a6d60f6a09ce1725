import { viewOf } from './bytes.js';

/** SHA-256 (FIPS 180-4) as hex, for state machines, which cannot import `node:crypto`. Use it only on short inputs. */
export function sha256Hex(bytes: Uint8Array): string {
  constants ??= { initial: rootFractions(8, 2n), rounds: rootFractions(64, 3n) };
  const padded = new Uint8Array(64 * Math.ceil((bytes.byteLength + 9) / 64));
  const view = viewOf(padded);
  padded.set(bytes);
  padded[bytes.byteLength] = 0x80;
  view.setUint32(padded.byteLength - 4, 8 * bytes.byteLength);
  let state = constants.initial;
  for (let block = 0; block < padded.byteLength; block += 64) {
    const words = new Int32Array(64);
    let [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state;
    for (let round = 0; round < 64; round++) {
      words[round] = round < 16 ? view.getInt32(block + 4 * round) : expanded(words, round);
      const choice = (rotated(e, 6) ^ rotated(e, 11) ^ rotated(e, 25)) + ((e & f) ^ (~e & g));
      const first = h + choice + (constants.rounds[round] ?? 0) + (words[round] ?? 0);
      const second = (rotated(a, 2) ^ rotated(a, 13) ^ rotated(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      [h, g, f, e, d, c, b, a] = [g, f, e, (d + first) | 0, c, b, a, (first + second) | 0];
    }
    const before = state;
    state = [a, b, c, d, e, f, g, h].map((word, at) => (word + (before[at] ?? 0)) | 0);
  }
  return state.map((word) => (word >>> 0).toString(16).padStart(8, '0')).join('');
}

let constants: { readonly initial: readonly number[]; readonly rounds: readonly number[] } | undefined;

function rotated(word: number, bits: number): number {
  return (word >>> bits) | (word << (32 - bits));
}

function expanded(words: Int32Array, round: number): number {
  const [early, late] = [words[round - 15] ?? 0, words[round - 2] ?? 0];
  const low = rotated(early, 7) ^ rotated(early, 18) ^ (early >>> 3);
  const high = rotated(late, 17) ^ rotated(late, 19) ^ (late >>> 10);
  return (words[round - 16] ?? 0) + low + (words[round - 7] ?? 0) + high;
}

/**
 * Returns the first 32 fractional bits of the square or cube root of each of the first `count` primes. Integer
 * arithmetic makes the result exact on every platform.
 */
function rootFractions(count: number, degree: bigint): number[] {
  const primes: bigint[] = [];
  for (let next = 2n; primes.length < count; next++)
    if (primes.every((prime) => next % prime !== 0n)) primes.push(next);
  return primes.map((prime) => {
    let root = 0n;
    for (let bit = 1n << 35n; bit > 0n; bit >>= 1n) if ((root | bit) ** degree <= prime << (32n * degree)) root |= bit;
    return Number(BigInt.asIntN(32, root));
  });
}
