import type { proto } from '../../codecs/index.ts';
import type { Responses } from './plain-calls.ts';
import { eventResponses, type ReadAttempt } from './read-transports.ts';
import { mayLeaveHome, recordTargets } from './spread-reads.ts';

/** A tail that is further behind than this number of events starts as a scan. */
const SCAN_EVENTS = 4096;

/**
 * Opens a tail on the main session, where its events share messages with the client's other work. If it has much to
 * catch up on, it does that on the connection for scans first. `request` returns the request for the current position.
 */
export function steadyTail(
  attempt: ReadAttempt,
  request: () => proto.ReadRequest,
  behindEvents: number,
): Responses<proto.ReadResponse> {
  if (behindEvents <= SCAN_EVENTS) return eventResponses(attempt, request(), 'reads');
  // Many commits follow, and relaying one costs more than writing it, so the client moves to the leader.
  const home = mayLeaveHome(attempt) ? attempt.context.spreader.homeAt(attempt.address) : undefined;
  let responses = eventResponses(attempt, { ...request(), listTargets: home !== undefined }, 'bulk');
  let state: 'scanning' | 'caught-up' | 'steady' = 'scanning';
  const scan = async (): Promise<proto.ReadResponse | undefined> => {
    const response = await responses.next();
    if (response?.content?.$case === 'started' && home)
      recordTargets(attempt.context, home, response.content.value, true);
    if (response?.content?.$case === 'caughtUp') state = 'caught-up';
    return response;
  };
  return {
    next() {
      if (state === 'scanning') return scan();
      if (state === 'caught-up') {
        state = 'steady';
        responses.close();
        responses = eventResponses(attempt, request(), 'reads');
      }
      return responses.next();
    },
    close: () => responses.close(),
  };
}
