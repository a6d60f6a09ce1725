import { BASELINE } from '../../operations/index.ts';

/**
 * Returns the cluster version that a backup is marked with, whatever it holds: the one that was active when its records
 * were read. The last release can therefore restore it until an upgrade is complete. Its nodes report no version.
 */
export function backupVersionOf(activeVersion = 0): number {
  return Math.max(activeVersion, BASELINE.version);
}
