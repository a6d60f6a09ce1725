import type * as proto from './proto.ts';

/** A stream from which another was restored or recovered. */
export interface StreamAncestor {
  readonly incarnation: string;
  /** Both streams have the same events up to this counter. */
  readonly lastCounter: number;
  /** The counter with which the new stream continued. An id between the two fails with POSITION_MISMATCH. */
  readonly nextCounter: number;
}

/** Returns the property to add to a result. A stream that was never restored or recovered does not have it. */
export function ancestorsIn(ancestry: proto.StreamAncestry | undefined): { ancestors?: StreamAncestor[] } {
  return ancestry === undefined
    ? {}
    : { ancestors: ancestry.ancestors.map(({ lastIndex: _, ...ancestor }) => ancestor) };
}
