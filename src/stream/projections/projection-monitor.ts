import { runSliced, withTimeout } from '../../async/index.ts';
import { FlotillaError, LIMITS, type ProjectionState } from '../../base/index.ts';
import { compileStoredFilter } from '../../codecs/index.ts';
import { type Event, formatEventId } from '../../event/index.ts';
import {
  acceptsGap,
  type CounterRange,
  checkpointCounter,
  type Projection,
  type ProjectionFailure,
  resumableCounter,
  type StoredFilter,
} from '../../state-machines/stream/index.ts';
import { firstOf } from '../base/stream-group.ts';
import { type CountedLog, scanToCount } from '../consumers/base/tally.ts';
import type { StreamOptions } from '../context/stream-options.ts';
import type { EventIndex } from '../event-index/index.ts';
import { TagGate, type TagSource } from '../lookup/tag-gate.ts';
import type { CheckpointCommitter } from './checkpoint-committer.ts';
import type { Projections } from './projections.ts';

export interface RunningBatch {
  readonly firstId: string;
  readonly events: number;
  readonly runningMs: number;
}

export interface FailureInfo extends Pick<ProjectionFailure, 'eventId' | 'sinceMs'> {
  /** The error message. Empty if the failure was reported to an earlier leader, or may quote an erased event. */
  readonly message: string;
  readonly stack?: string;
  readonly lastMs: number;
  readonly attempts: number;
  readonly endsRun?: true;
}

/** See `ProjectionHealth` in proto/flotilla/v1/projection_service.proto. */
export interface ProjectionHealth {
  readonly state: ProjectionState;
  readonly lag: number;
  readonly stalledMs: number;
  readonly rebuild: { readonly done: number; readonly total: number } | undefined;
  readonly batch: RunningBatch | undefined;
}

/** The progress of a search: no event after `after`, up to `through`, matches the filter. */
interface Cleared {
  readonly filter: StoredFilter;
  readonly after: number;
  through: number;
  /** The timestamp of the matching event that follows `through`, if the last search found one. */
  nextMs?: number | undefined;
  searching?: Promise<void> | undefined;
}

/** The state of one generation of a projection that is not replicated, and that only the leader has. */
interface Observed {
  readonly generation: number;
  cleared?: Cleared;
  movedMs?: number;
  heartbeats?: { readonly epoch: number; readonly count: number };
  /** The failed attempt read its events after the log index `epoch`. */
  error?: Omit<FailureInfo, 'eventId'> & { readonly epoch: number };
  batch?: { readonly epoch: number; readonly atMs: number; readonly running: RunningBatch } | undefined;
}

/** Determines on the leader how far each projection has come, and whether it can continue. */
export class ProjectionMonitor {
  private readonly options: Pick<StreamOptions, 'group' | 'clock' | 'budget'>;
  private readonly log: CountedLog;
  private readonly projections: Projections;
  private readonly checkpoints: CheckpointCommitter;
  private readonly tags: TagSource;
  private readonly observed = new Map<string, Observed>();

  constructor(
    options: ProjectionMonitor['options'],
    index: EventIndex,
    projections: Projections,
    checkpoints: CheckpointCommitter,
    tags: TagSource,
  ) {
    const { group, budget } = options;
    this.options = options;
    // Each search ends at its first result.
    this.log = {
      group,
      index,
      slices: budget.slices,
      countingReads: budget.countingReads,
      tenantCounts: budget.tenantCounts,
      withAddedTags: true,
      limit: 1,
    };
    this.projections = projections;
    this.checkpoints = checkpoints;
    this.tags = tags;
  }

  /** Commits a deferred checkpoint. Call this before reporting it or basing a change on it. */
  catchUp(projection: Projection): Promise<void> {
    const end = this.options.group.state.machine.lastCounter;
    return this.checkpoints.catchUp(projection, async (now) => (await this.search(now)).through < end);
  }

  /** False if the stream was restored since without an ancestry record, so that ids may have been reused. */
  sharesHistory({ incarnation }: Projection): boolean {
    const { group } = this.options;
    return incarnation === group.incarnation || group.state.machine.ancestry.descendsFrom(incarnation);
  }

  /** See `ProjectionDetails.heartbeats` in proto/flotilla/v1/projection_service.proto. */
  heartbeatsOf(projection: Projection): number {
    const { heartbeats } = this.observedOf(projection);
    return heartbeats?.epoch === projection.epoch ? heartbeats.count : 0;
  }

  countHeartbeat(projection: Projection): void {
    this.observedOf(projection).heartbeats = { epoch: projection.epoch, count: this.heartbeatsOf(projection) + 1 };
  }

  isMismatched(projection: Projection): boolean {
    return !this.sharesHistory(projection) || projection.failure?.isMismatch === true;
  }

  /** If the search for the next event takes too long, the lag is an upper bound, and the search continues. */
  async healthOf(
    projection: Projection,
    isLeased = this.projections.isLeased(projection, projection.leaseMs),
  ): Promise<ProjectionHealth> {
    const { clock, group } = this.options;
    const { pending, build, missed } = projection;
    const { lastCounter: end, ancestry } = group.state.machine;
    const { firstCounter } = firstOf(group);
    const batch = isLeased ? this.batchOf(projection) : undefined;
    const stuck = (state: ProjectionState, lag: number): ProjectionHealth => {
      return { state, lag: Math.max(1, lag), stalledMs: 0, rebuild: undefined, batch };
    };
    if (this.isMismatched(projection)) return stuck('mismatched', ancestry.count(firstCounter, end));
    const isOvertaken = this.isOvertaken(projection);
    // An active instance may have read the removed events already. If it has not, it releases its lease.
    if (isOvertaken && !isLeased)
      return stuck('events-missing', ancestry.count(checkpointCounter(projection.checkpoint) + 1, end));
    const { through, nextMs } = await this.search(projection);
    const position = isOvertaken ? checkpointCounter(projection.checkpoint) : Math.min(through, end);
    const { movedMs = Number.NEGATIVE_INFINITY } = this.observedOf(projection);
    const waitedMs = nextMs === undefined ? 0 : Math.min(clock.utcMs() - nextMs, clock.nowMs() - movedMs);
    const isNew = pending === 'create' || pending === 'rebuild';
    // The search runs ahead of the instance, so only the checkpoint counts as progress.
    const rebuild =
      build !== undefined && (isNew || position < build.to)
        ? {
            done: ancestry.count(build.from + 1, Math.min(checkpointCounter(projection.checkpoint), build.to)),
            total: ancestry.count(build.from + 1, build.to),
          }
        : undefined;
    let state: ProjectionState = rebuild === undefined ? 'running' : 'rebuilding';
    if (!isLeased) state = isNew ? 'not-started' : 'stopped';
    if (missed !== undefined) state = 'events-missing';
    if (this.failureOf(projection) !== undefined) state = 'failing';
    const lag = Math.max(ancestry.count(position + 1, end), missed === undefined ? 0 : 1);
    return { state, lag, stalledMs: Math.max(0, Math.round(waitedMs)), rebuild, batch };
  }

  failureOf(projection: Projection): FailureInfo | undefined {
    if (projection.failure === undefined) return undefined;
    const { eventId, sinceMs, through, isMismatch } = projection.failure;
    const { error, cleared } = this.observedOf(projection);
    // If the failed events were erased, no commit ends the failure until a later event matches.
    const position = checkpointCounter(projection.checkpoint);
    const last = checkpointCounter(through);
    const isGone = cleared?.filter === projection.filter && cleared.after <= position && last <= cleared.through;
    if (isGone && position < last && !isMismatch && !this.isOvertaken(projection)) return undefined;
    if (error?.sinceMs !== sinceMs) return { eventId, sinceMs, message: '', lastMs: sinceMs, attempts: 0 };
    const { epoch, ...known } = error;
    const mayQuoteErased = !isMismatch && epoch < this.options.group.state.machine.erasureIndex;
    return { eventId, ...known, ...(mayQuoteErased && { message: '', stack: '' }) };
  }

  /**
   * Records a failed attempt. Writes to the log only if the failed batch differs from the one that failed last time.
   */
  async failed(
    projection: Projection,
    report: Omit<ProjectionFailure, 'sinceMs'> & Pick<FailureInfo, 'endsRun' | 'stack'>,
    message: string,
  ): Promise<void> {
    const { name, epoch, failure: known } = projection;
    const lastMs = Math.round(this.options.clock.utcMs());
    const { sinceMs = lastMs, attempts = 0 } = this.failureOf(projection) ?? {};
    const { eventId, through, isMismatch, endsRun, stack } = report;
    const error = { epoch, message, sinceMs, lastMs, attempts: attempts + 1, ...(stack && { stack }) };
    this.observedOf(projection).error = endsRun ? { endsRun, ...error } : error;
    const isSame = known?.eventId === eventId && known.through === through && known.isMismatch === isMismatch;
    if (isSame && known.sinceMs === sinceMs) return;
    await this.projections.change({ action: 'note', name, epoch, failure: { eventId, through, isMismatch, sinceMs } });
  }

  /** Records that the checkpoint has moved, or that a generation has begun. */
  moved(projection: Projection): void {
    this.observedOf(projection).movedMs = this.options.clock.nowMs();
  }

  /** Records what the active instance is doing. */
  working(projection: Projection, running: RunningBatch | undefined): void {
    const atMs = this.options.clock.nowMs();
    this.observedOf(projection).batch = running && { epoch: projection.epoch, atMs, running };
  }

  /**
   * Called before retention removes the events before `firstKept`. For each projection that needs none of these events,
   * records that fact in the log, because it cannot be determined afterwards. One record covers everything up to the
   * next matching event.
   */
  async recordIdle(firstKept: number): Promise<void> {
    const { projections } = this.options.group.state.machine;
    const behind = projections.filter(({ checkpoint }) => checkpointCounter(checkpoint) < firstKept - 1);
    if (behind.length > 0) await Promise.all(behind.map((projection) => this.catchUp(projection)));
    const note = async (projection: Projection): Promise<void> => {
      const { name, epoch, checkpoint, idle } = projection;
      const position = checkpointCounter(checkpoint);
      const isWithin = idle !== undefined && idle.after <= position && position <= idle.through;
      if ((isWithin ? idle.through : position) >= firstKept - 1) return;
      if (acceptsGap(projection) || this.isOvertaken(projection)) return;
      const { through } = await this.search(projection);
      if (through < firstKept - 1) return;
      const after = isWithin ? idle.after : position;
      await this.projections.change({ action: 'note', name, epoch, idle: { after, through } });
    };
    await Promise.all(this.options.group.state.machine.projections.map(note));
  }

  async matches(filter: StoredFilter, event: Event): Promise<boolean> {
    const { namespaces, condition } = compileStoredFilter(filter);
    if (!namespaces.matches(event.namespace)) return false;
    return condition === undefined || (await runSliced(this.log.slices, condition(event)));
  }

  /** Returns the id of the first event in a range that matches `added`, but not the previous filter. */
  async findAdded(
    added: StoredFilter,
    previous: StoredFilter,
    range: CounterRange,
    isOpen: (event: Event) => boolean = () => true,
  ): Promise<string | undefined> {
    const { namespaces } = compileStoredFilter(previous);
    let found: Event | undefined;
    await scanToCount(this.log, compileStoredFilter(added), range, ({ events }) => {
      found = events.find((event) => !namespaces.matches(event.namespace) && isOpen(event));
      return found === undefined;
    });
    return found && formatEventId(found.id);
  }

  /** Whether retention may have removed a matching event after the checkpoint. */
  private isOvertaken(projection: Projection): boolean {
    const resumable = resumableCounter(projection, firstOf(this.options.group).firstCounter);
    return !acceptsGap(projection) && checkpointCounter(projection.checkpoint) < resumable;
  }

  /** Searches the retained events after the checkpoint for one that matches, continuing where the last search ended. */
  private async search(projection: Projection): Promise<Cleared> {
    const { filter, checkpoint } = projection;
    const observed = this.observedOf(projection);
    const position = checkpointCounter(checkpoint);
    const known = observed.cleared;
    const isValid = known?.filter === filter && known.after <= position && position <= known.through;
    const cleared = isValid ? known : { filter, after: position, through: position };
    observed.cleared = cleared;
    const search = async (): Promise<void> => {
      // A search that is already running may end before events that exist now.
      await cleared.searching;
      cleared.searching ??= this.extend(cleared).finally(() => {
        cleared.searching = undefined;
      });
      await cleared.searching;
    };
    await withTimeout(LIMITS.projectionSearchMs, search(), this.options.clock);
    return cleared;
  }

  private async extend(cleared: Cleared): Promise<void> {
    const end = this.options.group.state.machine.lastCounter;
    if (cleared.through >= end) return;
    try {
      const filter = compileStoredFilter(cleared.filter);
      // The projection waits at an untagged event, which may turn out to match.
      const blocker = await new TagGate(this.tags, filter, {}).first(cleared.through, end, this.log.slices);
      const last = (blocker?.event.id.counter ?? end + 1) - 1;
      if (last <= cleared.through) return;
      await scanToCount(this.log, filter, [cleared.through + 1, last], (step) => {
        const [next] = step.events;
        cleared.through = next === undefined ? step.through : next.id.counter - 1;
        cleared.nextMs = next?.timestampMs;
        return next === undefined;
      });
    } catch (error) {
      // The events that could not be read count as unhandled.
      if (!(error instanceof FlotillaError)) throw error;
    }
  }

  private batchOf(projection: Projection): RunningBatch | undefined {
    const { batch } = this.observedOf(projection);
    if (batch?.epoch !== projection.epoch) return undefined;
    const { firstId, events, runningMs } = batch.running;
    return { firstId, events, runningMs: runningMs + Math.round(this.options.clock.nowMs() - batch.atMs) };
  }

  private observedOf({ name, generation }: Projection): Observed {
    const known = this.observed.get(name);
    if (known?.generation === generation) return known;
    // A call that began before a reset must not replace what is known about the new generation.
    if (known !== undefined && known.generation > generation) return { generation };
    for (const each of this.observed.keys()) if (this.projections.get(each)?.name !== each) this.observed.delete(each);
    const observed = { generation };
    this.observed.set(name, observed);
    return observed;
  }
}
