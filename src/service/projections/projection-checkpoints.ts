/** Finds the event ids for checkpoints of which only the counter is known. */
import { actorId } from '../../base/index.ts';
import { formatEventId, parseEventId } from '../../event/index.ts';
import type { Projection } from '../../state-machines/stream/index.ts';
import { retryIfOvertaken, type Stream } from '../../stream/index.ts';

/**
 * The id of the last event up to a counter, which may be in a gap. If retention has removed that event, the id has
 * `actor`, which a read then does not check.
 */
export async function checkpointThrough(stream: Stream, through: number, actor = actorId(1)): Promise<string> {
  const counter = stream.state.ancestry.lastThrough(through);
  if (counter === 0) return '';
  const found = await retryIfOvertaken(stream.group, () => stream.events.locate(counter));
  return formatEventId(found?.id ?? { counter, actor });
}

/**
 * The checkpoint that clients see. The stored one is part of this log, so its counter is valid, but in two cases no
 * event may have its id. An instance's next commit replaces it.
 */
export async function reportedCheckpoint(stream: Stream, projection: Projection): Promise<string> {
  const { pending, checkpoint, coverage, incarnation } = projection;
  if (checkpoint === '') return '';
  const { counter, actor } = parseEventId(checkpoint, 'checkpoint');
  const { ancestry } = stream.state;
  // Release 0.4.0 started a replay at the counter before the missed event, with actor 1.
  const isReplayStart = pending === 'seek' && coverage?.replay !== undefined;
  // A restore without retention brings back the last removed event, whose actor the instance could not know.
  const precedesRestore = ancestry.descendsFrom(incarnation) && counter < (ancestry.counterGaps.at(-1)?.gapStart ?? 0);
  return isReplayStart || precedesRestore ? await checkpointThrough(stream, counter, actor) : checkpoint;
}
