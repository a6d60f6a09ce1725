import { runSliced, SerialQueue } from '../../async/index.ts';
import { actorId, counter, FlotillaError, invalidArgument, type Work } from '../../base/index.ts';
import { compileStoredFilter, type Filter, openingBody, type PackedBody } from '../../codecs/index.ts';
import { type Event, excerpt } from '../../event/index.ts';
import type { JobCheck, JobClaim, JobSearch, JobTerms, StoredFilter } from '../../state-machines/stream/index.ts';
import { TASKS_PATH, taskOfGroup } from '../../tasks/index.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import { deadLettersIn } from './event-checks.ts';

export type SearchJob = (group: string, namespace: string) => Promise<JobSearch>;

/** Events get their ids only when the batch is appended, and no filter tests them. */
const NO_ID = { counter: counter(1), actor: actorId(1) };
const EVENTS_AT_ONCE = 64;

/** Looks up the facts that `JobAdmission` needs to decide on a batch of jobs. */
export class JobChecks {
  private readonly options: StreamOptions;
  private readonly search: SearchJob;
  private readonly compiled = new WeakMap<StoredFilter, Filter>();
  /** Keeps a small batch from overtaking a large one. The node's append window limits its length. */
  private readonly queue = new SerialQueue();

  constructor(options: StreamOptions, search: SearchJob) {
    this.options = options;
    this.search = search;
  }

  /** `body` is the batch as it would be stored, with its dead letters. */
  async claim(terms: JobTerms, body: PackedBody): Promise<JobClaim> {
    const { group } = this.options;
    if (group.role !== 'leader') return { terms };
    const { term } = group;
    // A replaced leader could return a job that has finished, and a new one could miss a job.
    if (terms.unique) await group.confirmReadIndex();
    const { namespace, ...check } = await this.queue.run(() => this.check(terms.group, body));
    if (!terms.unique || check.refusal !== undefined) return { terms, check: { term, ...check } };
    return { terms, check: { term, ...check, search: await this.search(terms.group, namespace) } };
  }

  private async check(name: string, body: PackedBody): Promise<Omit<JobCheck, 'term'> & { namespace: string }> {
    const { group, budget } = this.options;
    const state = group.state.machine.groups.get(name);
    if (state === undefined)
      return { filter: undefined, generation: undefined, namespace: '', refusal: missingGroup(name) };
    const { filter } = state.settings;
    const selection = await runSliced(budget.slices, this.selecting(name, filter, body));
    return { filter, generation: state.generation, ...selection };
  }

  /** Also returns the namespace of the first event. */
  private *selecting(
    name: string,
    stored: StoredFilter,
    { body }: PackedBody,
  ): Work<{ namespace: string; refusal?: FlotillaError }> {
    const filter = this.compiled.getOrInsertComputed(stored, compileStoredFilter);
    const reader = yield* openingBody(body);
    const namespace = reader.namespaceOf(0);
    const nowMs = this.options.clock.utcMs();
    const [dead] = deadLettersIn(reader);
    if (dead !== undefined) return { namespace, refusal: invalidJob(dead, reader.eventAt(dead, NO_ID, nowMs)) };
    for (let position = 0; position < reader.count; position++) {
      const isSelected =
        filter.namespaces.matches(reader.namespaceOf(position)) &&
        (filter.condition === undefined || (yield* filter.condition(reader.eventAt(position, NO_ID, nowMs))));
      if (!isSelected) return { namespace, refusal: unselected(name, position, reader.namespaceOf(position)) };
      if ((position + 1) % EVENTS_AT_ONCE === 0) yield;
    }
    return { namespace };
  }
}

function missingGroup(name: string): FlotillaError {
  const remedy = 'check the name, or create the group or start a worker with a filter, which needs consume permission';
  return new FlotillaError('NOT_FOUND', `consumer group "${name}" not found; nothing was appended: ${remedy}`);
}

/** Does not quote the filter, which the caller may have no permission to read. */
function unselected(name: string, position: number, namespace: string): FlotillaError {
  const isTask = namespace.startsWith(`${TASKS_PATH}${taskOfGroup(name)}/`);
  const remedy = isTask ? 'the names of tasks must differ in more than case' : "change the event or the group's filter";
  return invalidArgument(
    `events[${position}]: consumer group "${name}" does not select this event in ${excerpt(namespace)}, so it would ` +
      `never run; nothing was appended: ${remedy}`,
  );
}

function invalidJob(position: number, { metadata }: Event): FlotillaError {
  const reason = metadata?.get('dead-reason') ?? 'it is invalid';
  return new FlotillaError(
    'SCHEMA_VIOLATION',
    `events[${position}]: ${reason}; nothing was appended, because a dead letter would never run as a job`,
  );
}
