import { invalidArgument, LIMITS } from '../../base/index.js';
import { type EventId, parseEventId } from '../../event/index.js';
import { OPERATIONS } from '../../operations/index.js';
import type { Job } from '../../stream/index.js';
import { countOf } from '../read/read-request.js';
import type { Call, Dispatcher, StreamContext } from '../routing/dispatcher.js';
import type { GroupName } from './group-info.js';
import { requireAccess } from './group-scope.js';

export interface JobsRequest extends GroupName {
  /** Absent or 0 selects the maximum. */
  readonly limit?: number | undefined;
}

export interface JobSelection extends GroupName {
  /** Event ids. */
  readonly ids: readonly string[];
}

/** Lists, retries and parks the events that a consumer group or webhook has delivered and not yet settled. */
export class JobUseCases {
  /** Lists failed and declined events first. */
  readonly list: Call<JobsRequest, readonly Job[]>;
  /** Ends the backoff of the selected events, or of all if there are no ids. Returns their number. */
  readonly retry: Call<JobSelection, number>;
  /** Parks the selected events if they are retrying or declined, and returns their number. */
  readonly park: Call<JobSelection, number>;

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
  }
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
