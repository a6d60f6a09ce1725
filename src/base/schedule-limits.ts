/** Limits of scheduled delivery. They are part of `LIMITS`. */
export const SCHEDULE_LIMITS = {
  /** The longest delay: 100 years. */
  delayMsMax: 36_525 * 24 * 60 * 60 * 1000,
  /** The index keys that one release or one page of a listing examines. */
  scheduleKeys: 2048,
  /** The index keys that retention examines at a time. */
  scheduleCountedKeys: 32_768,
  /** A release or a page ends with the event that reaches this size. */
  scheduleBytes: 512 * 1024,
  /** Events that become due within this interval share a log record. */
  scheduleIntervalMs: 20,
  /** A page of a listing ends after this time, even if it is empty. */
  scheduleSearchMs: 300,
  /** The pause after a failed release. */
  scheduleRetryMs: 500,
  /** A leader with pending events reads the clock at least this often, in case it was set forward. */
  scheduleClockMs: 5000,
  /** For this long after a replica starts, it expects the cluster to activate its version. */
  scheduleActivationMs: 5000,
} as const;
