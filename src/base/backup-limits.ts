const MiB = 1024 * 1024;
const MINUTE_MS = 60_000;

/** Limits of the backup engine. They are part of `LIMITS`. */
export const BACKUP_LIMITS = {
  /** The size of a backup file, which is buffered in memory. A single record may be larger. */
  backupFileBytes: 32 * MiB,
  /** The number of small files at which a backup directory merges some. */
  backupSmallFiles: 6,
  /** How long a backup directory keeps merged files for mirrors that still have an older manifest. */
  backupFileGraceMs: 24 * 60 * MINUTE_MS,
  /** The size of an object in a continuous backup. A single record may be larger. */
  backupObjectBytes: 4 * MiB,
  /** The number of small objects at which a continuous backup merges some. */
  backupSmallObjects: 16,
  /** The full objects that one stream may upload in a round, so that its backlog does not delay other streams. */
  backupRoundObjects: 16,
  backupStreamsAtOnce: 4,
  /** Deltas are merged when there are this many, or when the oldest reaches this age. */
  backupDeltas: 64,
  backupDeltaAgeMs: 10 * MINUTE_MS,
  /** The longest time for which replaced objects are kept for readers and mirrors. */
  backupGraceMs: 10 * MINUTE_MS,
  /** How often an idle cluster checks that its backup is still there. */
  backupRecheckMs: 10 * MINUTE_MS,
  /** How often an idle cluster looks for missing and abandoned objects, and retries a purge that met corruption. */
  backupAuditMs: 60 * MINUTE_MS,
  /** How long a restore or another tool retries a request before it gives up its work. */
  backupOutageMs: 10 * MINUTE_MS,
  /** The cache of objects that several streams share. It must hold all that one merge reads. */
  backupCacheBytes: 24 * MiB,
} as const;
