import { consecutive, FlotillaError } from '../../base/index.ts';
import { batchesOf, eventsOf, type LogRecord, openRecord } from '../../codecs/index.ts';
import { ERASED_NAMESPACE, type Event, isSystemNamespace } from '../../event/index.ts';
import { decodeErasure } from '../../state-machines/stream/index.ts';
import type { StreamObserver } from '../../stream/index.ts';
import { Violation } from './violation.ts';

/**
 * Matches the data of the events that are meant to be erased. Each marker is unique, so a search of a disk can find it.
 */
const MARKER = /[K-Z]{8}/g;

/** Markers share no text, which compression would replace with a reference and so hide from the search. */
export function markerOf(number: number): string {
  const digits = (Math.imul(number + 1, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0');
  return `<${digits.replace(/./g, (digit) => 'KLMNOPQRSTUVWXYZ'.charAt(Number.parseInt(digit, 16)))}>`;
}

/** Checks what replicas serve and store against the committed erasures. */
export class ErasureHistory {
  /** The last committed erasure record, or 0. */
  lastIndex = 0;
  /** The first erasure record that covers each event, by counter. */
  private readonly erasedBy = new Map<number, number>();
  private readonly counterOfMarker = new Map<string, number>();
  /** Maps an event's counter to the last record of the completed erasure that covers the event and its copies. */
  private readonly completedBy = new Map<number, number>();
  /** The counters of the events that the records of the latest erasure have covered so far. */
  private running: number[] = [];
  /** A consumer group may have parked a copy of these events, which only a complete erasure covers. */
  private readonly delivered = new Set<number>();
  private firstCounter = 1;

  committed(record: LogRecord): void {
    for (const { id, data } of eventsIn(record).filter(({ namespace }) => !isSystemNamespace(namespace)))
      for (const marker of Buffer.from(data).toString('latin1').match(MARKER) ?? [])
        this.counterOfMarker.set(marker, id.counter);
    if (record.kind !== 'erasure') return;
    const { id, counters, firstCounter, previous, isLast } = decodeErasure(record.payload);
    if (previous !== this.lastIndex)
      throw new Violation(
        'erasure records form a chain',
        `record ${record.index} names ${previous} instead of ${this.lastIndex}`,
      );
    this.lastIndex = record.index;
    for (const [first, last] of [...counters.ranges(), [this.firstCounter, firstCounter - 1] as const])
      for (let each = first; each <= last; each++) this.erasedBy.getOrInsert(each, record.index);
    this.firstCounter = Math.max(this.firstCounter, firstCounter);
    if (id === undefined) this.running = [];
    for (const [first, last] of counters.ranges()) this.running.push(...consecutive(first, last - first + 1));
    if (isLast) for (const each of this.running) this.completedBy.set(each, record.index);
  }

  /**
   * Checks that a delivered event was not erased. `hiddenThrough` is the node's applied index when it delivered the
   * event.
   */
  requireDeliverable(actor: number, { id }: Event, hiddenThrough: number): void {
    this.delivered.add(id.counter);
    if (this.isCompletelyErased(id.counter, hiddenThrough))
      throw new Violation('erased events are never returned', `node ${actor} delivered event ${id.counter}`);
  }

  private isCompletelyErased(counter: number, through: number): boolean {
    return (this.completedBy.get(counter) ?? Number.POSITIVE_INFINITY) <= through;
  }

  /** Whether an erasure record up to `through` covers the event. */
  isErased(counter: number, through = this.lastIndex): boolean {
    return (this.erasedBy.get(counter) ?? Number.POSITIVE_INFINITY) <= through;
  }

  /** Checks that a read returned no erased event. `hiddenThrough` is the node's applied index when the read began. */
  requireHidden(actor: number, events: readonly Event[], hiddenThrough: number): void {
    const shown = events.find(
      ({ id, namespace }) => namespace !== ERASED_NAMESPACE && this.isErased(id.counter, hiddenThrough),
    );
    if (shown !== undefined)
      throw new Violation('erased events are never returned', `node ${actor} returned event ${shown.id.counter}`);
  }

  /** Checks a purged record against the committed one: only erased events may have become blanks. */
  requireNeighbours(actor: number, purged: LogRecord, committed: LogRecord): void {
    const events = eventsIn(purged);
    const originals = eventsIn(committed);
    const lost = originals.find((original, at) => {
      const event = events[at];
      const isBlank = event?.namespace === ERASED_NAMESPACE && event.data.byteLength === 0;
      return isBlank ? !this.isErased(original.id.counter) : event === undefined || textOf(event) !== textOf(original);
    });
    if (lost !== undefined || purged.checksum !== committed.checksum || events.length !== originals.length)
      throw new Violation(
        'a purge changes only erased events',
        `record ${purged.index} of node ${actor} differs from the committed one in event ${lost?.id.counter}`,
      );
  }

  /** Checks the bytes of one file of a node that has reported a purge through an erasure record. */
  requirePurged(actor: number, path: string, bytes: Uint8Array, through: number): void {
    for (const marker of Buffer.from(bytes).toString('latin1').match(MARKER) ?? []) {
      const counter = this.counterOfMarker.get(marker) ?? 0;
      if (this.delivered.has(counter) ? this.isCompletelyErased(counter, through) : this.isErased(counter, through))
        throw new Violation('purged events are in no file', `${path} of node ${actor} holds event ${counter}`);
    }
  }
}

/** Without a bug, no replica may report that a purge has lost events. */
export function observingLosses(actor: number, onViolation: (violation: Violation) => void): StreamObserver {
  const ignore = (): void => undefined;
  const eventsLost = (counters: unknown): void =>
    onViolation(new Violation('every blank has an erasure', `node ${actor} lacks ${JSON.stringify(counters)}`));
  const erasure = { erased: ignore, purged: ignore, purgeDelayed: ignore, copyDeleted: ignore, eventsLost };
  return { removed: ignore, retentionFailed: ignore, erasure };
}

export function eventsIn(record: LogRecord): Event[] {
  return record.kind === 'events' ? batchesOf(record).flatMap((batch) => eventsOf(batch)) : [];
}

/** Whether the bytes are an intact copy of a record, purged or not. */
export function isCopyOf(bytes: Uint8Array, { checksum, index }: LogRecord): boolean {
  try {
    const copy = openRecord(bytes);
    return copy.checksum === checksum && copy.index === index;
  } catch (error) {
    if (error instanceof FlotillaError) return false;
    throw error;
  }
}

function textOf({ data, metadata, ...fields }: Event): string {
  return JSON.stringify([fields, Buffer.from(data).toString('latin1'), [...(metadata ?? [])]]);
}
