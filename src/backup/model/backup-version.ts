import { VERSION_8 } from '../../base/index.js';

/**
 * The cluster version that every backup is marked with, whatever it holds. A release that adds a cluster version must
 * keep writing this one until the new version is active, so that the previous release can still restore the backup.
 */
export const BACKUP_VERSION = VERSION_8;
