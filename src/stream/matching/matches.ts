import { LIMITS, type LogIndex, logIndex, present } from '../../base/index.ts';
import { type BodyReader, eventIn, type LogRecord, positionsOf, type Selection } from '../../codecs/index.ts';
import { type Event, type StoredBatch, sizeOf } from '../../event/index.ts';

/** A batch that all filters share, so that each of its events is decoded at most once. */
export class SharedBatch {
  readonly stored: StoredBatch;
  readonly body: BodyReader;
  private readonly events: Event[] = [];

  constructor(stored: StoredBatch, body: BodyReader) {
    this.stored = stored;
    this.body = body;
  }

  eventAt(position: number): Event {
    this.events[position] ??= eventIn(this.stored, this.body, position);
    return this.events[position];
  }
}

/** The events that one filter selects from a record. */
export class Match {
  readonly record: LogRecord;
  /** The size of the record after decompression. */
  readonly bytes: number;
  readonly parts: { readonly batch: SharedBatch; readonly selection: Selection }[] = [];
  /** The step that starts with this match, once a consumer has asked for one. */
  step: MatchStep | undefined = undefined;

  constructor(record: LogRecord, bytes: number) {
    this.record = record;
    this.bytes = bytes;
  }

  get events(): Event[] {
    const events: Event[] = [];
    for (const { batch, selection } of this.parts)
      for (const position of positionsOf(selection, batch.body.count)) events.push(batch.eventAt(position));
    return events;
  }
}

/** Consecutive matches of a filter. Its consumers get the same arrays, so a transport can encode them once. */
export class MatchStep {
  readonly matches: readonly Match[];
  /** The index after the record of the last match. */
  readonly next: LogIndex;
  /** Whether the step ends because of its size. */
  readonly isFull: boolean;
  private batches: StoredBatch[] | undefined;
  private decoded: { readonly events: readonly Event[]; readonly bytes: number } | undefined;

  /** Takes matches from the start of `queue`, up to the record `last`. The first one must qualify. */
  constructor(queue: readonly Match[], last: LogIndex) {
    const matches: Match[] = [];
    let bytes = 0;
    let events = 0;
    let isFull = false;
    for (const match of queue) {
      // End where another step starts, so that consumers that started at different records converge.
      if (match.record.index > last || (matches.length > 0 && match.step !== undefined)) break;
      bytes += match.bytes;
      events += match.record.eventCount;
      isFull = matches.length > 0 && (bytes > LIMITS.readResponseBytes || events > LIMITS.matchedRecordEvents);
      if (isFull) break;
      matches.push(match);
    }
    this.matches = matches;
    this.next = logIndex(present(matches.at(-1), 'a step has no match').record.index + 1);
    this.isFull = isFull;
  }

  /** The matching batches in their stored form, or undefined if the filter selects only a part of one. */
  get wholeBatches(): StoredBatch[] | undefined {
    if (this.batches !== undefined) return this.batches;
    const batches: StoredBatch[] = [];
    for (const { parts } of this.matches)
      for (const { batch, selection } of parts) {
        if (selection !== 'all') return undefined;
        batches.push(batch.stored);
      }
    this.batches = batches;
    return batches;
  }

  /** The matching events and their total size. */
  decode(): NonNullable<MatchStep['decoded']> {
    if (this.decoded !== undefined) return this.decoded;
    const events = this.matches.flatMap((match) => match.events);
    this.decoded = { events, bytes: events.reduce((sum, event) => sum + sizeOf(event), 0) };
    return this.decoded;
  }
}
