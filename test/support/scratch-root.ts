import { accessSync, constants, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { IS_SOAK } from './scale.ts';

const IN_MEMORY = '/dev/shm';
/** The free space required in /dev/shm. Containers often have only 64 MiB there. */
const FREE_BYTES_MIN = 4 * 2 ** 30;

/**
 * Returns the parent directory for storage test data. Prefers an in-memory file system, because the tests otherwise
 * spend half of their time in fsync. Soak runs use the disk, as do the nodes of cluster tests.
 */
export function scratchRoot(): string {
  if (IS_SOAK || process.platform !== 'linux') return tmpdir();
  try {
    accessSync(IN_MEMORY, constants.W_OK);
    const { bavail, bsize } = statfsSync(IN_MEMORY);
    return bavail * bsize >= FREE_BYTES_MIN ? IN_MEMORY : tmpdir();
  } catch {
    return tmpdir();
  }
}
