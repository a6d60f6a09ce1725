/** The invariants that the simulator checks after every step. */

import type { StoredMachine } from '../../raft-group/index.js';
import { type CommittedHistory, committedRecordsStay } from './committed-records-stay.js';
import type { Invariant } from './invariant.js';
import { keptEventsStay } from './kept-events-stay.js';
import { leaderCompleteness } from './leader-completeness.js';
import { leadersAreLeftInPeace } from './leaders-are-left-in-peace.js';
import { logMatching } from './log-matching.js';
import { matchIndexRises } from './match-index-rises.js';
import { membershipIsTheLogs } from './membership-is-the-logs.js';
import { oneChangeAtATime } from './one-change-at-a-time.js';
import { oneLeaderPerTerm } from './one-leader-per-term.js';
import { oneVotePerTerm } from './one-vote-per-term.js';
import { promisesAreDurable } from './promises-are-durable.js';
import { statesAreEqual } from './states-are-equal.js';
import { type TrueTime, youngEventsStay } from './young-events-stay.js';

export { CommittedHistory } from './committed-records-stay.js';
export type { Invariant } from './invariant.js';
export { Births, type TrueTime } from './young-events-stay.js';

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
    membershipIsTheLogs(),
    leadersAreLeftInPeace(electionTimeoutMs),
  ];
}

/** Creates the additional invariants of a stream's Raft group. */
export function invariantsOfStream(history: CommittedHistory, time: TrueTime): Invariant[] {
  return [keptEventsStay(history), youngEventsStay(time)];
}
