/** The invariants that the simulator checks after every step. */

import type { StoredMachine } from '../../raft-group/index.js';
import { type CommittedHistory, committedRecordsStay } from './committed-records-stay.js';
import type { Invariant } from './invariant.js';
import { leaderCompleteness } from './leader-completeness.js';
import { leaderStickiness } from './leader-stickiness.js';
import { logMatching } from './log-matching.js';
import { matchIndexRises } from './match-index-rises.js';
import { membershipMatchesLog } from './membership-matches-log.js';
import { noEarlyExpiry, type TrueTime } from './no-early-expiry.js';
import { oneChangeAtATime } from './one-change-at-a-time.js';
import { oneLeaderPerTerm } from './one-leader-per-term.js';
import { oneVotePerTerm } from './one-vote-per-term.js';
import { promisesAreDurable } from './promises-are-durable.js';
import { retainedEventsStay } from './retained-events-stay.js';
import { statesAreEqual } from './states-are-equal.js';

export { CommittedHistory } from './committed-records-stay.js';
export type { Invariant } from './invariant.js';
export { AppendTimes, type TrueTime } from './no-early-expiry.js';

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
