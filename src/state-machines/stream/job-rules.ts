/** What a stream's settings mean for unfinished jobs. See docs/operations/streams.md. */

import { VERSION_8, VERSION_9 } from '../../base/index.ts';

/** A stream's retention settings. An omitted limit means no limit. */
export interface RetentionSettings {
  readonly maxEvents?: number;
  /** The stored size of the log records that hold events. */
  readonly maxBytes?: number;
  /** Measured in log time. See src/codecs/batch/record.ts. */
  readonly maxAgeMs?: number;
  /** Absent for the default, which waits for the consumer groups that exist. */
  readonly keepUnfinished?: boolean;
  /** The cluster version under which the limits were last set or marked, up to 9. See {@link lacksJobRules}. */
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

/** Whether the stream got its limits before cluster version 9, and no leader has marked its settings since. */
export function lacksJobRules(settings: RetentionSettings | undefined): boolean {
  return jobRulesOf(settings) < VERSION_9;
}

/** Whether the limits stop at the oldest unfinished job, and parked copies move to the end of the log. */
export function waitsForJobs(settings: RetentionSettings | undefined): boolean {
  return settings?.keepUnfinished !== false;
}

/** The age at which an event is deleted even if its job is unfinished. */
export function jobExpiryMsOf(settings: RetentionSettings | undefined): number | undefined {
  return waitsForJobs(settings) ? undefined : settings?.maxAgeMs;
}

/** Marks changes as made under cluster version 9, unless they do not concern retention. */
export function withJobRules<Changes extends RetentionChanges>(changes: Changes): Changes {
  return hasRetention(changes) || changes.keepUnfinished !== undefined ? { ...changes, jobRules: VERSION_9 } : changes;
}

/** The fields about jobs after a change. An unmarked `false` was the default of its release, and is not stored. */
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
