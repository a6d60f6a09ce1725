import { FlotillaError, JOB_REASONS, JOB_STATES, type JobState, LIMITS, LISTED_JOB_STATES } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { checkRestriction, parseEventId } from '../../event/index.ts';
import { callWithRetry } from '../connection/call-with-retry.ts';
import type { ClientContext } from '../connection/client-context.ts';
import { type CallOptions, signalOf } from '../connection/signals.ts';
import { checkText } from '../options/arguments.ts';
import type { Metadata } from '../options/metadata.ts';
import { optionsCheck } from '../options/option-check.ts';
import { countOf } from '../read/bounds.ts';

const GROUP = proto.GroupServiceDefinition;

/** An event that is running, or that waits at the front of its ordering key. */
export interface GroupJob {
  /** The event's id. */
  readonly id: string;
  readonly namespace: string;
  readonly type: string;
  /**
   * `retrying`: the event failed, and is waiting for its backoff or for a consumer. `declined`: no connected consumer
   * has a definition for the event. `waiting`: it is postponed or throttled, or is parked and holds its key.
   */
  readonly state: (typeof LISTED_JOB_STATES)[number];
  /** The number of the running attempt, or of the next one. */
  readonly attempt: number;
  /** Why the event last failed or was declined. After a change of leader, the message of its last stored failure. */
  readonly lastError: string;
  /** The end of the backoff or postponement, if there is one. */
  readonly nextTryAt?: Date;
  /** The name or address of the consumer that holds the event, or empty. */
  readonly consumer: string;
  /**
   * Why a waiting, retrying or declined job is not running. If several reasons hold, it is the first of these:
   *
   * - `backoff`, `postponed`: its delay ends at `nextTryAt`.
   * - `parked`: it is parked, and holds its key.
   * - `disk-space`: a disk is too full to store outcomes.
   * - `paused`: the consumer group is paused.
   * - `absent-worker`: the leader waits until the lease of an absent worker has ended.
   * - `tenant-limit`: its tenant is at a limit of `fairness`.
   * - `key`: an earlier job with its ordering key is unfinished.
   * - `rate-limit`: the consumer group is at its `rateLimit`.
   * - `no-consumer`: no consumer is connected.
   * - `memory`: a consumer is idle, but the leader has no room for more jobs.
   * - `untagged`: the consumer group waits at an earlier event that lacks a derived tag.
   * - `priority`: the consumers are busy, and more urgent jobs go first.
   * - `max-in-flight`: the consumer group is at its `maxInFlight`.
   * - `consumer`: no consumer has room for it, or knows it.
   */
  readonly reason?: (typeof JOB_REASONS)[number];
  /** With `priorities`, the index of the first one that matches the job, or their number if none does. */
  readonly priority?: number;
  /** With `fairness`, a namespace or a tag. Empty if `fairness.by` does not match the job. */
  readonly tenant?: string;
  /** The ordering key: a namespace or a tag. Empty with the orders `all` and `none`. */
  readonly key: string;
  /** The number of unsettled events that wait for this job. */
  readonly behind: number;
  /** False if `behind` is only a lower bound, because the leader has not read that far. */
  readonly behindComplete: boolean;
}

/** A failed attempt of a job. */
export interface JobFailure {
  readonly attempt: number;
  readonly at: Date;
  /** The name or address of the consumer. */
  readonly consumer: string;
  /** The message, and then the stack trace, up to 2 KiB in all. */
  readonly error: string;
}

/** The result of `group.job()`. */
export interface JobInfo
  extends Omit<GroupJob, 'state' | 'attempt' | 'nextTryAt' | 'key' | 'behind' | 'behindComplete'> {
  /** A `waiting` job has not been delivered yet, or is postponed. One before the group's start is `finished`. */
  readonly state: JobState;
  /** The running attempt or the next one, a parked job's failed attempts, or 0 once it is cancelled or finished. */
  readonly attempt: number;
  /** The end of the backoff or postponement, or the delivery time of a scheduled job. */
  readonly nextTryAt?: Date;
  /**
   * The first five, without those that repeat the previous message. They expire with the job's event, and do not count
   * toward the stream's limits. Every erasure in the stream removes them. A retry does not wait until its failure is
   * stored, so one can be missing after a crash or while a disk is nearly full.
   */
  readonly failures: readonly JobFailure[];
}

export interface JobsOptions extends CallOptions {
  /** The maximum number of jobs. Default and maximum: 1,000. */
  readonly limit?: number | undefined;
}

export interface JobSelection extends CallOptions {
  /** Up to 1,000 event ids. */
  readonly ids?: readonly string[] | undefined;
}

const checkJobsOptions = optionsCheck<JobsOptions>({ limit: 'any', signal: 'signal' });
const checkSelection = optionsCheck<JobSelection>({ ids: 'any', signal: 'signal' });

export async function listJobs(context: ClientContext, name: string, options: JobsOptions): Promise<GroupJob[]> {
  const signal = signalOf(options, checkJobsOptions);
  const request = { stream: context.stream, name, limit: Math.min(countOf(options.limit, 'limit'), LIMITS.listedJobs) };
  const { jobs } = await callWithRetry(context, GROUP, 'listJobs', request, { signal });
  return jobs.map(jobOf);
}

function jobOf(job: proto.Job): GroupJob {
  const { key, behind, behindComplete } = job;
  return { ...infoOf(job), state: LISTED_JOB_STATES[job.state - 1] ?? 'running', key, behind, behindComplete };
}

function infoOf(job: proto.Job): Omit<JobInfo, 'failures'> {
  const { id, namespace, type, state, attempt, lastError, nextTryMs, consumer, prioritized, fair } = job;
  const reason = JOB_REASONS[job.reason - 1];
  return {
    id,
    namespace,
    type,
    state: stateOf(state),
    attempt,
    lastError,
    consumer,
    ...(nextTryMs > 0 && { nextTryAt: new Date(nextTryMs) }),
    ...(reason && { reason }),
    ...(prioritized && { priority: prioritized.value }),
    ...(fair && { tenant: fair.value }),
  };
}

function stateOf(state: proto.JobState): JobState {
  return JOB_STATES[state - 1] ?? 'waiting';
}

export async function getJob(context: ClientContext, name: string, id: string, options: CallOptions): Promise<JobInfo> {
  checkText(id, 'id');
  parseEventId(id, 'id');
  const request = { stream: context.stream, name, id };
  const { job, failures } = await callWithRetry(context, GROUP, 'getJob', request, { signal: signalOf(options) });
  if (job === undefined) throw new FlotillaError('INTERNAL', "the node's response is missing the job");
  return {
    ...infoOf(job),
    failures: failures.map(({ attempt, atMs, consumer, error }) => ({ attempt, at: new Date(atMs), consumer, error })),
  };
}

export async function cancelJob(
  context: ClientContext,
  name: string,
  id: string,
  options: CallOptions,
  defaults: Metadata | undefined,
): Promise<JobState> {
  checkText(id, 'id');
  parseEventId(id, 'id');
  const request = { stream: context.stream, name, id, metadata: new Map(defaults) };
  const signal = signalOf(options);
  return stateOf((await callWithRetry(context, GROUP, 'cancelJob', request, { signal })).state);
}

/** Retries or parks the selected events, and resolves with the number of events affected. */
export async function changeJobs(
  context: ClientContext,
  name: string,
  method: 'retryJobs' | 'parkJobs',
  selection: JobSelection,
): Promise<number> {
  const signal = signalOf(selection, checkSelection);
  const { ids = [] } = selection;
  if ('ids' in selection) checkRestriction(selection.ids, 'ids');
  for (const [at, id] of ids.entries()) parseEventId(id, `ids[${at}]`);
  const request = { stream: context.stream, name, ids: [...ids] };
  return (await callWithRetry(context, GROUP, method, request, { signal })).count;
}
