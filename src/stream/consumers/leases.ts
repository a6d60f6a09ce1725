import { present } from '../../base/index.js';
import type { Lease } from './member.js';
import type { OpenEvent } from './open-event.js';

/** To add an entry to a large map and to take it out costs more than a delivery does otherwise: so many share one. */
const PAGE_EVENTS = 16;

/** Events of deliveries whose numbers follow one another. */
interface Page {
  readonly events: (OpenEvent | undefined)[];
  count: number;
}

/** The events that members hold, by the ids of their deliveries and in the order in which their leases end. */
export class Leases {
  size = 0;
  private readonly firstId: number;
  /** Leases that were never extended end in the order of their deliveries … */
  private readonly pages = new Map<number, Page>();
  /** … and others in the order of their extension. Keys are numbers, not ids: V8 allocates those of over 31 bits. */
  private readonly extended = new Map<number, OpenEvent>();
  private given = 0;

  /** Deliveries have the ids behind this one. */
  constructor(firstId: number) {
    this.firstId = firstId;
  }

  /** When the first lease ends; infinity where there is none. */
  get firstEndMs(): number {
    const [[given], [extended]] = [this.neverExtended(), this.extended.values()];
    return Math.min(endOf(given), endOf(extended));
  }

  /** The events of the leases that end at this time or before it, in that order. */
  endingBy(timeMs: number): OpenEvent[] {
    const ending: OpenEvent[] = [];
    for (const events of [this.neverExtended(), this.extended.values()])
      for (const open of events) {
        if (endOf(open) > timeMs) break;
        ending.push(open);
      }
    return ending.sort((left, right) => endOf(left) - endOf(right));
  }

  /** Returns the id of the delivery. No other lease lasts longer. */
  give(open: OpenEvent, lease: Lease): number {
    const number = ++this.given;
    let page = this.pages.get(pageOf(number));
    if (page === undefined) {
      page = { events: new Array(PAGE_EVENTS), count: 0 };
      this.pages.set(pageOf(number), page);
    }
    page.events[number % PAGE_EVENTS] = open;
    page.count++;
    open.lease = lease;
    open.delivery = number;
    this.size++;
    return this.firstId + number;
  }

  get(id: number): OpenEvent | undefined {
    const number = id - this.firstId;
    return this.pages.get(pageOf(number))?.events[number % PAGE_EVENTS] ?? this.extended.get(number);
  }

  /** No other lease lasts longer. */
  extend(open: OpenEvent, untilMs: number): void {
    this.remove(open);
    open.lease = { member: leaseOf(open).member, untilMs };
    this.extended.set(open.delivery, open);
  }

  /** The member may take one event more. */
  end(open: OpenEvent): void {
    this.remove(open);
    leaseOf(open).member.inFlight--;
    open.lease = undefined;
    this.size--;
  }

  private remove({ delivery: number }: OpenEvent): void {
    const page = this.pages.get(pageOf(number));
    if (page?.events[number % PAGE_EVENTS] === undefined) {
      this.extended.delete(number);
      return;
    }
    page.events[number % PAGE_EVENTS] = undefined;
    if (--page.count === 0) this.pages.delete(pageOf(number));
  }

  private *neverExtended(): Iterable<OpenEvent> {
    for (const { events } of this.pages.values()) for (const open of events) if (open !== undefined) yield open;
  }
}

function pageOf(number: number): number {
  return Math.floor(number / PAGE_EVENTS);
}

function leaseOf({ lease }: OpenEvent): Lease {
  return present(lease, 'a member holds the event');
}

function endOf(open: OpenEvent | undefined): number {
  return open?.lease?.untilMs ?? Number.POSITIVE_INFINITY;
}
