import { actorId, counter, FlotillaError, LIMITS } from '../../base/index.js';
import { formatEventId } from '../../event/index.js';
import type { proto } from '../../wire/index.js';
import { resumableRead } from '../connection/resumable-read.js';
import type { ClientContext } from '../connection/retry-state.js';
import type { Event } from '../read/event.js';
import { EventRead } from '../read/event-read.js';
import { counterOf, type Status } from './projection-info.js';

/** Where an epoch starts reading. */
export interface Start {
  readonly position: string;
  /** Whether the read model was just cleared, so that reading may start at the first retained event. */
  readonly isFresh: boolean;
}

export interface Batch {
  /** Empty if the filter skipped all events up to `position`. */
  readonly events: Event[];
  readonly position: string;
}

/** A tail that also reports its progress through skipped events, so that retention cannot overtake a narrow filter. */
class PositionedTail extends EventRead {
  position: string;
  private readonly status: Status;
  private readonly isFresh: boolean;
  private caughtUpId = '';
  private hasBegun = false;

  constructor(context: ClientContext, status: Status, { position, isFresh }: Start, signal: AbortSignal) {
    super(context, { tail: true, startAfter: position || undefined, signal, ...status.filter });
    this.position = position;
    this.status = status;
    this.isFresh = isFresh;
  }

  override request(): proto.ReadRequest {
    return { ...super.request(), startAfter: this.position, incarnation: this.status.incarnation };
  }

  override take(response: proto.ReadResponse, address: string): Event[] | undefined {
    const events = super.take(response, address);
    const position = events?.at(-1)?.id ?? this.positionIn(response);
    if (counterOf(position) <= counterOf(this.position)) return undefined;
    this.position = position;
    return events ?? [];
  }

  private positionIn({ content }: proto.ReadResponse): string {
    if (content?.$case === 'checkpointId') return content.value;
    if (content?.$case === 'caughtUp') return this.caughtUpId;
    if (content?.$case !== 'started') return '';
    const { endId, firstCounter } = content.value;
    const mayStartLate = this.isFresh && !this.hasBegun;
    this.hasBegun = true;
    this.caughtUpId = endId;
    if (this.position !== '' || firstCounter <= 1) return '';
    // A read accepts any actor in the id of the last removed event.
    if (mayStartLate) return formatEventId({ counter: counter(firstCounter - 1), actor: actorId(1) });
    throw new FlotillaError('POSITION_REMOVED', 'the first event is no longer retained');
  }
}

/** Reads ahead while the handler works, so that batches grow when events arrive faster than they are committed. */
export class Feed {
  private readonly batchSize: number;
  private readonly stop = new AbortController();
  private readonly events: Event[] = [];
  private bytes = 0;
  /** The position after all buffered events. Undefined once a batch has reported it. */
  private position: string | undefined;
  private failure: { readonly error: unknown } | undefined;
  private wakeTaker: (() => void) | undefined;
  private wakeReader: (() => void) | undefined;

  constructor(context: ClientContext, status: Status, start: Start, batchSize: number) {
    this.batchSize = batchSize;
    void this.read(context, new PositionedTail(context, status, start, this.stop.signal));
  }

  /** Resolves with undefined once the feed is closed. A failure is thrown after the events that preceded it. */
  async next(): Promise<Batch | undefined> {
    while (!this.stop.signal.aborted) {
      if (this.position !== undefined) return this.take(this.position);
      if (this.failure !== undefined) throw this.failure.error;
      await new Promise<void>((resolve) => {
        this.wakeTaker = resolve;
      });
    }
    return undefined;
  }

  close(): void {
    this.stop.abort();
    this.wakeTaker?.();
    this.wakeReader?.();
  }

  private take(end: string): Batch {
    const events = this.events.splice(0, this.batchSize);
    const cut = this.events.length > 0 ? events.at(-1) : undefined;
    for (const event of events) this.bytes -= event.data.byteLength;
    if (cut === undefined) this.position = undefined;
    this.wakeReader?.();
    return { events, position: cut?.id ?? end };
  }

  private get isFull(): boolean {
    return this.events.length >= this.batchSize || this.bytes >= LIMITS.projectionBatchBytes;
  }

  private async read(context: ClientContext, tail: PositionedTail): Promise<void> {
    try {
      for await (const events of resumableRead(context, () => tail)) {
        for (const event of events) {
          this.bytes += event.data.byteLength;
          this.events.push(event);
          this.position = event.id;
        }
        this.position = tail.position;
        this.wakeTaker?.();
        while (this.isFull && !this.stop.signal.aborted)
          await new Promise<void>((resolve) => {
            this.wakeReader = resolve;
          });
      }
    } catch (error) {
      this.failure = { error };
      this.wakeTaker?.();
    }
  }
}
