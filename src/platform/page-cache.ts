import { arch, constants, type } from 'node:os';

/**
 * Reads from the page cache without waiting for the device. After `miss`, the kernel is usually fetching the pages
 * already. `unsupported` covers every other failure, which a normal read can then report.
 */
export type CachedRead = (descriptor: number, bytes: number, position: number) => Buffer | 'miss' | 'unsupported';

const RWF_NOWAIT = 8;

/** Binds preadv2(2) for reads of up to `bytesMax`. Resolves with undefined if the system lacks it. */
export async function bindCachedRead(bytesMax: number): Promise<CachedRead | undefined> {
  // The layout of `struct iovec` below assumes 64-bit pointers.
  if (type() !== 'Linux' || !['x64', 'arm64'].includes(arch())) return undefined;
  try {
    const koffi = await import('koffi');
    const preadv2 = koffi.load(null).func('long preadv2(int, const void *, int, long, int)');
    const target = Buffer.allocUnsafeSlow(bytesMax);
    const vector = Buffer.allocUnsafeSlow(16).fill(0);
    vector.writeBigUInt64LE(koffi.address(target));
    return (descriptor, bytes, position) => {
      vector.writeUInt32LE(Math.min(bytes, bytesMax), 8);
      const length: number = preadv2(descriptor, vector, 1, position, RWF_NOWAIT);
      if (length === bytes) return Buffer.from(target.subarray(0, bytes));
      return length >= 0 || koffi.errno() === constants.errno.EAGAIN ? 'miss' : 'unsupported';
    };
  } catch {
    // Older C libraries do not export the function.
    return undefined;
  }
}
