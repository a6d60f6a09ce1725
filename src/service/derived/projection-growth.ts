import { checkpointCounter, type Projection } from '../../machine/stream/index.js';
import type { Stream } from '../../stream/index.js';
import { addedNamespaces } from '../read/stored-filter.js';

/**
 * Returns the id of an event that the read model lacks because its filter was widened too late. `reached` is the last
 * checkpoint that an instance reached with the previous filter.
 */
export async function missedEventOf(
  { projectionMonitor }: Stream,
  { missed, growth, filter, checkpoint }: Projection,
  reached = checkpoint,
): Promise<string | undefined> {
  if (missed !== undefined || growth === undefined) return missed;
  const { previous, checked } = growth;
  const last = checkpointCounter(reached);
  const added = last > checked ? addedNamespaces(previous, filter) : undefined;
  return added && (await projectionMonitor.findAdded(added, previous, [checked + 1, last]));
}
