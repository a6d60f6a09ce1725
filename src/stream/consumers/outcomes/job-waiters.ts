import { Semaphore, Wakeup, withTimeout } from '../../../async/index.ts';
import {
  type CounterSet,
  counter,
  FlotillaError,
  ignoreFailure,
  LIMITS,
  type Term,
  toFlotillaError,
} from '../../../base/index.ts';
import { type Event, formatEventId, sizeOf } from '../../../event/index.ts';
import { type ConsumerGroup, groupKey } from '../../../state-machines/stream/index.ts';
import { firstOf, retryIfOvertaken } from '../../base/stream-group.ts';
import { RETRIED } from '../../event-index/index.ts';
import type { LastBatch } from '../../lookup/event-lookup.ts';
import type { OpenEvent } from '../base/open-event.ts';
import type { OutcomeListener } from '../base/progress-committer.ts';
import { unknownGroup } from '../running/local-group.ts';
import type { ConsumersContext } from '../running/local-groups.ts';
import { type AwaitedJob, failed, findOutcome } from './find-outcome.ts';
import { respondedTo, type StoredResponse } from './job-responses.ts';
import { JobWatch } from './job-watch.ts';

interface WatchedGroup {
  /** The state that the last lookups have seen, or an earlier one. */
  state: ConsumerGroup;
  /** By the job's counter. */
  readonly watches: Map<number, Set<JobWatch>>;
}

/** Separate from the lookups of `job()`, which would otherwise queue behind thousands of waiters. */
const LOOKUPS_AT_ONCE = 2;
/** Each waiter of an unfinished job has its own lookup, so comparing it with all others would take quadratic time. */
const WATCHES_PER_LOOKUP = 256;

/**
 * The callers that wait for jobs, on the leader. A waiter is registered before its job is looked up, so it either finds
 * the outcome or is told of it. Acknowledgements end waits directly. Every other change causes another lookup.
 */
export class JobWaiters {
  private readonly context: ConsumersContext;
  private readonly groups = new Map<string, WatchedGroup>();
  private readonly lookups = new Semaphore(LOOKUPS_AT_ONCE);
  /** The watches that need the log, because they are in a lookup or read their response, with the number of reasons. */
  private readonly reading = new Map<JobWatch, number>();
  private readonly readEnded = new Wakeup();
  private seen: { readonly term?: Term; readonly changes: number; readonly firstCounter: number } | undefined;

  constructor(context: ConsumersContext) {
    this.context = context;
  }

  /** The caller must have confirmed the leadership. */
  watch(job: AwaitedJob, onClosed: () => void): JobWatch {
    const { group } = this.context.log;
    if (!group.isEstablishedLeader) throw leaderChanged();
    this.onTurn();
    const state = this.context.groups.stateOf(job.name);
    this.seen ??= this.now();
    const key = groupKey(job.name);
    const watched = this.groups.getOrInsertComputed(key, () => ({ state, watches: new Map() }));
    const ofJob = watched.watches.getOrInsert(job.id.counter, new Set());
    const watch: JobWatch = new JobWatch(job, () => {
      if (ofJob.delete(watch) && ofJob.size === 0) watched.watches.delete(job.id.counter);
      if (watched.watches.size === 0) this.groups.delete(key);
      if (this.groups.size === 0) this.seen = undefined;
      if (this.reading.delete(watch)) this.readEnded.wake();
      onClosed();
    });
    ofJob.add(watch);
    watch.checked = this.check(watch);
    return watch;
  }

  /** Yields the events of a response in pages, without those that were erased. */
  async *read(
    { job }: JobWatch,
    { events: range, isShared }: StoredResponse,
  ): AsyncGenerator<{ events: Event[]; rest?: StoredResponse }, void, undefined> {
    const { log, events } = this.context;
    const batch: LastBatch = {};
    let page: Event[] = [];
    let bytes = 0;
    for (let at = range[0]; at <= range[1]; at++) {
      if (log.slices.isDue) await log.slices.next();
      const event = await retryIfOvertaken(log.group, () => events.get(counter(at), log.slices, batch));
      if (event === undefined && at < firstOf(log.group).firstCounter)
        throw new FlotillaError(
          'POSITION_REMOVED',
          `job ${formatEventId(job.id)} has finished, but retention has deleted its response`,
        );
      if (event === undefined || (isShared && event.parentId?.counter !== job.id.counter)) continue;
      if (bytes >= LIMITS.readResponseBytes) {
        yield { events: page, rest: { events: [at, range[1]], isShared } };
        page = [];
        bytes = 0;
      }
      page.push(event);
      bytes += sizeOf(event) + LIMITS.readEventOverheadBytes;
    }
    yield { events: page };
  }

  /** Connects the progress of a consumer group's runner. */
  listenerOf(name: string): OutcomeListener {
    const key = groupKey(name);
    const { log } = this.context;
    const each = (events: readonly OpenEvent[], tell: (watch: JobWatch, open: OpenEvent) => void): void => {
      const watches = this.groups.get(key)?.watches;
      if (watches === undefined) return;
      for (const open of events) for (const watch of watches.get(open.jobCounter) ?? []) tell(watch, open);
    };
    return {
      markOf: (events, body) => {
        const jobs = events.map(({ jobCounter }) => jobCounter);
        return body === undefined ? { jobs: [] } : respondedTo(jobs, body);
      },
      isAwaited: (events) => {
        const watches = this.groups.get(key)?.watches;
        return watches !== undefined && events.some(({ jobCounter }) => watches.has(jobCounter));
      },
      acknowledged: (events, range) =>
        each(events, (watch, open) =>
          this.acknowledged(watch, open, range && { events: range, isShared: events.length > 1 }),
        ),
      parked: (events) => each(events, (watch) => void this.check(watch)),
      mayHaveSettled: (events) =>
        each(events, (watch) => {
          if (watch.known === 'unfinished') watch.known = 'visible';
          log.group.state.reached(log.group.tail.index).then(() => this.check(watch), ignoreFailure);
        }),
    };
  }

  /** Call when jobs may have been cancelled or released, in any consumer group. */
  changed(jobCounters: readonly number[]): void {
    for (const { watches } of this.groups.values())
      for (const each of jobCounters) for (const watch of watches.get(each) ?? []) void this.check(watch);
  }

  erase(counters: CounterSet): void {
    for (const watch of this.all()) {
      // A hidden job's waiter must not learn of the erasure.
      if (watch.known !== 'nothing' && counters.has(watch.job.id.counter))
        watch.report(failed('NOT_FOUND', watch.job, 'was erased'));
      else if (watch.places.some((place) => counters.has(place))) void this.check(watch);
    }
  }

  /** Resolves when the waiters that need events before `firstKept` have read them. A slow one delays only one call. */
  async beforeRemoval(firstKept: number): Promise<void> {
    const concerned = [...this.reading.keys()].filter(({ job }) => job.id.counter < firstKept);
    if (concerned.length === 0) return;
    const ended = async (): Promise<void> => {
      for (const watch of concerned) while (this.reading.has(watch)) await this.readEnded.wait();
    };
    await withTimeout(LIMITS.waiterRemovalDelayMs, ended(), this.context.clock);
    for (const watch of concerned) if (watch.hasEnded) this.reading.delete(watch);
    this.readEnded.wake();
  }

  onTurn(): void {
    const { seen } = this;
    if (seen === undefined) return;
    const now = this.now();
    this.seen = now;
    if (now.term !== seen.term) this.stop(leaderChanged());
    else if (now.changes !== seen.changes) for (const watched of this.groups.values()) this.follow(watched);
    if (now.firstCounter === seen.firstCounter) return;
    for (const watch of this.all())
      if (watch.places.some((place) => place < now.firstCounter && place >= seen.firstCounter)) void this.check(watch);
  }

  stop(error: FlotillaError): void {
    for (const watch of this.all()) watch.fail(error);
  }

  private now(): NonNullable<JobWaiters['seen']> {
    const { group } = this.context.log;
    const { changes } = group.state.machine.groups;
    return { ...(group.role === 'leader' && { term: group.term }), changes, firstCounter: firstOf(group).firstCounter };
  }

  private *all(groups: Iterable<WatchedGroup> = this.groups.values()): Iterable<JobWatch> {
    for (const { watches } of groups) for (const ofJob of watches.values()) yield* ofJob;
  }

  private follow(watched: WatchedGroup): void {
    const before = watched.state;
    const state = this.context.log.group.state.machine.groups.get(before.name);
    watched.state = state ?? before;
    const affectsAll = state?.generation !== before.generation || state.settings.filter !== before.settings.filter;
    if (!affectsAll && state.ledger === before.ledger) return;
    for (const watch of this.all([watched])) {
      if (state === undefined) watch.fail(unknownGroup(watch.job.name));
      else if (affectsAll || (watch.state ?? 'missed') === 'missed') void this.check(watch);
    }
  }

  private acknowledged(watch: JobWatch, open: OpenEvent, response: StoredResponse | undefined): void {
    const { id, scope } = watch.job;
    const { event } = open;
    if (watch.hasEnded || open.isErased || event.id.actor !== id.actor || scope?.matches(event.namespace) === false)
      return;
    if (response !== undefined) this.count(watch, 1);
    watch.report({ kind: 'finished', response });
  }

  /** Never rejects. */
  private async check(watch: JobWatch): Promise<void> {
    if (watch.hasEnded) return;
    const { log, groups } = this.context;
    this.count(watch, 1);
    try {
      await log.index.admit(RETRIED);
      await groups.catchUp(watch.job.name);
      await this.lookups.run(async () => {
        if (watch.hasEnded) return;
        const alike = this.alike(watch);
        const finding = await findOutcome(this.context, watch.job, () => watch.known);
        // A deposed leader has missed outcomes, which may look like losses.
        this.onTurn();
        if (finding.kind !== 'finished') return watch.report(finding);
        for (const each of alike.filter(({ hasEnded }) => !hasEnded)) {
          this.count(each, 1);
          each.report(finding);
        }
      });
    } catch (error) {
      watch.fail(toFlotillaError(error));
    }
    this.count(watch, -1);
  }

  /** The watches for which a lookup that starts now would be the same. It can read megabytes of a response. */
  private alike(watch: JobWatch): JobWatch[] {
    const { name, id, scope } = watch.job;
    const isSame = ({ job, known }: JobWatch): boolean =>
      job.id.actor === id.actor && job.scope === scope && known === watch.known;
    const ofJob = this.groups.get(groupKey(name))?.watches.get(id.counter) ?? [];
    return [...new Set([watch, ...Iterator.from(ofJob).take(WATCHES_PER_LOOKUP).filter(isSame)])];
  }

  private count(watch: JobWatch, change: number): void {
    const reasons = (this.reading.get(watch) ?? 0) + change;
    if (reasons > 0) this.reading.set(watch, reasons);
    else if (this.reading.delete(watch)) this.readEnded.wake();
  }
}

function leaderChanged(): FlotillaError {
  return new FlotillaError('NOT_LEADER', "this node is no longer the stream's leader; wait for the job again");
}
