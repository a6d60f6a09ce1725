/** What a stream's settings mean for unfinished jobs. See docs/operations/streams.md. */

import { VERSION_8, VERSION_9 } from '../../base/index.ts';

/** A stream's retention settings. An omitted limit means no limit. */
export interface RetentionSettings {
  readonly maxEvents?: number;
  /** The stored size of the log records that hold events. */
  readonly maxBytes?: number;
  /** Measured in log time. See src/codecs/batch/record.ts. */
  readonly maxAgeMs?: number;
  /** The meaning of its absence depends on `jobRules`, so use the functions below. */
  readonly keepUnfinished?: boolean;
  /** The cluster version whose rules for unfinished jobs apply. Absent until a change under version 9. */
  readonly jobRules?: number;
}

interface RetentionChanges extends Omit<RetentionSettings, 'keepUnfinished'> {
  readonly keepUnfinished?: boolean | null;
}

/** Whether any retention limit is set. */
export function hasRetention({ maxEvents, maxBytes, maxAgeMs }: RetentionChanges = {}): boolean {
  return maxEvents !== undefined || maxBytes !== undefined || maxAgeMs !== undefined;
}

function jobRulesOf(settings: RetentionSettings = {}): number {
  return settings.jobRules ?? (hasRetention(settings) ? VERSION_8 : VERSION_9);
}

/**
 * Whether the stream got its limits before cluster version 9, and `keepUnfinished` has not been set since. Its owner
 * may rely on them, so its default is `false`, and max-bytes deletes even with `true`.
 */
export function hasEarlierJobRules(settings: RetentionSettings | undefined): boolean {
  return jobRulesOf(settings) < VERSION_9;
}

/** Whether max-age and max-events stop at the oldest unfinished job. */
export function waitsForJobs(settings: RetentionSettings | undefined): boolean {
  return settings?.keepUnfinished ?? !hasEarlierJobRules(settings);
}

/** Whether max-bytes also waits for the jobs of consumer groups, and parked copies move to the end of the log. */
export function protectsJobs(settings: RetentionSettings | undefined): boolean {
  return waitsForJobs(settings) && !hasEarlierJobRules(settings);
}

/** The age at which an event is deleted even if its job is unfinished. */
export function jobExpiryMsOf(settings: RetentionSettings | undefined): number | undefined {
  return waitsForJobs(settings) ? undefined : settings?.maxAgeMs;
}

/** Marks changes as made under cluster version 9, unless they do not concern retention. */
export function withJobRules<Changes extends RetentionChanges>(changes: Changes): Changes {
  return hasRetention(changes) || changes.keepUnfinished !== undefined ? { ...changes, jobRules: VERSION_9 } : changes;
}

/** The fields about jobs after a change. */
export function changedJobRules(
  before: RetentionSettings | undefined,
  changes: RetentionChanges,
): Pick<RetentionSettings, 'keepUnfinished' | 'jobRules'> {
  const { keepUnfinished = before?.keepUnfinished } = changes;
  let jobRules = before?.jobRules;
  if (changes.jobRules !== undefined)
    jobRules = changes.keepUnfinished === undefined ? jobRulesOf(before) : changes.jobRules;
  const isStored = keepUnfinished === true || (keepUnfinished === false && jobRules === VERSION_9);
  return { ...(isStored && { keepUnfinished }), ...(jobRules !== undefined && { jobRules }) };
}
