import type { Clock } from '../../raft-group/index.ts';
import type { StreamGroup } from '../base/stream-group.ts';
import type { Pacing } from './pacer.ts';

/** With fewer consumers in a round, a pause would add more latency than it saves work. */
const LOAD_CONSUMERS_MIN = 4;
const LOAD_PAUSE_MS_PER_CONSUMER = 3.5;
const LOAD_PAUSE_MS_MAX = 50;

/**
 * On a busy leader, consumers get the events of several commits together. A follower never pauses, because it does not
 * learn that a caller is waiting for a projection.
 */
export function loadPacing(group: StreamGroup, clock: Clock): Pacing {
  return {
    pauseMs: (woken) =>
      woken >= LOAD_CONSUMERS_MIN && group.role === 'leader' && clock.isBusy?.() === true
        ? Math.min(woken * LOAD_PAUSE_MS_PER_CONSUMER, LOAD_PAUSE_MS_MAX)
        : 0,
    perIteration: 256,
  };
}

const BROADCAST_TAILS_MIN = 8;
const BROADCAST_PAUSE_MS_PER_TAIL = 0.4;

/**
 * Writing to every socket on every commit would starve producers. The writes cannot be timed here, so only a few tails
 * proceed in each event loop iteration.
 */
export const BROADCAST_PACING: Pacing = {
  pauseMs: (woken) => (woken >= BROADCAST_TAILS_MIN ? woken * BROADCAST_PAUSE_MS_PER_TAIL : 0),
  perIteration: BROADCAST_TAILS_MIN,
};
