/** The invariants that the simulator checks after every step. */

import type { StoredMachine } from '../../raft-group/index.ts';
import { type CommittedHistory, committedRecordsStay } from './committed-records-stay.ts';
import type { Invariant } from './invariant.ts';
import { leaderCompleteness } from './leader-completeness.ts';
import { leaderStickiness } from './leader-stickiness.ts';
import { logMatching } from './log-matching.ts';
import { matchIndexRises } from './match-index-rises.ts';
import { membershipMatchesLog } from './membership-matches-log.ts';
import { noEarlyExpiry, type TrueTime } from './no-early-expiry.ts';
import { oneChangeAtATime } from './one-change-at-a-time.ts';
import { oneLeaderPerTerm } from './one-leader-per-term.ts';
import { oneVotePerTerm } from './one-vote-per-term.ts';
import { promisesAreDurable } from './promises-are-durable.ts';
import { retainedEventsStay } from './retained-events-stay.ts';
import { statesAreEqual } from './states-are-equal.ts';

export { CommittedHistory } from './committed-records-stay.ts';
export type { Invariant } from './invariant.ts';
export { AppendTimes, type TrueTime } from './no-early-expiry.ts';

/** Creates the invariants of any Raft group. They are stateful, so each Raft group in a run needs its own. */
export function invariantsOfGroup(
  history: CommittedHistory,
  kind: Pick<StoredMachine, 'initial'>,
  electionTimeoutMs: number,
): Invariant[] {
  return [
    oneLeaderPerTerm(),
    oneVotePerTerm(),
    logMatching(),
    committedRecordsStay(history),
    statesAreEqual(history, kind),
    leaderCompleteness(history),
    promisesAreDurable(),
    matchIndexRises(),
    oneChangeAtATime(),
    membershipMatchesLog(),
    leaderStickiness(electionTimeoutMs),
  ];
}

/** Creates the additional invariants of a stream's Raft group. */
export function invariantsOfStream(history: CommittedHistory, time: TrueTime): Invariant[] {
  return [retainedEventsStay(history), noEarlyExpiry(time)];
}
