import { type FlotillaError, LIMITS } from '../../base/index.js';
import type { Event } from '../../event/index.js';
import type { Proposed } from '../../machine/index.js';
import type { AttemptReport } from '../../machine/stream/index.js';
import type { SubmittedBatch } from '../ports.js';

/** An event as a member of a group gets it. */
export interface Delivery {
  /** Names this attempt: an answer to an earlier one counts no more. */
  readonly id: number;
  /** 1 for the first. */
  readonly attempt: number;
  readonly event: Event;
}

/** How a member of a group is reached. */
export interface MemberPort {
  /** IP:PORT, for who looks after the group. */
  readonly address: string;
  /** A promise where the member's pace has to be waited for: it gets nothing more until then. Never rejects. */
  deliver(deliveries: readonly Delivery[]): Promise<void> | undefined;
  /** It is no member any more. */
  ended(reason: FlotillaError): void;
}

/** An event that a member could not deal with. */
export interface Refusal {
  readonly id: number;
  /** Before so long it does not come again; absent: as the group's back-off says. */
  readonly retryMs?: number | undefined;
  /** It comes no more: a copy of it is parked with this reason. */
  readonly parkedFor?: string | undefined;
}

/** What a member answers for events that it holds. */
export interface Settlement {
  readonly acknowledged: readonly number[];
  readonly refused: readonly Refusal[];
  /** They are held anew for a whole time-out. */
  readonly extended: readonly number[];
  /** It is appended with the acknowledgements, or neither is. */
  readonly batch?: SubmittedBatch | undefined;
  /** Written down with it, of a webhook, which answers for one event at a time. */
  readonly report?: AttemptReport | undefined;
}

/** A member's seat in a group. */
export interface Seat {
  /** It takes so many events more, or fewer. */
  grant(credit: number): void;
  /**
   * Resolves when the answers are committed, with the place of the batch where there is one. Rejects with
   * DELIVERY_EXPIRED where the member holds one of the events no more; then nothing of it counts.
   */
  settle(settlement: Settlement): Promise<Proposed | undefined>;
  /** What it holds comes to others at once. */
  leave(): void;
}

/** A member, as its group knows it. */
export interface Member {
  readonly port: MemberPort;
  /** Events that it holds. */
  inFlight: number;
  credit: number;
  /** Of events that its connection is to take first: from so many on, and while it has to wait, it gets no more. */
  unsentBytes: number;
  isWaiting: boolean;
}

/** A member holds events until this time, monotonic. */
export interface Lease {
  readonly member: Member;
  readonly untilMs: number;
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
