import { LIMITS } from '../../base/index.js';
import type { OpenEvent } from './lanes.js';
import type { MemberPort } from './member.js';

/** An event that a member holds. */
export interface Held {
  readonly id: number;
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

/** The member that holds the fewest events, among those that can take one more. */
export function idlestOf(members: Iterable<Member>, maxInFlightPerMember: number): Member | undefined {
  let idlest: Member | undefined;
  for (const member of members)
    if (
      member.credit > 0 &&
      !member.isWaiting &&
      member.unsentBytes < LIMITS.readResponseBytes &&
      member.inFlight < (idlest?.inFlight ?? maxInFlightPerMember)
    )
      idlest = member;
  return idlest;
}
