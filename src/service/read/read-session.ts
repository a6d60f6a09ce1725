import { runSliced } from '../../async/index.js';
import { advanced, counter, FlotillaError, type LogIndex, logIndex } from '../../base/index.js';
import { BATCH_HEADER_BYTES, type EventId, plainLengthOf, sizeOf } from '../../event/index.js';
import { hasRetention } from '../../machine/stream/index.js';
import type { Listener, LogMatches, Search, Stream } from '../../stream/index.js';
import { type LogRecord, plainSizeOf } from '../../wire/index.js';
import type { SnapshotAccess } from '../derived/snapshot-access.js';
import { LatestEvents, lastOfLatest } from './latest-events.js';
import { ReadChunks, ReaderStalled } from './read-chunks.js';
import {
  type CommittedEnd,
  committedEnd,
  type EventBound,
  endPosition,
  keptFrom,
  lastCounterAt,
  removed,
  untilCommitted,
} from './read-position.js';
import { batchesIn, eventsIn, resolveRange, selecting, stepBack } from './read-range.js';
import type { ReadPlan, ReadRange, ReadSink, SnapshotStart } from './read-request.js';
import type { Reader } from './read-resources.js';
import type { ReadTargets } from './read-targets.js';
import type { FanOut, SharedTails } from './shared-tails.js';
import { loadShort, mayBeShort, partOfRows } from './short-read.js';
import { ThreadedScan } from './threaded-scan.js';

/** Executes a read plan with flow control. Each reader has its own cursor. */
export class ReadSession {
  private readonly stream: Stream;
  private readonly plan: ReadPlan;
  private readonly sink: ReadSink;
  private readonly reader: Reader;
  private readonly tails: SharedTails;
  private readonly chunks: ReadChunks;
  private readonly onSent: (events: number, bytes: number) => void;
  private search: Search | undefined;
  /** Undefined if the read neither evaluates `where` nor encodes plain events. */
  private readonly threaded: ThreadedScan | undefined;
  /** The index of the record that holds the first unsent event. */
  private at = logIndex(0);
  /** The counter of the last checkpoint that was sent. */
  private checkpoint = 0;
  /** The bytes processed since the last check of the time slice. */
  private worked = 0;

  constructor(options: {
    stream: Stream;
    plan: ReadPlan;
    sink: ReadSink;
    reader: Reader;
    tails: SharedTails;
    onSent: (events: number, bytes: number) => void;
  }) {
    const { stream, plan, sink, reader, tails, onSent } = options;
    this.stream = stream;
    this.plan = plan;
    this.sink = sink;
    this.reader = reader;
    this.tails = tails;
    this.onSent = onSent;
    this.chunks = new ReadChunks(plan, sink, reader, onSent);
    if (!plan.hasWhere && (plan.packed || sink.encoded === undefined)) return;
    this.threaded = new ThreadedScan(plan, reader, {
      backwards: plan.backwards,
      format: this.chunks.format,
      incarnation: stream.group.incarnation,
      onChunk: (chunk) => this.chunks.addEncoded(chunk),
    });
  }

  /** Created on first use, because a short read needs none. */
  private get matching(): Search {
    const { filter, backwards, limit } = this.plan;
    this.search ??= this.stream.search(filter, { backwards, limit, slices: this.reader });
    return this.search;
  }

  async run(access?: SnapshotAccess, targets?: ReadTargets): Promise<void> {
    const { plan, stream, reader, chunks } = this;
    if (reader.isDue) await reader.next();
    if (plan.minCounter > 0) await untilCommitted(stream, plan.minCounter, reader.signal);
    const end = plan.consistency === 'local' ? this.localEnd : await this.findEnd();
    const { erasureGeneration } = stream;
    if (reader.isDue) await reader.next();
    const snapshot = access && (await this.findSnapshot(access, end.index));
    const found = snapshot?.found;
    const whole = await resolveRange(stream, plan, end.index, reader);
    const range = found ? { ...whole, first: found.lastIndex, afterCounter: found.lastId.counter } : whole;
    const latest = plan.latest && (await this.latestIn(range, plan.latest.before));
    const sending = this.sink.send({
      kind: 'started',
      incarnation: stream.group.incarnation,
      endId: this.cachedEndId(end.index) ?? (await this.endId(end.index)),
      confirmed: end.confirmed,
      firstCounter: stream.first.firstCounter,
      ...(erasureGeneration !== undefined && { erasureGeneration }),
      ...(snapshot && { snapshot }),
      ...(targets && { targets }),
    });
    if (sending !== undefined) await sending;
    try {
      if (!mayBeShort(plan) || !(await this.sendShort(range, end.index))) await this.send(range, latest);
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      // Send the events that precede the corruption.
      if (error.code === 'DATA_LOSS') await chunks.flush();
      // The log's error refers to records, but the reader needs an event id to resume from.
      throw error.code === 'POSITION_REMOVED' ? await removed(stream, 'the next event') : error;
    }
  }

  private async findSnapshot(access: SnapshotAccess, end: LogIndex): Promise<SnapshotStart> {
    const { reader, stream } = this;
    const snapshots = stream.aggregateSnapshots;
    // Read the generation before the lookup, so that discarding snapshots in between invalidates the snapshot that the
    // client saves after this read.
    const { generation } = snapshots;
    const stored = await reader.step(() => snapshots.find(access.key, end, reader));
    const found = stored !== undefined && access.isTrusted(stored) ? stored : undefined;
    return { found, maySave: access.maySave && snapshots.isAvailable, generation };
  }

  /** Sends the whole result as one part. Returns false, and sends nothing, if the read must be sent step by step. */
  private async sendShort(range: ReadRange, end: LogIndex): Promise<boolean> {
    const { stream, plan, sink } = this;
    const rows = await loadShort(stream, plan, range, end);
    if (rows === undefined) return false;
    if (rows.count === 0) return true;
    // If the sink is blocked, use the general path, because the rows would wait in memory that no budget accounts for.
    const open = sink.whenOpen?.();
    open?.catch(() => undefined);
    if (open !== undefined) return false;
    this.reader.requireConnected();
    this.onSent(rows.count, rows.bytes.byteLength);
    await sink.send(partOfRows(rows, plan));
    return true;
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
      const canShare = !plan.packed && plan.sinceMs === 0 && plan.limit === Number.POSITIVE_INFINITY;
      await (canShare ? this.tails.with(this.stream, plan.filterKey(), plan.filter, run) : run());
    };
    await (plan.nonDurable ? this.stream.listeners.with(plan.filter, follow) : follow());
  }

  /** Returns the current end of the stream, confirmed by a majority if the read's consistency level calls for it. */
  private async findEnd(): Promise<CommittedEnd> {
    const { plan, stream } = this;
    if (plan.tail && (await this.isLocalEnough())) return this.localEnd;
    if (plan.consistency === 'confirmed') return { index: await stream.group.confirmReadIndex(), confirmed: true };
    return await committedEnd(stream);
  }

  /**
   * Whether a tail can use the local commit index. A plain tail has no end to confirm, unless it starts after an event
   * that this node does not have yet. A tail that skips all or most existing events needs the true end.
   */
  private async isLocalEnough(): Promise<boolean> {
    const { consistency, fromNow, last, latest, start } = this.plan;
    if (consistency !== 'default' || fromNow || latest !== undefined || last !== Number.POSITIVE_INFINITY) return false;
    return start === undefined || start.id.counter <= (await lastCounterAt(this.stream, this.stream.group.commitIndex));
  }

  private get localEnd(): CommittedEnd {
    return { index: this.stream.group.commitIndex, confirmed: false };
  }

  private cachedEndId(end: LogIndex): EventId | undefined {
    const { state, events } = this.stream;
    return end === state.appliedIndex ? events.locateCached(counter(state.nextCounter - 1))?.id : undefined;
  }

  private async endId(end: LogIndex): Promise<EventId | undefined> {
    const last = await lastCounterAt(this.stream, end);
    const event = last === 0 ? undefined : await this.stream.events.locate(last);
    return event?.id;
  }

  /** Sends the committed records from `first` through `last`. Returns the index after the last one sent. */
  private async sendThrough(range: ReadRange, first: LogIndex, last: LogIndex, fanOut?: FanOut): Promise<LogIndex> {
    let next = first;
    while (next <= last && !this.chunks.isDone) {
      this.reader.requireConnected();
      if (this.reader.isDue) await this.reader.next();
      const rest = this.restOf(range);
      next = await keptFrom(this.stream, next, rest.afterCounter);
      if (next > last) break;
      const shared = fanOut?.isWorthwhile === true ? await this.sendShared(rest, next, fanOut) : undefined;
      next = shared ?? (await this.untilStalled(() => this.sendSome(rest, next, last)));
    }
    return next;
  }

  /** Sends one step shared with other tails. Returns the next index, or undefined if no shared step applies. */
  private async sendShared(range: ReadRange, from: LogIndex, fanOut: FanOut): Promise<LogIndex | undefined> {
    const step = await fanOut.stepFrom(from, this.reader);
    await this.tails.turn();
    if (this.reader.isDue) await this.reader.next();
    if (step === undefined) return undefined;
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
    await this.sendMatches(range, found);
    return advanced(next, logIndex(found.through + 1), 'a read');
  }

  /**
   * Runs a step and flushes its results, which would otherwise keep their records in memory until the next step. If the
   * reader stalls, releases the records, waits for the reader and returns the index to resume from.
   */
  private async untilStalled(step: () => Promise<LogIndex>): Promise<LogIndex> {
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

  private async latestIn(range: ReadRange, before: EventBound | undefined): Promise<LatestEvents> {
    const { stream, reader } = this;
    const { last: count, backwards, tail } = this.plan;
    const { beforeCounter } = before === undefined ? range : await endPosition(stream, before);
    let bounds = { afterCounter: range.afterCounter, beforeCounter };
    if (count < Number.POSITIVE_INFINITY) bounds = await lastOfLatest(stream, range, reader, { bounds, count });
    return new LatestEvents(stream, range, reader, { bounds, backwards, tail });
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
      const behind = await this.sendThrough(range, next, stream.group.commitIndex, fanOut);
      if (!this.chunks.isDone) next = advanced(next, behind, 'a tail');
    }
  }

  /**
   * Reports a tail's progress whenever its last known position is in the older half of the retained events. Otherwise,
   * a tail that matches few events could not resume on another node after retention removed its last match.
   */
  private async sendCheckpoint(range: ReadRange, last: LogIndex): Promise<void> {
    const { stream } = this;
    const { group } = stream;
    const known = Math.max(this.restOf(range).afterCounter, this.checkpoint);
    const middle = (stream.first.firstCounter + stream.state.nextCounter) / 2 - 1;
    if (known >= middle || last < group.begin.index) return;
    const passed = await lastCounterAt(stream, last);
    if (passed <= known) return;
    this.checkpoint = passed;
    // The id of the last removed event is accepted with any actor.
    const id = (await stream.events.locate(passed))?.id ?? { counter: passed, actor: group.self };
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
    if (found.kind === 'events') {
      this.reader.hold(found.bytes);
      const events = await runSliced(this.reader, eventsIn(range, found));
      return await this.chunks.addSingly(backwards ? events.reverse() : events, true);
    }
    this.reader.hold(found.records.reduce((sum, record) => sum + plainSizeOf(record), 0));
    for (const record of backwards ? found.records.toReversed() : found.records) await this.sendRecord(range, record);
  }

  private async sendRecord(range: ReadRange, record: LogRecord): Promise<void> {
    if (this.chunks.isEmpty) this.at = record.index;
    const batches = batchesIn(range, record);
    if (this.plan.backwards) batches.reverse();
    for (const batch of batches) {
      if (this.chunks.isDone) return;
      this.worked += BATCH_HEADER_BYTES + plainLengthOf(batch.body);
      if (this.worked >= BYTES_AT_ONCE) {
        this.worked = 0;
        if (this.reader.isDue) await this.reader.next();
      }
      const selected = runSliced(this.reader, selecting(range, batch));
      const selection = selected instanceof Promise ? await selected : selected;
      const pending = this.chunks.add(batch, selection);
      if (pending !== undefined) await pending;
    }
  }
}

/** The bytes to filter between time slice checks. The slowest glob takes about 1 ms for this amount. */
const BYTES_AT_ONCE = 8 * 1024;
