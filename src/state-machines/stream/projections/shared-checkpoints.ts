/*
 * A projection's checkpoint can share an `events` record, as the progress of a consumer group without a name. In the
 * stored format, `projection` records and the encoded state refer to the checkpoint without these. See
 * `Projection.recorded`.
 */
import type { Term } from '../../../base/index.ts';
import { encodeContent } from '../../content.ts';
import type { Progress } from '../commands.ts';
import { isReplaying, type Projection, type SharedCheckpoint, withRecorded } from './projections.ts';

export const NO_GROUP = '';

export function checkpointProgress(term: Term, projection: SharedCheckpoint): Progress {
  return { term, group: NO_GROUP, generation: 0, payload: encodeContent({ group: NO_GROUP, projection }) };
}

/** Whether the next commit would change nothing but the checkpoint. */
export function canShareCheckpoint(projection: Projection): boolean {
  const { pending, growth, failure } = projection;
  return pending === '' && growth === undefined && failure === undefined && !isReplaying(projection);
}

/** A checkpoint before the expected one is replaced too, because a salvage drops the progress beside corrupt events. */
export function withSharedCheckpoint(
  projections: readonly Projection[],
  { name, epoch, expected, checkpoint }: SharedCheckpoint,
): readonly Projection[] {
  return projections.map((each) =>
    each.name === name && each.epoch === epoch && each.checkpoint <= expected
      ? withRecorded({ ...each, checkpoint }, each.recorded ?? each.checkpoint)
      : each,
  );
}

/** In an encoded state, `checkpoint` is the one that earlier releases know, and `shared` is the current one. */
type EncodedProjection = Omit<Projection, 'recorded'> & { readonly shared?: string };

export function encodedProjection(current: Projection): EncodedProjection {
  const { recorded, ...projection } = current;
  return recorded === undefined ? projection : { ...projection, checkpoint: recorded, shared: projection.checkpoint };
}

export function decodedProjection({ shared, ...projection }: EncodedProjection): Projection {
  return shared === undefined ? projection : withRecorded({ ...projection, checkpoint: shared }, projection.checkpoint);
}
