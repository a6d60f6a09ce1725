import { LIMITS } from '../../base/index.js';
import type { MemberPort } from './member.js';
import type { OpenEvent } from './open-event.js';

/** An event that a member holds. */
export interface Held {
  /** Of its delivery, among those of one runner. */
  readonly number: number;
  readonly open: OpenEvent;
  readonly member: Member;
  untilMs: number;
  /** Its answer is on its way into the log. */
  isSettling: boolean;
}

export interface Member {
  readonly port: MemberPort;
  /** Events that it holds. */
  inFlight: number;
  credit: number;
  /** Of events that its connection is to take first: from so many on, and while it has to wait, it gets no more. */
  unsentBytes: number;
  isWaiting: boolean;
}

/** How many more events a member can take now. */
export function roomOf({ credit, inFlight, isWaiting, unsentBytes }: Member, maxInFlightPerMember: number): number {
  return isWaiting || unsentBytes >= LIMITS.readResponseBytes ? 0 : Math.min(credit, maxInFlightPerMember - inFlight);
}

/** The member that holds the fewest events, among those that can take one more. */
export function idlestOf(members: Iterable<Member>, maxInFlightPerMember: number): Member | undefined {
  let idlest: Member | undefined;
  for (const member of members)
    if (roomOf(member, maxInFlightPerMember) > 0 && member.inFlight < (idlest?.inFlight ?? Number.POSITIVE_INFINITY))
      idlest = member;
  return idlest;
}

/** The events that members hold, in the order in which they must have answered for them. */
export class Leases {
  private readonly firstId: number;
  /** By number, not by id: V8 allocates each key of more than 31 bits on the heap. */
  private readonly held = new Map<number, Held>();
  private given = 0;

  /** Deliveries have the ids behind this one. */
  constructor(firstId: number) {
    this.firstId = firstId;
  }

  get size(): number {
    return this.held.size;
  }

  get all(): IterableIterator<Held> {
    return this.held.values();
  }

  /** Returns the id of the delivery. */
  give(open: OpenEvent, member: Member, untilMs: number): number {
    const number = ++this.given;
    this.held.set(number, { number, open, member, untilMs, isSettling: false });
    return this.firstId + number;
  }

  get(id: number): Held | undefined {
    return this.held.get(id - this.firstId);
  }

  /** No other lease lasts longer. */
  extend(held: Held, untilMs: number): void {
    held.untilMs = untilMs;
    this.held.delete(held.number);
    this.held.set(held.number, held);
  }

  end(held: Held): void {
    this.held.delete(held.number);
  }
}
