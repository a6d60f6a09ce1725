import { SerialQueue, withTimeout } from '../../async/index.ts';
import { ignoreFailure, LIMITS } from '../../base/index.ts';
import { openBody, packBody } from '../../codecs/index.ts';
import {
  canonicalTags,
  type Event,
  movedCopy,
  type NewEvent,
  Ordering,
  parkedEventOf,
  sizeOf,
  withAddedTags,
} from '../../event/index.ts';
import type { Proposed } from '../../state-machines/index.ts';
import {
  type ConsumerGroup,
  type CounterRange,
  groupKey,
  hasRetention,
  type Progress,
  waitsForJobs,
} from '../../state-machines/stream/index.ts';
import type { SubmittedBatch } from '../base/ports.ts';
import { firstOf } from '../base/stream-group.ts';
import { scanJobs, setOfKind } from './backlog/unfinished-jobs.ts';
import { parkedCopies, parkedNamespaces } from './base/parked.ts';
import type { AppendProgress } from './base/progress-committer.ts';
import type { ConsumersContext } from './running/local-groups.ts';

/** The parked copies of a consumer group up to the counter `through`. */
interface Measured {
  readonly erasureIndex: number;
  readonly through: number;
  readonly first?: number | undefined;
  readonly bytes: number;
}

/** Appends parked copies again at the end of the log, on the leader, so that retention can pass them. */
export class ParkedMoves {
  private readonly context: ConsumersContext;
  /** By the state's `unparked`, which is replaced whenever a copy stops being parked. */
  private readonly measured = new WeakMap<object, Measured>();
  private readonly parking = new Set<Promise<unknown>>();
  /** Keeps the copies in order while their tags are looked up. */
  private readonly tagging = new SerialQueue();
  private running: { readonly key: string; readonly ended: Promise<unknown> } | undefined;

  constructor(context: ConsumersContext) {
    this.context = context;
  }

  /** Returns the first parked copy and the size of all. Stops counting once the size exceeds `maxBytes`. */
  async measure(state: ConsumerGroup, maxBytes: number): Promise<Pick<Measured, 'first' | 'bytes'>> {
    const { log } = this.context;
    const { erasureIndex, lastCounter } = log.group.state.machine;
    const { firstCounter } = firstOf(log.group);
    const { unparked } = state;
    const known = this.measured.get(unparked);
    const isValid = known?.erasureIndex === erasureIndex && (known.first ?? firstCounter) >= firstCounter;
    let measured: Measured = isValid ? known : { erasureIndex, through: 0, bytes: 0 };
    if (measured.bytes > maxBytes) return measured;
    const range = [Math.max(firstCounter, measured.through + 1), lastCounter] as const;
    await scanJobs(log, state, 'parked', range, ({ events: copies, through }) => {
      const bytes = copies.reduce((sum, copy) => sum + sizeOf(copy), measured.bytes);
      measured = { erasureIndex, through, bytes, first: measured.first ?? copies[0]?.id.counter };
      return bytes <= maxBytes;
    });
    this.measured.set(unparked, measured);
    return measured;
  }

  /** Moves all copies of a consumer group. If an earlier move was interrupted, only completes that one. */
  move(name: string): Promise<void> {
    return this.exclusively(name, true);
  }

  /** Completes an interrupted move, before which the copies are out of order. */
  async complete(name: string): Promise<void> {
    const { groups } = this.context.log.group.state.machine;
    if (groups.get(name)?.movingThrough !== undefined) await this.exclusively(name, false);
  }

  /** Appends a new parked copy, but not between two batches of a move. */
  park(append: AppendProgress, progress: Progress, batch: SubmittedBatch): Promise<Proposed> {
    const { log, clock } = this.context;
    const parkNow = (): Promise<Proposed> => this.parkBetweenMoves(append, progress, batch);
    if (log.group.state.machine.groups.get(progress.group)?.movingThrough === undefined) return parkNow();
    // The caller may hold a lock that the move needs. After the timeout, only the order of replays suffers.
    const completed = this.complete(progress.group).catch(ignoreFailure);
    return withTimeout(LIMITS.parkedMoveWaitMs, completed, clock).then(parkNow);
  }

  private parkBetweenMoves(append: AppendProgress, progress: Progress, batch: SubmittedBatch): Promise<Proposed> {
    if (this.running?.key === groupKey(progress.group))
      return this.running.ended.then(() => this.parkBetweenMoves(append, progress, batch));
    const { links, settings } = this.context.log.group.state.machine;
    const mayLoseTags = links !== undefined && hasRetention(settings) && waitsForJobs(settings);
    const parked = mayLoseTags
      ? this.tagging.run(() => this.tagged(progress.group, batch)).then((tagged) => append(progress, tagged))
      : append(progress, batch);
    const ended = parked.catch(ignoreFailure).finally(() => this.parking.delete(ended));
    this.parking.add(ended);
    return parked;
  }

  private exclusively(name: string, mayStart: boolean): Promise<void> {
    const { groups, withoutRevisions } = this.context;
    const move = async (): Promise<void> => {
      const moved = Promise.all(this.parking)
        .then(() => this.moveAll(name, mayStart))
        .finally(() => {
          this.running = undefined;
        });
      this.running = { key: groupKey(name), ended: moved.catch(ignoreFailure) };
      await moved;
    };
    return withoutRevisions(() => groups.parkedChanges.run(move));
  }

  private async moveAll(name: string, mayStart: boolean): Promise<void> {
    const { log, groups } = this.context;
    const { group } = log;
    const { term } = group;
    await group.confirmReadIndex();
    const state = group.state.machine.groups.get(name);
    if (state === undefined || (state.movingThrough === undefined && !mayStart)) return;
    const { movingThrough = group.state.machine.lastCounter } = state;
    // The counters of a batch are known only when it is committed, so the next update records them.
    let moved: CounterRange[] = [];
    for await (const copies of this.batchesOf(state, movingThrough)) {
      const count = copies.length;
      const body = packBody(await this.withTags(state, copies, movedCopy));
      const unparking = { copies: [[1, copies.at(-1)?.id.counter ?? 1]] as const, count, lost: 0, isReplay: false };
      const progress = { unparking, parked: count, movingThrough, moved };
      const { firstCounter } = await groups.commit(term, state, progress, { body, isOwn: true });
      moved = [[firstCounter, firstCounter + count - 1]];
    }
    const { index } = await groups.commit(term, state, { movingThrough: 0, moved });
    await group.state.reachedByProposal(index);
  }

  private async *batchesOf(state: ConsumerGroup, last: number): AsyncGenerator<readonly Event[], void, undefined> {
    const { log } = this.context;
    let batch: Event[] = [];
    let bytes = 0;
    for (const range of setOfKind(state, 'parked', firstOf(log.group).firstCounter, last).ranges)
      for await (const page of parkedCopies(log, state.name, range))
        for (const copy of page) {
          if (batch.length > 0 && bytes + sizeOf(copy) > LIMITS.parkedMoveBatchBytes) {
            yield batch;
            batch = [];
            bytes = 0;
          }
          // A view would keep the copy's whole record in memory.
          batch.push({ ...copy, data: Uint8Array.from(copy.data) });
          bytes += sizeOf(copy);
        }
    if (batch.length > 0) yield batch;
  }

  /** The link record of a job's added tags can precede its parked copy, and would then expire before it. */
  private async tagged(name: string, batch: SubmittedBatch): Promise<SubmittedBatch> {
    const { machine } = this.context.log.group.state;
    const state = machine.groups.get(name);
    const reader = openBody(batch.body.body);
    if (state === undefined || reader.count !== 1 || !parkedNamespaces(name).matches(reader.namespaceOf(0)))
      return batch;
    const copy = reader.eventAt(0, { counter: machine.nextCounter, actor: this.context.log.group.self }, 0);
    return { ...batch, body: packBody(await this.withTags(state, [copy], (each) => each)) };
  }

  /** Makes the tags that were added to the copies or their jobs part of the copies. */
  private async withTags(
    { settings }: ConsumerGroup,
    copies: readonly Event[],
    convert: (copy: Event) => NewEvent,
  ): Promise<NewEvent[]> {
    const { index, slices } = this.context.log;
    const countersOf = ({ id, parentId = id }: Event): number[] => [id.counter, parentId.counter];
    const wanted = new Set(copies.flatMap(countersOf));
    const first = Math.min(...wanted);
    const last = Math.max(...wanted);
    const links = await index.links.between(first, last, slices, (counter) => wanted.has(counter));
    const ordering = new Ordering(settings.orderBy);
    return copies.map((copy) => {
      const added = countersOf(copy).flatMap((counter) => links.get(counter) ?? []);
      if (added.length === 0) return convert(copy);
      const { event } = parkedEventOf(copy);
      const changesKey = (tag: string): boolean =>
        ordering.keyOf({ ...event, tags: canonicalTags([...(event.tags ?? []), tag]) }) !== ordering.keyOf(event);
      return convert(withAddedTags(copy, added, changesKey));
    });
  }
}
