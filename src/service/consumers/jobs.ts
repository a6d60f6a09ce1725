import { FlotillaError, invalidArgument, type JobState, LIMITS } from '../../base/index.ts';
import { type EventId, parseEventId } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { Job, JobDetails, JobInfo } from '../../stream/index.ts';
import { namespacesFor, uncounted } from '../context/authorize.ts';
import type { Call, Dispatcher, StreamContext } from '../context/dispatcher.ts';
import { countOf } from '../read/read-request.ts';
import type { GroupName } from './group-info.ts';
import { isListedFor, requireAccess } from './group-scope.ts';

export interface JobsRequest extends GroupName {
  /** Absent or 0 selects the maximum. */
  readonly limit?: number | undefined;
}

export interface JobSelection extends GroupName {
  /** Event ids. */
  readonly ids: readonly string[];
}

export interface JobRequest extends GroupName {
  /** An event id. */
  readonly id: string;
}

export interface CancelRequest extends JobRequest {
  /** For the event that records the cancellation. */
  readonly metadata?: ReadonlyMap<string, string>;
}

export interface EventJob extends JobDetails {
  readonly group: string;
}

/** Inspects and manages the jobs of a consumer group or webhook. */
export class JobUseCases {
  /** Lists failed and declined events first. */
  readonly list: Call<JobsRequest, readonly Job[]>;
  /** Ends the backoff of the selected events, or of all if there are no ids. Returns their number. */
  readonly retry: Call<JobSelection, number>;
  /** Parks the selected events if they are retrying or declined, and returns their number. */
  readonly park: Call<JobSelection, number>;
  /** Rejects with the same NOT_FOUND whether the job does not exist or is hidden from the caller, as does `cancel`. */
  readonly get: Call<JobRequest, JobDetails>;
  readonly cancel: Call<CancelRequest, JobState>;
  /** Lists the oldest jobs that have not been delivered yet. */
  readonly waiting: Call<JobsRequest, readonly JobInfo[]>;
  /** Lists an event's job in each consumer group that the caller may list. */
  readonly ofEvent: Call<Omit<JobRequest, 'name'>, readonly EventJob[]>;

  constructor(dispatcher: Dispatcher) {
    this.list = dispatcher.register(OPERATIONS.listJobs, (context, { name, limit }: JobsRequest) => {
      const count = Math.min(countOf(limit, 'limit'), LIMITS.listedJobs);
      return context.stream.consumers.jobs(name, count, visibleTo(context, name));
    });
    this.retry = dispatcher.register(OPERATIONS.retryJobs, (context, { name, ids }: JobSelection) =>
      context.stream.consumers.retryNow(name, ids.length === 0 ? undefined : idsOf(ids), visibleTo(context, name)),
    );
    this.park = dispatcher.register(OPERATIONS.parkJobs, (context, { name, ids }: JobSelection) => {
      if (ids.length === 0) throw invalidArgument('ids: specify the events to park');
      return context.stream.consumers.parkNow(name, idsOf(ids), visibleTo(context, name));
    });
    this.get = dispatcher.register(OPERATIONS.getJob, async (context, request: JobRequest) => {
      const { name, id } = request;
      return (await detailsOf(context, name, parseEventId(id, 'id'), visibleTo(context, name))) ?? unknownJob(request);
    });
    this.cancel = dispatcher.register(OPERATIONS.cancelJob, async (context, request: CancelRequest) => {
      const { name, id, metadata } = request;
      const { single } = context.stream.consumers;
      return (
        (await single.cancel(name, parseEventId(id, 'id'), visibleTo(context, name), metadata)) ?? unknownJob(request)
      );
    });
    this.waiting = dispatcher.register(OPERATIONS.listWaitingJobs, (context, { name, limit }: JobsRequest) => {
      const count = Math.min(countOf(limit, 'limit'), LIMITS.listedJobs);
      return context.stream.consumers.single.waiting(name, count, visibleTo(context, name));
    });
    this.ofEvent = dispatcher.register(OPERATIONS.listEventJobs, jobsOfEvent);
  }
}

function unknownJob({ name, id }: JobRequest): never {
  throw new FlotillaError(
    'NOT_FOUND',
    `consumer group "${name}" has no job ${id}: it does not select that event, or no such event is retained`,
  );
}

/** The failures are looked up only for a job that the caller may see. */
async function detailsOf(
  { stream: { consumers } }: Pick<StreamContext, 'stream'>,
  name: string,
  id: EventId,
  isVisible: (event: { readonly namespace: string }) => boolean,
): Promise<JobDetails | undefined> {
  const job = await consumers.single.get(name, id, isVisible);
  if (job === undefined) return undefined;
  const failures = await consumers.failures.of(name, id.counter);
  const [explained = job] = await consumers.failures.withLastErrors(name, [job]);
  return { ...explained, failures };
}

async function jobsOfEvent(
  { stream, streamName, caller }: StreamContext,
  request: Omit<JobRequest, 'name'>,
): Promise<EventJob[]> {
  const id = parseEventId(request.id, 'id');
  const jobs: EventJob[] = [];
  for (const group of stream.state.groups.all()) {
    const { name, webhook } = group;
    if (stream.slices.isDue) await stream.slices.next();
    if (!isListedFor(caller, streamName, group) || stream.state.groups.get(name) === undefined) continue;
    const scope = namespacesFor(uncounted(caller), 'read', streamName, webhook === undefined ? name : undefined);
    const job = await detailsOf({ stream }, name, id, ({ namespace }) => scope?.matches(namespace) ?? true);
    if (job !== undefined) jobs.push({ group: name, ...job });
  }
  return jobs;
}

/** A replayed or running event can lie outside the consumer group's current filter, so each one is checked. */
function visibleTo(context: StreamContext, name: string): (event: { readonly namespace: string }) => boolean {
  const scope = requireAccess(context.stream, name, context);
  return ({ namespace }) => scope?.matches(namespace) ?? true;
}

function idsOf(ids: readonly string[]): EventId[] {
  if (ids.length > LIMITS.listedJobs) throw invalidArgument(`ids: exceeds the limit of ${LIMITS.listedJobs} ids`);
  return ids.map((id, at) => parseEventId(id, `ids[${at}]`));
}
