/** Limits of scheduled delivery and recurring schedules. They are part of `LIMITS`. */
export const SCHEDULE_LIMITS = {
  /** The longest delay: 100 years. */
  delayMsMax: 36_525 * 24 * 60 * 60 * 1000,
  /** The index keys that are examined for one release of due events, or for one page of a listing. */
  scheduleKeys: 2048,
  /** The index keys that retention examines at a time. */
  scheduleCountedKeys: 32_768,
  /** A release of due events, or a page of a listing, ends with the event that reaches this size. */
  scheduleBytes: 512 * 1024,
  /** Events that become due within this interval share a log record. */
  scheduleIntervalMs: 20,
  /** A page of a listing ends after this time, even if it is empty. */
  scheduleSearchMs: 300,
  /** The delay after a release of due events has failed. */
  scheduleRetryMs: 500,
  /** A leader with pending events reads the clock at least this often, in case it was set forward. */
  scheduleClockMs: 5000,
  /** The recurring schedules of one stream. */
  recurringSchedules: 2000,
  recurringEveryMsMin: 1000,
  recurringCronLength: 256,
  /** One schedule's event, as JSON. */
  recurringEventBytes: 16 * 1024,
  /** The events of all of a stream's schedules. */
  recurringBytes: 1024 * 1024,
  /** Each of the two reserves for accounts with `manage` adds this share to a stream's schedules and bytes. */
  recurringReserveShare: 1 / 8,
  /** The occurrences that share a log record. */
  recurringRuns: 256,
} as const;
