import { join } from 'node:path';

/*
 * What a node keeps of one group, in `groups/<id>/`:
 *
 *     hard-state   term and vote
 *     marker       what the log is known to hold
 *     segments/    the log
 */

const UNFINISHED_SUFFIX = '.new';

/** Where a group is made. */
export const unfinishedPathOf = (directory: string): string => `${directory}${UNFINISHED_SUFFIX}`;

export const hardStatePath = (directory: string): string => join(directory, 'hard-state');
export const markerPath = (directory: string): string => join(directory, 'marker');
export const segmentsPath = (directory: string): string => join(directory, 'segments');

/** A group that was being made when the node ended: never used, and deleted at start. */
export function isUnfinished(name: string): boolean {
  return name.endsWith(UNFINISHED_SUFFIX);
}
