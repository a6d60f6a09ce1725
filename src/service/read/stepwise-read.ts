import { runSliced } from '../../async/index.js';
import { advanced, FlotillaError, finish, ignoreFailure, type LogIndex, logIndex } from '../../base/index.js';
import { BATCH_HEADER_BYTES, plainLengthOf, type StoredBatch, sizeOf } from '../../event/index.js';
import { hasRetention } from '../../machine/stream/index.js';
import type { Listener, LogMatches, Search, Stream } from '../../stream/index.js';
import { type LogRecord, selectByNamespaces } from '../../wire/index.js';
import type { LatestEvents } from './latest-events.js';
import { ReadChunks, ReaderStalled } from './read-chunks.js';
import { keptFrom, lastCounterAt } from './read-position.js';
import { batchesIn, eventsIn, isScan, selecting, stepBack } from './read-range.js';
import type { ReadPlan, ReadRange, ReadSink } from './read-request.js';
import { memoryOf, type Reader } from './read-resources.js';
import type { FanOut, SharedTails } from './shared-tails.js';
import { ThreadedScan } from './threaded-scan.js';

export interface ReadParts {
  readonly stream: Stream;
  readonly plan: ReadPlan;
  readonly sink: ReadSink;
  readonly reader: Reader;
  readonly tails: SharedTails;
  readonly onSent: (events: number, bytes: number) => void;
}

/** Sends a range of any size with flow control, and then follows the stream if the read is a tail. */
export class StepwiseRead {
  private readonly stream: Stream;
  private readonly plan: ReadPlan;
  private readonly sink: ReadSink;
  private readonly reader: Reader;
  private readonly tails: SharedTails;
  private readonly chunks: ReadChunks;
  private readonly matching: Search;
  /** Undefined if the read neither evaluates `where` nor encodes plain events. */
  private readonly threaded: ThreadedScan | undefined;
  /** The index of the record that holds the first unsent event. */
  private at = logIndex(0);
  /** The counter of the last checkpoint that was sent. */
  private checkpoint = 0;
  /** The bytes processed since the last check of the time slice. */
  private worked = 0;
  /** The last applied erasure when the current step began. */
  private erasureIndex = 0;

  constructor({ stream, plan, sink, reader, tails, onSent }: ReadParts) {
    this.stream = stream;
    this.plan = plan;
    this.sink = sink;
    this.reader = reader;
    this.tails = tails;
    this.chunks = new ReadChunks(plan, sink, reader, onSent);
    this.matching = stream.search(plan.filter, { backwards: plan.backwards, limit: plan.limit, slices: reader });
    if (!plan.hasWhere && (plan.packed || sink.encoded === undefined)) return;
    this.threaded = new ThreadedScan(plan, reader, {
      backwards: plan.backwards,
      format: this.chunks.format,
      incarnation: stream.group.incarnation,
      onChunk: (chunk) => this.chunks.addEncoded(chunk),
    });
  }

  async run(range: ReadRange, latest: LatestEvents | undefined): Promise<void> {
    if (isScan(this.stream, this.plan, range)) this.reader.expectScan();
    try {
      await this.send(range, latest);
    } catch (error) {
      // Send the events that precede the corruption.
      if (error instanceof FlotillaError && error.code === 'DATA_LOSS') await this.chunks.flush();
      throw error;
    }
  }

  private async send(range: ReadRange, latest: LatestEvents | undefined): Promise<void> {
    const { plan } = this;
    let next = logIndex(Math.max(range.first, range.last + 1));
    if (latest !== undefined) await this.sendLatest(latest);
    else if (plan.backwards) await this.sendBackwards(range);
    else next = await this.sendThrough(range, range.first, range.last);
    if (!plan.tail || this.chunks.isDone) return;
    const follow = async (listener?: Listener): Promise<void> => {
      await this.sink.send({ kind: 'caught-up' });
      const run = (fanOut?: FanOut): Promise<void> => this.follow(range, next, listener, fanOut);
      const isEndless = plan.limit === Number.POSITIVE_INFINITY && plan.projectionEpoch === undefined;
      const canShare = !plan.packed && plan.sinceMs === 0 && isEndless;
      await (canShare ? this.tails.with(this.stream, plan.filterKey(), plan.filter, run) : run());
    };
    await (plan.nonDurable ? this.stream.listeners.with(plan.filter, follow) : follow());
  }

  /** Sends the committed records from `first` through `last`. Returns the index after the last one sent. */
  private async sendThrough(range: ReadRange, first: LogIndex, last: LogIndex, fanOut?: FanOut): Promise<LogIndex> {
    const { projectionEpoch } = this.plan;
    if (projectionEpoch !== undefined) await this.stream.projections.requireEpoch(projectionEpoch, last);
    let next = first;
    while (next <= last && !this.chunks.isDone) {
      this.reader.requireConnected();
      if (this.reader.isDue) await this.reader.next();
      const rest = this.restOf(range);
      // Only a search applies added tags.
      const isAsStored = next > this.stream.index.links.lastIndex;
      const cached = isAsStored ? this.sendCached(rest, next, last) : undefined;
      if (cached !== undefined) return cached;
      this.erasureIndex = this.stream.state.erasureIndex;
      next = await keptFrom(this.stream, next, rest.afterCounter);
      if (next > last) break;
      const shared =
        isAsStored && fanOut?.isWorthwhile === true ? await this.sendShared(rest, next, fanOut) : undefined;
      next = shared ?? (await this.untilStalled(() => this.sendSome(rest, next, last)));
    }
    return next;
  }

  /** An erasure also hides expired events, so a step that it overlaps must check retention again. */
  private get isErasureNew(): boolean {
    return this.stream.state.erasureIndex !== this.erasureIndex;
  }

  /** Sends one step shared with other tails. Returns the next index, or undefined if no shared step applies. */
  private async sendShared(range: ReadRange, from: LogIndex, fanOut: FanOut): Promise<LogIndex | undefined> {
    const step = await fanOut.stepFrom(from, this.reader);
    await this.tails.turn();
    if (this.reader.isDue) await this.reader.next();
    if (step === undefined || this.isErasureNew) return undefined;
    const { events, bytes, next } = step;
    const [first] = events;
    if (first === undefined) return next;
    if (first.id.counter <= range.afterCounter) return undefined;
    // Do not await here, because a stalled reader would keep the step in memory.
    return this.sink.whenOpen?.()?.then(() => from) ?? this.chunks.sendWhole(events, bytes)?.then(() => next) ?? next;
  }

  /** Sends one step and returns the next index. */
  private async sendSome(range: ReadRange, next: LogIndex, last: LogIndex): Promise<LogIndex> {
    this.at = next;
    // Events from the index carry no log time, so a tail that starts at a time checks each new record itself.
    const mustScan = this.plan.sinceMs > 0 && last > range.last;
    const found = await (mustScan ? this.matching.scan({ from: next, to: last }) : this.matching.next(next, last));
    if (this.isErasureNew) await keptFrom(this.stream, next, range.afterCounter);
    await this.sendMatches(range, found);
    return advanced(next, logIndex(found.through + 1), 'a read');
  }

  /**
   * Runs a step and flushes its results, which would otherwise keep their records in memory until the next step. If the
   * reader stalls, releases the records, waits for the reader and returns the index to resume from.
   */
  private async untilStalled(step: () => Promise<LogIndex>): Promise<LogIndex> {
    if (this.reader.isCrowded) this.matching.forget();
    try {
      return await this.reader.step(async () => {
        const next = await step();
        await this.chunks.deliver();
        return next;
      });
    } catch (error) {
      if (!(error instanceof ReaderStalled)) throw error;
      this.matching.forget();
      await error.taken;
      return this.at;
    }
  }

  /** Returns the unsent part of a range. */
  private restOf(range: ReadRange): ReadRange {
    const { lastCounter } = this.chunks;
    if (lastCounter === undefined) return range;
    return this.plan.backwards
      ? { ...range, beforeCounter: Math.min(range.beforeCounter, lastCounter) }
      : { ...range, afterCounter: Math.max(range.afterCounter, lastCounter) };
  }

  private async sendBackwards(range: ReadRange): Promise<void> {
    for (let { last } = range; last >= range.first && !this.chunks.isDone; ) {
      this.reader.requireConnected();
      if (this.reader.isDue) await this.reader.next();
      last = await this.untilStalled(() => this.sendSomeBackwards(this.restOf(range), last));
    }
  }

  /** Sends one backward step and returns the next index. */
  private async sendSomeBackwards(range: ReadRange, last: LogIndex): Promise<LogIndex> {
    this.at = last;
    const found = await stepBack(this.stream, this.matching, range.first, last);
    if (found === undefined) return logIndex(range.first - 1);
    // Retention may have moved the start of the stream, where a backward read ends.
    const afterCounter = Math.max(range.afterCounter, this.stream.first.firstCounter - 1);
    await this.sendMatches({ ...range, afterCounter }, found);
    return logIndex(found.through - 1);
  }

  private async sendLatest(latest: LatestEvents): Promise<void> {
    const { chunks, reader, plan } = this;
    while (!chunks.isDone && (await latest.hasMore())) {
      reader.requireConnected();
      let taken: number[] = [];
      await this.untilStalled(async () => {
        await reader.reserve();
        const events = await latest.take(plan.limit);
        reader.hold(events.reduce((sum, event) => sum + sizeOf(event), 0));
        taken = events.map(({ id }) => id.counter);
        await chunks.addSingly(events, true);
        return this.at;
      });
      latest.putBack(taken.slice(taken.indexOf(chunks.lastCounter ?? 0) + 1));
    }
  }

  private async follow(range: ReadRange, first: LogIndex, listener?: Listener, fanOut?: FanOut): Promise<void> {
    const { plan, stream, reader } = this;
    let next = first;
    while (!this.chunks.isDone) {
      const stored =
        plan.consistency === 'local'
          ? stream.group.waitCommitted(next, reader.signal)
          : stream.commitWaiters.reached(next, reader.signal);
      if (plan.checkpoints && hasRetention(stream.state.settings)) {
        const last = logIndex(next - 1);
        // The last record may be a retention command that is not applied yet, and no other record may follow it.
        await Promise.race([stored, stream.group.state.reached(last)]);
        await this.sendCheckpoint(range, last);
      }
      if (listener !== undefined) await this.listen(listener, stored);
      await stored;
      reader.caughtUp();
      const behind = await this.sendThrough(range, next, stream.group.commitIndex, fanOut);
      if (!this.chunks.isDone) next = advanced(next, behind, 'a tail');
    }
  }

  /**
   * Sends a small commit to a tail that has caught up, which takes neither time slices nor reserved memory. Returns the
   * next index. Returns undefined, and sends nothing, unless the tail gets whole batches from the cache.
   */
  private sendCached(range: ReadRange, first: LogIndex, last: LogIndex): LogIndex | Promise<LogIndex> | undefined {
    const { plan, stream, chunks } = this;
    if (!plan.tail || !plan.packed || plan.hasWhere || Number.isFinite(plan.limit)) return undefined;
    if (first <= stream.first.index + 1) return undefined;
    const records = stream.group.readCached(first, last, BYTES_AT_ONCE);
    if (records === undefined) return undefined;
    const batches: StoredBatch[] = [];
    for (const record of records)
      for (const batch of batchesIn(range, record)) {
        const selection = finish(selecting(range, batch));
        if (selection === 'all') batches.push(batch);
        else if (selection !== 'none') return undefined;
      }
    const next = logIndex(last + 1);
    if (batches.length === 0) return next;
    const open = this.sink.whenOpen?.();
    open?.catch(ignoreFailure);
    if (open !== undefined) return undefined;
    return chunks.sendBatches(batches)?.then(() => next) ?? next;
  }

  /**
   * Reports a tail's progress whenever its last known position is in the older half of the retained events. Otherwise,
   * a tail that matches few events could not resume on another node after retention removed its last match.
   */
  private async sendCheckpoint(range: ReadRange, last: LogIndex): Promise<void> {
    const { stream } = this;
    const { group } = stream;
    const known = Math.max(this.restOf(range).afterCounter, this.checkpoint);
    const { ancestry, lastCounter } = stream.state;
    const isRecent =
      2 * ancestry.count(known + 1, lastCounter) <= ancestry.count(stream.first.firstCounter, lastCounter);
    if (isRecent || last < group.begin.index) return;
    const passed = await lastCounterAt(stream, last);
    if (passed <= known) return;
    this.checkpoint = passed;
    const found = await stream.events.locate(passed);
    // The end of a gap is no position to resume from.
    if (found === undefined && passed >= stream.first.firstCounter) return;
    // The id of the last removed event is accepted with any actor.
    const id = found?.id ?? { counter: passed, actor: group.self };
    await this.sink.send({ kind: 'checkpoint', id });
  }

  /** Sends non-durable events until the next record is committed. */
  private async listen(listener: Listener, stored: Promise<void>): Promise<void> {
    const { sink } = this;
    for await (const heard of listener.until(stored, () => sink.whenOpen?.()))
      await sink.send({ kind: 'non-durable', ...heard });
  }

  private sendMatches(range: ReadRange, found: LogMatches): Promise<void> {
    const { remaining } = this.chunks;
    if (!this.threaded?.accepts(range, found, remaining)) return this.sendInline(range, found);
    return this.threaded.run(range, found, remaining).then((rest) => rest && this.sendInline(rest, found));
  }

  private async sendInline(range: ReadRange, found: LogMatches): Promise<void> {
    const { backwards } = this.plan;
    this.reader.hold(memoryOf(found));
    if (found.kind === 'events') {
      const events = await runSliced(this.reader, eventsIn(range, found));
      return await this.chunks.addSingly(backwards ? events.reverse() : events, true);
    }
    await this.sendRecords(range, backwards ? found.records.toReversed() : found.records);
  }

  private async sendRecords(range: ReadRange, records: readonly LogRecord[]): Promise<void> {
    const { chunks, reader } = this;
    for (const record of records) {
      if (chunks.isEmpty) this.at = record.index;
      if (record.eventCount === 0) continue;
      const batches = batchesIn(range, record);
      if (this.plan.backwards) batches.reverse();
      for (const batch of batches) {
        if (chunks.isDone) return;
        if (this.isPauseDue(batch)) await reader.next();
        const selected =
          selectByNamespaces(batch, range.filter, range.afterCounter, range.beforeCounter) ??
          runSliced(reader, selecting(range, batch));
        const pending = chunks.add(batch, selected instanceof Promise ? await selected : selected);
        if (pending !== undefined) await pending;
      }
    }
  }

  private isPauseDue(batch: StoredBatch): boolean {
    this.worked += BATCH_HEADER_BYTES + plainLengthOf(batch.body);
    if (this.worked < BYTES_AT_ONCE) return false;
    this.worked = 0;
    return this.reader.isDue;
  }
}

/** The bytes to filter between time slice checks. The slowest glob takes about 1 ms for this amount. */
const BYTES_AT_ONCE = 8 * 1024;
