import { FlotillaError, invalidArgument } from '../../base/index.js';
import { checkChannelName, parseEventId } from '../../event/index.js';
import { eventFromProto, nonDurableFromProto, proto } from '../../wire/index.js';
import { checkOptions } from '../arguments.js';
import type { ClientContext, Leniency } from '../connection/attempts.js';
import { CallbackFailure, type ResumableRead } from '../connection/read-in-turn.js';
import { countOf, idOf, timeOf } from './bounds.js';
import { type Event, eventsOfBatches, eventsOfPacks, nonDurableEvent, plainEvent } from './event.js';
import { type FilterOptions, filterOf } from './filter-options.js';

/** What to read of a stream, and how. */
export interface ReadOptions extends FilterOptions {
  /** The name of a channel, whose filter counts: then there is no other. Once it is deleted, the read ends. */
  readonly channel?: string | undefined;
  /** Begin with the first event after this id (25 digits, or `counter.actor`); without it from the start. */
  readonly startAfter?: string | undefined;
  /** Begin with this event itself; in place of `startAfter`. */
  readonly startAt?: string | undefined;
  /** End before this event, or … */
  readonly endBefore?: string | undefined;
  /** … with it; in place of `endBefore`. Neither in a tail. */
  readonly endAt?: string | undefined;
  /**
   * Only events appended at this time or later (UTC milliseconds, or a Date), by log time: the latest timestamp of an
   * event and all before it. It never goes back, as timestamps may when another node begins to lead; so what is `since`
   * a time and what is `until` it is everything, and nothing is both.
   */
  readonly since?: number | Date | undefined;
  /** Only events appended earlier than this. Not in a tail. */
  readonly until?: number | Date | undefined;
  /** Newest first; bounds mean the same, `limit` the newest so many. Not in a tail. */
  readonly backwards?: boolean | undefined;
  /** End after so many events; none or 0: no limit. */
  readonly limit?: number | undefined;
  /**
   * Begin with the last so many of the selected events; in a tail, go on from there. None or 0: begin with the first.
   */
  readonly last?: number | undefined;
  /** Only in a tail: begin after the end of the stream, with what comes from now on. */
  readonly fromNow?: boolean | undefined;
  /**
   * In a tail: also events that are not stored, as they come, from `onCaughtUp` on. Their `id` is empty, and they count
   * neither for `limit` nor as a position to go on from.
   */
  readonly nonDurable?: boolean | undefined;
  /** So many events that are not stored were dropped, because they were not taken soon enough. */
  readonly onDropped?: ((count: number) => void) | undefined;
  /** Go on with new events instead of ending where the stream ended when the read began. */
  readonly tail?: boolean | undefined;
  /**
   * How sure the end must be. Without it: confirmed with a majority where that can be had; `onStarted` tells.
   * `confirmed`: else the read fails with NO_LEADER. `local`: what the node at hand knows to be committed.
   */
  readonly consistency?: 'confirmed' | 'local' | undefined;
  /** What the read stands on; once, before the first event. */
  readonly onStarted?: ((started: ReadStarted) => void) | undefined;
  /** Only in a tail: everything there was at its start has been delivered. Called again after each `onReconnect`. */
  readonly onCaughtUp?: (() => void) | undefined;
  /** The connection was lost, or its node refused; the read goes on elsewhere. */
  readonly onReconnect?: ((cause: FlotillaError) => void) | undefined;
  /** Ends the read with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

/** Those that are checked for nothing but their type; the others say more of what is wrong. */
const OPTIONS = {
  channel: 'string',
  ignoreCase: 'boolean',
  startAfter: 'string',
  startAt: 'string',
  endBefore: 'string',
  endAt: 'string',
  backwards: 'boolean',
  fromNow: 'boolean',
  nonDurable: 'boolean',
  onDropped: 'function',
  tail: 'boolean',
  onStarted: 'function',
  onCaughtUp: 'function',
  onReconnect: 'function',
  signal: 'signal',
} as const;

export interface ReadStarted {
  /** Whether a majority confirmed the end. */
  readonly confirmed: boolean;
  /** Id of the last event there was when the read began; undefined for an empty stream. */
  readonly endId: string | undefined;
  /** The stream's incarnation. */
  readonly incarnation: string;
}

/**
 * How far a read has come. It survives the connections: each further one asks for what comes after the last event that
 * was handed out, and whatever a node sends beyond what was asked for is left out, so nothing comes twice.
 */
export class EventRead implements ResumableRead<typeof proto.EventServiceDefinition, 'read', Event[]> {
  readonly service = proto.EventServiceDefinition;
  readonly method = 'read';
  readonly beginsAtOnce = true;
  readonly onReconnect: ReadOptions['onReconnect'];
  readonly signal: AbortSignal | undefined;
  private readonly options: ReadOptions;
  private readonly pin: ClientContext['incarnation'];
  /** The first request. */
  private readonly asked: proto.ReadRequest;
  /** Counter of the last event that was handed out or passed over; before that, of the one to begin after. */
  private lastCounter: number | undefined;
  /** Its id; empty before it. */
  private lastId = '';
  private remaining: number;
  /** Id of the last event when the read began. */
  private endId = '';
  /** Its counter; a read that is no tail ends there, also where it had to go on elsewhere. */
  private endCounter = Number.POSITIVE_INFINITY;
  private incarnation = '';
  private endReached = false;
  /** The last request of a tail asked only for its `last` events. */
  private isBounded = false;
  /** Backwards: the read ends above this counter. */
  private readonly floor: number;
  /** It is not kept any more, so that a node can't be asked for it. */
  private isFloorRemoved = false;

  constructor({ stream, incarnation }: Pick<ClientContext, 'stream' | 'incarnation'>, options: ReadOptions) {
    checkOptions(options, OPTIONS);
    this.options = options;
    this.onReconnect = options.onReconnect;
    this.signal = options.signal;
    this.pin = incarnation;
    const asked = requestOf(stream, options);
    const namesEvents = [asked.startAfter, asked.startAt, asked.endBefore, asked.endAt].some((id) => id !== '');
    this.asked = namesEvents ? { ...asked, incarnation: incarnation.first } : asked;
    const { backwards, startAfter, startAt, limit } = this.asked;
    const after = startAfter === '' ? undefined : parseEventId(startAfter, 'startAfter').counter;
    this.lastCounter = backwards ? undefined : after;
    this.floor = backwards ? (after ?? (startAt === '' ? 0 : parseEventId(startAt, 'startAt').counter - 1)) : 0;
    this.remaining = limit === 0 ? Number.POSITIVE_INFINITY : limit;
  }

  get complete(): boolean {
    return this.endReached || this.remaining === 0;
  }

  /** What was asked for, moved to behind what was handed out. */
  request(): proto.ReadRequest {
    const { asked, lastId, endId, incarnation } = this;
    const limit = this.remaining === Number.POSITIVE_INFINITY ? 0 : this.remaining;
    const request = { ...asked, limit, incarnation: incarnation || asked.incarnation };
    this.isBounded = this.lacksLast;
    if (this.isFloorRemoved) Object.assign(request, { startAfter: '', startAt: '' });
    if (lastId !== '' && asked.backwards) return { ...request, endBefore: lastId, endAt: '' };
    if (lastId !== '') return { ...request, startAfter: lastId, startAt: '', last: 0, fromNow: false };
    // The stream was empty, so everything in it is new.
    if (asked.tail && this.hasStarted && endId === '') return { ...request, last: 0, fromNow: false };
    if (this.isBounded) return { ...request, endAt: endId, tail: false, nonDurable: false };
    // What is counted from the end is counted from the one that was told of, also at a node that knows of more by now.
    const isFromTheEnd = (asked.backwards || asked.last > 0) && asked.endBefore === '' && asked.endAt === '';
    return isFromTheEnd && Number.isFinite(this.endCounter) ? { ...request, endAt: endId } : request;
  }

  /** What a response brings. The first one tells that the node has let the read in. */
  take({ content }: proto.ReadResponse, address: string): Event[] | undefined {
    switch (content?.$case) {
      case 'started':
        this.started(content.value, address);
        return undefined;
      case 'caughtUp':
        if (this.lacksLast) this.lastId = this.endId;
        callBack(() => this.options.onCaughtUp?.());
        return undefined;
      case 'checkpointId':
        this.lastCounter = parseEventId(content.value, 'checkpoint_id').counter;
        this.lastId = content.value;
        return undefined;
      case 'nonDurable': {
        const { events, dropped } = content.value;
        if (dropped > 0) callBack(() => this.options.onDropped?.(dropped));
        return events.map((event) => nonDurableEvent(nonDurableFromProto(event)));
      }
      case 'events':
        return this.wantedOf(content.value.events.map((event) => plainEvent(eventFromProto(event))));
      case 'batches':
        return this.wantedOf(eventsOfBatches(content.value.batches, this.asked.backwards));
      case 'gathered':
        return this.wantedOf(eventsOfPacks(content.value.gathered));
      default:
        throw new FlotillaError('INTERNAL', `${address} sent something that this version does not know`);
    }
  }

  private get hasStarted(): boolean {
    return this.incarnation !== '';
  }

  /** A tail was cut off before the first of its `last` events. It reads them up to its first end, and then tails. */
  private get lacksLast(): boolean {
    return this.asked.tail && this.asked.last > 0 && this.lastId === '' && this.endId !== '';
  }

  private started(started: proto.ReadStarted, address: string): void {
    const end = started.endId === '' ? 0 : parseEventId(started.endId, 'started.end_id').counter;
    if (!this.hasStarted) {
      this.incarnation = started.incarnation;
      this.pin.meet(started.incarnation);
      this.endId = started.endId;
      if (!this.asked.tail) this.endCounter = end;
      if (this.asked.fromNow && end > (this.lastCounter ?? 0)) {
        this.lastCounter = end;
        this.lastId = started.endId;
      }
      const { confirmed, endId, incarnation } = started;
      callBack(() => this.options.onStarted?.({ confirmed, endId: endId || undefined, incarnation }));
    } else if (!this.asked.tail && end < this.endCounter) {
      throw new FlotillaError(
        'NOT_READY',
        `${address} is behind: it knows of ${end} events, and the read goes to ${this.endCounter}`,
      );
    }
  }

  afterFailure({ code }: FlotillaError): Leniency | 'at once' {
    if (code === 'POSITION_REMOVED' && this.asked.backwards && this.hasStarted) {
      // Backwards that is no hole: where the read was to end is gone, or else all that it had still to give.
      if (this.floor > 0 && !this.isFloorRemoved) this.isFloorRemoved = true;
      else this.endReached = true;
      return 'at once';
    }
    // Another node may have a sound copy, or be as far as this read is: that is final only when it lasts.
    const goesOn = code === 'POSITION_MISMATCH' && this.hasStarted;
    const mayIdle = this.asked.tail && this.hasStarted;
    return { goesOn, mayIdle, isEndless: mayIdle && !goesOn && code !== 'DATA_LOSS' };
  }

  /** The node has ended the read by itself. */
  ended(): void {
    // The node's own end is at least ours. A tail has none: it was broken off politely.
    if (!this.asked.tail && this.hasStarted) this.endReached = true;
    if (this.isBounded) this.lastId ||= this.endId;
  }

  /** The events of a response that are to be handed out. */
  private wantedOf(events: Event[]): Event[] | undefined {
    const wanted = this.isWholeWanted(events)
      ? events
      : events.filter((event) => this.isWanted(event)).slice(0, this.remaining);
    if (!this.asked.backwards && (events.at(-1)?.counter ?? 0) >= this.endCounter) this.endReached = true;
    if (this.asked.backwards && (events.at(-1)?.counter ?? Number.POSITIVE_INFINITY) <= this.floor)
      this.endReached = true;
    const last = wanted.at(-1);
    if (last === undefined) return undefined;
    this.lastCounter = last.counter;
    this.lastId = last.id;
    this.remaining -= wanted.length;
    return wanted;
  }

  /** They are in the order of the read: where the first and the last are wanted, all are. */
  private isWholeWanted(events: readonly Event[]): boolean {
    const [first] = events;
    const last = events.at(-1);
    if (first === undefined || last === undefined) return true;
    return this.isWanted(first) && this.isWanted(last) && events.length <= this.remaining;
  }

  private isWanted({ counter }: Event): boolean {
    if (counter > this.endCounter || (this.asked.backwards && counter <= this.floor)) return false;
    if (this.lastCounter === undefined) return true;
    return this.asked.backwards ? counter < this.lastCounter : counter > this.lastCounter;
  }
}

const CONSISTENCIES = {
  confirmed: proto.Consistency.CONFIRMED,
  local: proto.Consistency.LOCAL,
} as const;

/** Throws a CallbackFailure where the callback throws. */
function callBack(callback: () => void): void {
  try {
    callback();
  } catch (error) {
    throw new CallbackFailure(error);
  }
}

/** Throws INVALID_ARGUMENT, which names the option. What goes together with what is for the node to say. */
function requestOf(stream: string, options: ReadOptions): proto.ReadRequest {
  const { consistency, channel } = options;
  if (consistency !== undefined && !Object.hasOwn(CONSISTENCIES, consistency)) {
    throw invalidArgument(`consistency: ${String(consistency)} is not known; write "confirmed" or "local"`);
  }
  if (channel !== undefined) checkChannelName(channel, 'channel');
  // In the protocol 0 is no bound; before 1 there is as little as before 0.
  const until = timeOf(options.until, 'until');
  return {
    stream,
    glob: '',
    filter: filterOf(options),
    channel: channel ?? '',
    startAfter: idOf(options.startAfter, 'startAfter'),
    startAt: idOf(options.startAt, 'startAt'),
    endBefore: idOf(options.endBefore, 'endBefore'),
    endAt: idOf(options.endAt, 'endAt'),
    sinceMs: timeOf(options.since, 'since') ?? 0,
    untilMs: until === undefined ? 0 : Math.max(1, until),
    backwards: options.backwards === true,
    limit: countOf(options.limit, 'limit'),
    last: countOf(options.last, 'last'),
    tail: options.tail === true,
    fromNow: options.fromNow === true,
    nonDurable: options.nonDurable === true,
    consistency: consistency === undefined ? proto.Consistency.UNSPECIFIED : CONSISTENCIES[consistency],
    checkpoints: options.tail === true,
    packed: true,
    incarnation: '',
  };
}
