/** Allocator tuning for a server process. A program that embeds a node keeps its own settings. */
import { bindAllocator } from '../../src/platform/index.ts';

const MiB = 1024 * 1024;

/**
 * By default, glibc raises this threshold to the largest block that was ever freed, such as a memory table of the
 * index. The arena of every thread may then keep twice as much. Chunks of the log are smaller, so they are reused.
 */
const LARGE_BLOCK_BYTES = 2 * MiB;
/** A smaller process keeps its free pages, because using a released page again costs a page fault. */
const TRIMMED_RESIDENT_BYTES = 256 * MiB;
const TRIM_MS = 1000;

/** Makes glibc release freed memory. Its arenas do not share memory, so their peaks would otherwise add up. */
export async function releaseFreedMemory(): Promise<void> {
  const allocator = await bindAllocator();
  if (allocator === undefined) return;
  const settings = [...Object.keys(process.env), process.env['GLIBC_TUNABLES']].join(' ');
  if (!/malloc[._](mmap|trim)_threshold/i.test(settings)) allocator.setLargeBlockBytes(LARGE_BLOCK_BYTES);
  setInterval(() => {
    if (residentBytes() > TRIMMED_RESIDENT_BYTES) allocator.trim();
  }, TRIM_MS).unref();
}

function residentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    // The size is read from a file, which fails if the process has no descriptor left.
    return 0;
  }
}
