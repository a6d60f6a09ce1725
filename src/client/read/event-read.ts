import { FlotillaError, toFlotillaError } from '../../base/index.ts';
import { eventFromProto, nonDurableFromProto, type proto, wrapRows } from '../../codecs/index.ts';
import { parseEventId } from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { Responses } from '../connection/plain-calls.ts';
import type { ReadAttempt } from '../connection/read-transports.ts';
import { CallbackFailure, type ResumableRead } from '../connection/resumable-read.ts';
import type { RetryOverride } from '../connection/retry-state.ts';
import { spreadResponses } from '../connection/spread-reads.ts';
import { warnIfRejected } from '../options/callbacks.ts';
import { warnOnce } from '../options/warnings.ts';
import { Event, eventsOfBatches, eventsOfPacks, nonDurableEvent, plainEvent } from './event.ts';
import { type ReadOptions, requestOf } from './read-options.ts';
import { isRepairable, TAG_CHECK, type TagCheck, TagRetries } from './tag-check.ts';

/**
 * Tracks the position of a read across connections. Each reconnect resumes after the last event delivered, and events
 * outside the requested range are dropped, so no event is delivered twice.
 */
export class EventRead implements ResumableRead<proto.ReadResponse, Event[]> {
  readonly onReconnect: ReadOptions['onReconnect'];
  readonly signal: AbortSignal | undefined;
  /** The counter of the stream's first retained event when the read's start position was resolved, or 0 if unknown. */
  firstCounter = 0;
  /** Whether the stream's `history` is `partial`. */
  partialHistory = false;
  /** The lowest erasure generation of the nodes that served these events. */
  erasureGeneration = 0;
  /** The id of the stream's last event when the read started. */
  endId = '';
  /** Empty until the read has started. */
  incarnation = '';
  isOfAggregate = false;
  /** Set if a typed client selects by a derived tag. */
  tagCheck: TagCheck | undefined;
  /** Whether a tail waits for missing tags even before it has started. */
  waitsForTags = false;
  /** The number of stored events that the read has returned. */
  count = 0;
  private readonly options: ReadOptions;
  private readonly pin: ClientContext['incarnation'];
  /** The initial request. */
  private readonly initialRequest: proto.ReadRequest;
  /** The counter of the last event delivered or skipped. Initially, the counter of `startAfter` in a forward read. */
  private lastCounter: number | undefined;
  /** The id of the last event delivered or skipped, or empty if there is none. */
  private lastId = '';
  private remaining: number;
  /** The counter of `endId`. Unless it is a tail, the read ends there even after a failover. */
  private endCounter = Number.POSITIVE_INFINITY;
  private endReached = false;
  /** Whether a tail's latest request was a bounded read of only its `last` events. */
  private isBounded = false;
  /** The exclusive lower bound of a backward read, as a counter. */
  private readonly floor: number;
  /** Whether the lower bound has been deleted, so that requests must no longer refer to it. */
  private isFloorRemoved = false;
  /** The end that the current node reported. */
  private attemptEndId = '';
  /** Set once a tail with `latest` has delivered the current state. From then on it needs every event. */
  private hasCurrentState = false;
  /** Whether a node has reported that it has no leader. A tail then waits for one, even before its start. */
  private awaitsLeader = false;
  /** Set from the first refusal because of untagged events, until a node accepts the read. */
  private tagRetries: TagRetries | undefined;

  /** If `request` is given, the read takes ownership of it, and uses only the signal and callbacks of `options`. */
  constructor(
    { stream, incarnation }: Pick<ClientContext, 'stream' | 'incarnation'>,
    options: ReadOptions,
    request = requestOf(stream, options),
  ) {
    this.options = options;
    this.onReconnect = options.onReconnect;
    this.signal = options.signal;
    this.tagCheck = Reflect.get(options, TAG_CHECK);
    this.pin = incarnation;
    this.initialRequest = request;
    const { backwards, startAfter, startAt, limit } = request;
    if (startAfter || startAt || request.endBefore || request.endAt) request.incarnation = incarnation.first;
    const after = startAfter === '' ? undefined : parseEventId(startAfter, 'startAfter').counter;
    this.lastCounter = backwards ? undefined : after;
    this.floor = backwards ? (after ?? (startAt === '' ? 0 : parseEventId(startAt, 'startAt').counter - 1)) : 0;
    this.remaining = limit === 0 ? Number.POSITIVE_INFINITY : limit;
  }

  get complete(): boolean {
    return this.endReached || this.remaining === 0;
  }

  open(attempt: ReadAttempt): Responses<proto.ReadResponse> {
    return spreadResponses(attempt, this.request(), this.isOfAggregate);
  }

  /** Returns the initial request, adjusted to resume after the events already delivered. */
  request(): proto.ReadRequest {
    const request = this.hasStarted ? this.resumedRequest() : this.initialRequest;
    if (this.tagCheck === undefined) return request;
    request.derivedTags = this.tagCheck.derivedTags as proto.DerivedTag[];
    if (request.derivedTags.some(({ checkedCounter }) => checkedCounter > 0)) request.incarnation ||= this.pin.first;
    return request;
  }

  private resumedRequest(): proto.ReadRequest {
    const { initialRequest: requested, lastId, endId, incarnation } = this;
    const limit = this.remaining === Number.POSITIVE_INFINITY ? 0 : this.remaining;
    const request = { ...requested, limit, incarnation, latest: requested.latest && !this.hasCurrentState };
    // Keep the original end. With a later end, a namespace that has changed in the meantime would be missing from the
    // result.
    if (request.latest && !requested.tail) request.endAt ||= endId;
    this.isBounded = this.lacksLast;
    if (this.isFloorRemoved) Object.assign(request, { startAfter: '', startAt: '' });
    if (lastId !== '' && requested.backwards)
      return { ...request, endBefore: lastId, endAt: requested.latest ? request.endAt : '' };
    if (lastId !== '') return { ...request, startAfter: lastId, startAt: '', last: 0, fromNow: false };
    // The stream was empty, so everything in it is new.
    if (requested.tail && endId === '') return { ...request, last: 0, fromNow: false };
    if (this.isBounded) return { ...request, endAt: endId, tail: false, nonDurable: false };
    // Count from the originally reported end, even if the new node has more events by now.
    const isFromTheEnd =
      (requested.backwards || requested.last > 0) && requested.endBefore === '' && requested.endAt === '';
    return isFromTheEnd && Number.isFinite(this.endCounter) ? { ...request, endAt: endId } : request;
  }

  /** Processes a response and returns the events to deliver. The first response confirms that the read was accepted. */
  take({ content }: proto.ReadResponse, address: string): Event[] | undefined {
    switch (content?.$case) {
      case 'started':
        this.started(content.value, address);
        return undefined;
      case 'caughtUp':
        if (this.lacksLast) this.lastId = this.endId;
        if (this.initialRequest.latest && !this.hasCurrentState) this.skipSuperseded();
        callBack('onCaughtUp', () => this.options.onCaughtUp?.());
        return undefined;
      case 'checkpointId':
        this.lastCounter = parseEventId(content.value, 'checkpoint_id').counter;
        this.lastId = content.value;
        return undefined;
      case 'nonDurable': {
        const { events, dropped } = content.value;
        if (dropped > 0) callBack('onDropped', () => this.options.onDropped?.(dropped));
        return events.map((event) => nonDurableEvent(nonDurableFromProto(event)));
      }
      case 'events':
        return this.selectInRange(content.value.events.map((event) => plainEvent(eventFromProto(event))));
      case 'batches':
        return this.selectInRange(eventsOfBatches(content.value.batches, this.initialRequest.backwards));
      case 'rows':
        return this.selectInRange(wrapRows(content.value, Event));
      case 'gathered':
        return this.selectInRange(eventsOfPacks(content.value.gathered));
      default:
        throw new FlotillaError('INTERNAL', `${address} sent an unsupported response; upgrade the client`);
    }
  }

  private get hasStarted(): boolean {
    return this.incarnation !== '';
  }

  /**
   * Whether a tail was interrupted before it delivered any of its `last` events. If so, it reads them up to the
   * original end, and then resumes tailing.
   */
  private get lacksLast(): boolean {
    return this.initialRequest.tail && this.initialRequest.last > 0 && this.lastId === '' && this.endId !== '';
  }

  /** Moves the position past the older events that `latest` left out, so that a resumed tail does not return them. */
  private skipSuperseded(): void {
    this.hasCurrentState = true;
    const end = counterOf(this.attemptEndId);
    if (end <= (this.lastCounter ?? counterOf(this.initialRequest.startAt) - 1)) return;
    this.lastCounter = end;
    this.lastId = this.attemptEndId;
  }

  private started(started: proto.ReadStarted, address: string): void {
    this.tagRetries = undefined;
    this.attemptEndId = started.endId;
    this.partialHistory = started.partialHistory;
    if (this.lastId === '') this.firstCounter = started.firstCounter;
    const earlier = this.hasStarted ? this.erasureGeneration : Number.POSITIVE_INFINITY;
    this.erasureGeneration = Math.min(earlier, started.erasureGeneration);
    const end = counterOf(started.endId);
    this.pin.committed(end);
    if (!this.hasStarted) {
      this.incarnation = started.incarnation;
      this.pin.observe(started.incarnation);
      this.endId = started.endId;
      if (!this.initialRequest.tail) this.endCounter = end;
      if (this.initialRequest.fromNow && end > (this.lastCounter ?? 0)) {
        this.lastCounter = end;
        this.lastId = started.endId;
      }
      if (this.options.onStarted !== undefined) this.reportStart(started);
    } else if (!this.initialRequest.tail && end < this.endCounter) {
      throw new FlotillaError(
        'NOT_READY',
        `${address} is behind: it has ${end} events, but the read ends at ${this.endCounter}`,
      );
    }
  }

  private reportStart({ confirmed, endId, incarnation, erasureGeneration }: proto.ReadStarted): void {
    const started = { confirmed, endId: endId || undefined, incarnation, erasureGeneration };
    callBack('onStarted', () => this.options.onStarted?.(started));
  }

  async repair(failure: FlotillaError, context: ClientContext): Promise<FlotillaError | undefined> {
    if (this.tagCheck === undefined || !isRepairable(failure)) return failure;
    this.tagRetries ??= new TagRetries(context);
    try {
      await this.tagRetries.after(failure, [this.tagCheck], this.signal);
      return undefined;
    } catch (error) {
      this.tagRetries = undefined;
      return toFlotillaError(error);
    }
  }

  afterFailure({ code, message }: FlotillaError): RetryOverride | 'at once' {
    if (code === 'MIGRATION_NEEDED' && this.initialRequest.tail && (this.hasStarted || this.waitsForTags)) {
      warnOnce('FLOTILLA_UNTAGGED_EVENT', `a tail or projection is waiting: ${message}`, this.initialRequest.stream);
      return { shouldRetry: true, mayIdle: true, isEndless: true };
    }
    if (code === 'POSITION_REMOVED' && this.initialRequest.backwards && this.hasStarted) {
      // Retention does not cause a gap in a backward read: it has deleted either the lower bound or all remaining
      // events.
      if (this.floor > 0 && !this.isFloorRemoved) this.isFloorRemoved = true;
      else this.endReached = true;
      return 'at once';
    }
    // Another node may have an intact replica or have reached this position, so fail only if the error persists.
    const shouldRetry = code === 'POSITION_MISMATCH' && this.hasStarted;
    this.awaitsLeader ||= code === 'NO_LEADER';
    const mayIdle = this.initialRequest.tail && (this.hasStarted || this.awaitsLeader);
    return { shouldRetry, mayIdle, isEndless: mayIdle && !shouldRetry && code !== 'DATA_LOSS' };
  }

  /** Called when the node ends the read without an error. */
  ended(): void {
    // The node's end is at or past ours, so a bounded read is complete. A tail has no end, so it reconnects.
    if (!this.initialRequest.tail && this.hasStarted) this.endReached = true;
    if (this.isBounded) this.lastId ||= this.endId;
  }

  /** Returns the events of a response that should be delivered, and advances the position. */
  private selectInRange(events: Event[]): Event[] | undefined {
    const wanted = this.isWholeWanted(events)
      ? events
      : events.filter((event) => this.isWanted(event)).slice(0, this.remaining);
    if (!this.initialRequest.backwards && (events.at(-1)?.counter ?? 0) >= this.endCounter) this.endReached = true;
    if (this.initialRequest.backwards && (events.at(-1)?.counter ?? Number.POSITIVE_INFINITY) <= this.floor)
      this.endReached = true;
    const last = wanted.at(-1);
    if (last === undefined) return undefined;
    this.pin.committed(last.counter);
    this.lastCounter = last.counter;
    this.lastId = last.id;
    this.count += wanted.length;
    this.remaining -= wanted.length;
    return wanted;
  }

  /** The events are in read order, so if the first and the last are in range, all are. */
  private isWholeWanted(events: readonly Event[]): boolean {
    const first = events[0];
    const last = events.at(-1);
    if (first === undefined || last === undefined) return true;
    return this.isWanted(first) && this.isWanted(last) && events.length <= this.remaining;
  }

  private isWanted({ counter }: Event): boolean {
    if (counter > this.endCounter || (this.initialRequest.backwards && counter <= this.floor)) return false;
    if (this.lastCounter === undefined) return true;
    return this.initialRequest.backwards ? counter < this.lastCounter : counter > this.lastCounter;
  }
}

function counterOf(id: string): number {
  return id === '' ? 0 : parseEventId(id, 'id').counter;
}

/** Runs an application callback and wraps any error in a CallbackFailure. */
function callBack(option: string, callback: () => unknown): void {
  try {
    warnIfRejected(option, callback());
  } catch (error) {
    throw new CallbackFailure(error);
  }
}
