import { LIMITS, type LogIndex } from '../../base/index.js';
import { decodeContent, unknownContent } from '../content.js';
import type { FilterOrigin, StoredFilter } from './channels.js';

/** The replicated state of a projection. Only the leader knows when its lease was last renewed. */
export interface Projection extends FilterOrigin {
  readonly name: string;
  readonly filter: StoredFilter;
  /** The stream's incarnation when the generation began. */
  readonly incarnation: string;
  /** The record that created or last reset it. */
  readonly generation: number;
  /** How the generation began. Empty after its first commit. */
  readonly pending: 'create' | 'rebuild' | 'seek' | '';
  /** An event id, or empty for the start of the stream. */
  readonly checkpoint: string;
  /** The record that last changed the generation or the instance. Changes based on another epoch have no effect. */
  readonly epoch: number;
  /** The holder of the lease, or empty. */
  readonly instance: string;
  readonly leaseMs: number;
  /** The account that holds the lease. Absent in an unsecured cluster. Requires cluster version 5. */
  readonly owner?: string;
}

/** The content of a `projection` record. Each change is a compare-and-set on `epoch`, which is 0 for a new name. */
export type ProjectionChange = Pick<Projection, 'name' | 'epoch'> &
  (
    | ({ readonly action: 'begin' } & Pick<
        Projection,
        'filter' | 'incarnation' | 'pending' | 'checkpoint' | 'limitedTo'
      >)
    | ({ readonly action: 'assign' } & Pick<Projection, 'instance' | 'leaseMs' | 'owner'>)
    /** Adds the owner to a lease that has none, within its epoch. Requires cluster version 5. */
    | { readonly action: 'claim'; readonly owner: string }
    | { readonly action: 'commit'; readonly expected: string; readonly checkpoint: string }
    | { readonly action: 'delete' }
  );

const ACTIONS: readonly ProjectionChange['action'][] = ['begin', 'assign', 'claim', 'commit', 'delete'];

export function decodeProjectionChange(payload: Uint8Array): ProjectionChange {
  const change = decodeContent<ProjectionChange>('a projection record', payload);
  if (ACTIONS.includes(change.action)) return change;
  throw unknownContent(`a projection record with the action ${JSON.stringify(change.action)}`);
}

/** Names are case-insensitive. */
export function projectionNamed(projections: readonly Projection[], name: string): Projection | undefined {
  const key = name.toLowerCase();
  return projections.find((projection) => projection.name.toLowerCase() === key);
}

/** The projections after the change in the record at `index`, sorted by name. */
export function changedProjections(
  projections: readonly Projection[],
  change: ProjectionChange,
  index: LogIndex,
): readonly Projection[] {
  const found = projectionNamed(projections, change.name);
  if (change.epoch !== (found?.epoch ?? 0)) return projections;
  const next = changed(found, change, index);
  if (next === undefined) return projections.filter((each) => each !== found);
  if (found !== undefined) return projections.map((each) => (each === found ? next : each));
  if (projections.length >= LIMITS.projections) return projections;
  return [...projections, next].sort((left, right) => (left.name.toLowerCase() < right.name.toLowerCase() ? -1 : 1));
}

function changed(found: Projection | undefined, change: ProjectionChange, index: LogIndex): Projection | undefined {
  switch (change.action) {
    case 'begin': {
      const { filter, incarnation, pending, checkpoint, limitedTo } = change;
      // The instance keeps its lease, so that its running batch cannot overlap with a rebuild by another one.
      const { name = change.name, instance = '', leaseMs = 0, owner } = found ?? {};
      const lease = { epoch: index, instance, leaseMs, ...(owner && { owner }) };
      const origin = limitedTo && { limitedTo };
      return { name, filter, incarnation, generation: index, pending, checkpoint, ...lease, ...origin };
    }
    case 'assign': {
      if (found === undefined) return undefined;
      const { owner: _, ...unowned } = found;
      const { instance, leaseMs, owner } = change;
      return { ...unowned, epoch: index, instance, leaseMs, ...(owner && { owner }) };
    }
    case 'claim':
      return found && found.instance !== '' ? { owner: change.owner, ...found } : found;
    case 'commit':
      return found?.checkpoint === change.expected ? { ...found, pending: '', checkpoint: change.checkpoint } : found;
    case 'delete':
      return undefined;
  }
}
