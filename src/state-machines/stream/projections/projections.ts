import { LIMITS, type LogIndex } from '../../../base/index.ts';
import { type OrderRule, parseEventId } from '../../../event/index.ts';
import { decodeContent, unknownContent } from '../../content.ts';
import type { FilterOrigin, StoredFilter } from '../channels.ts';
import type { FilterLedger, KnownDefinitions } from '../consumers/filter-ledger.ts';

/** The replicated state of a projection. Only the leader knows when its lease was last renewed. */
export interface Projection extends FilterOrigin, Tracking {
  readonly name: string;
  readonly filter: StoredFilter;
  /** The stream's incarnation when the generation began. */
  readonly incarnation: string;
  /** The log index of the record that created or last reset the projection. */
  readonly generation: number;
  /** The action that started the current generation. Empty after the generation's first commit. */
  readonly pending: 'create' | 'rebuild' | 'seek' | '';
  /** An event id, or empty for the start of the stream. */
  readonly checkpoint: string;
  /** The checkpoint according to the `projection` records alone, if a shared checkpoint has replaced it. */
  readonly recorded?: string;
  /**
   * The log index of the record that last changed the generation, the instance or the selected events. Changes that
   * name another epoch have no effect.
   */
  readonly epoch: number;
  /** The instance that holds the lease, or empty if none does. */
  readonly instance: string;
  readonly leaseMs: number;
  /** The account that holds the lease. Absent in an unsecured cluster. */
  readonly owner?: string;
  readonly known?: KnownDefinitions;
  readonly coverage?: Coverage;
}

/** Which events before its checkpoint a read model has. */
export interface Coverage {
  /** A change with a coverage has no effect unless it raises this by one. */
  readonly revision: number;
  /** The ledger describes the events after this counter. Absent if the generation began before version 6. */
  readonly exactAfter?: number | undefined;
  readonly ledger?: FilterLedger | undefined;
  /** A replay of the missed events, which the next instance starts because only it knows its database's checkpoint. */
  readonly wanted?: 'requested' | AutomaticReplay | undefined;
  /** Set if a replay began this generation, from the checkpoint `through`. */
  readonly replay?: { readonly through: number; readonly isAutomatic: boolean } | undefined;
}

/** Happens only if all missed events match `templates`, and no handled event follows one with the same key. */
interface AutomaticReplay {
  readonly templates: readonly string[];
  readonly orderBy: readonly OrderRule[];
}

/** Whether the checkpoint is before events that the read model already has. */
export function isReplaying({ coverage }: Pick<Projection, 'coverage'>): boolean {
  return coverage?.ledger?.until !== undefined;
}

/** The fields that require cluster version 5. */
interface Tracking {
  /**
   * The log index of the record that created the projection. It distinguishes a recreated projection from its
   * predecessor.
   */
  readonly created?: number;
  /** The generation of the last rebuild, if a seek has followed it. */
  readonly base?: number;
  /** The last rebuild covers the counters after `from`, up to `to`. */
  readonly build?: { readonly from: number; readonly to: number; readonly isComplete: boolean };
  /** The read model needs no event in this range of counters, so retention may remove the whole range. */
  readonly idle?: { readonly after: number; readonly through: number };
  /** The ids of the events that the projection's instances must skip, sorted. */
  readonly skipped?: readonly string[];
  /** The id of the first event that the checkpoint had already passed when the filter was changed to match it. */
  readonly missed?: string;
  /**
   * Set from a change of the filter until the next commit. The events up to the counter `checked` have been searched
   * for a missed one, but an instance may have got further with the `previous` filter.
   */
  readonly growth?: { readonly previous: StoredFilter; readonly checked: number };
  readonly failure?: ProjectionFailure;
  /** The embedded store in whose process the instance runs. `run` differs each time that the store is opened. */
  readonly host?: { readonly actor: number; readonly run: string };
}

/**
 * A batch that a projection failed to process. The error's message is not stored, because it can quote event data that
 * retention or an erasure removes.
 */
export interface ProjectionFailure {
  /** The id of the failed event. Empty unless the failed batch had only one event. */
  readonly eventId: string;
  /** A commit that reaches this checkpoint clears the failure. */
  readonly through: string;
  readonly isMismatch: boolean;
  readonly sinceMs: number;
}

/** The content of a `projection` record. Each change is a compare-and-set on `epoch`, which is 0 for a new name. */
export type ProjectionChange = Pick<Projection, 'name' | 'epoch'> & {
  readonly known?: KnownDefinitions;
  /** With this, `missed` replaces the stored value even if it is absent. */
  readonly coverage?: Coverage;
} & (
    | ({ readonly action: 'begin' } & FilterOrigin &
        Pick<Projection, 'filter' | 'incarnation' | 'pending' | 'checkpoint' | 'base' | 'build' | 'skipped'>)
    | ({ readonly action: 'assign' } & Pick<Projection, 'instance' | 'leaseMs' | 'owner' | 'host'>)
    | ({
        readonly action: 'commit';
        readonly expected: string;
        /** The expected checkpoint, if it is a shared one. `expected` then refers to `recorded`. */
        readonly shared?: string;
        /** Set if the change only updates `recorded`. Only releases up to 0.7.0 write such changes. */
        readonly isRepeat?: true;
      } & Pick<Projection, 'checkpoint' | 'missed'>)
    | { readonly action: 'delete' }
    /** Records the owner of a lease that has none, without starting a new epoch. */
    | { readonly action: 'claim'; readonly owner: string }
    /** Sets status fields without starting a new epoch. */
    | ({ readonly action: 'note' } & Pick<Projection, 'idle' | 'failure'>)
    /** Changes which events the instances handle. It starts a new epoch, so that the instances notice the change. */
    | ({ readonly action: 'select' } & Pick<
        Projection,
        'filter' | 'limitedTo' | 'skipped' | 'idle' | 'missed' | 'growth'
      >)
  );

/** A `commit` within an `events` record. It changes nothing but the checkpoint. */
export interface SharedCheckpoint extends Pick<Projection, 'name' | 'epoch' | 'checkpoint'> {
  readonly expected: string;
}

const ACTIONS: readonly ProjectionChange['action'][] = [
  'begin',
  'assign',
  'commit',
  'delete',
  'claim',
  'note',
  'select',
];

export function checkpointCounter(checkpoint: string): number {
  return checkpoint === '' ? 0 : parseEventId(checkpoint, 'checkpoint').counter;
}

/** Whether the read model is about to be cleared, and may then start at the first retained event. */
export function acceptsGap({ pending, build }: Projection): boolean {
  return (pending === 'create' || pending === 'rebuild') && build?.isComplete !== true;
}

/**
 * Returns the lowest counter after which the projection can resume without missing an event that retention has removed.
 */
export function resumableCounter({ idle }: Projection, firstCounter: number): number {
  const lastRemoved = firstCounter - 1;
  return idle !== undefined && idle.through >= lastRemoved ? Math.min(idle.after, lastRemoved) : lastRemoved;
}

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
  if (change.coverage !== undefined && change.coverage.revision !== (found?.coverage?.revision ?? 0) + 1)
    return projections;
  const next = withCoverage(found, changed(found, change, index), change);
  if (next === undefined) return projections.filter((each) => each !== found);
  if (found !== undefined) return projections.map((each) => (each === found ? next : each));
  if (projections.length >= LIMITS.projections) return projections;
  return [...projections, next].sort((left, right) => (left.name.toLowerCase() < right.name.toLowerCase() ? -1 : 1));
}

function withCoverage(
  found: Projection | undefined,
  next: Projection | undefined,
  change: ProjectionChange,
): Projection | undefined {
  const { coverage, known = found?.known } = change;
  if (next === undefined || next === found) return next;
  const defined = known === undefined || known === next.known ? next : { ...next, known };
  if (coverage === undefined) return defined;
  const { missed: _, ...rest } = defined;
  return { ...('missed' in change ? defined : rest), coverage };
}

function changed(found: Projection | undefined, change: ProjectionChange, index: LogIndex): Projection | undefined {
  if (found === undefined) return change.action === 'begin' ? begun(found, change, index) : undefined;
  switch (change.action) {
    case 'begin':
      return begun(found, change, index);
    case 'assign': {
      const { owner: _, host: __, ...free } = found;
      const { instance, leaseMs, owner, host } = change;
      return { ...free, epoch: index, instance, leaseMs, ...(owner && { owner }), ...(host && { host }) };
    }
    case 'claim':
      return found.instance !== '' ? { owner: change.owner, ...found } : found;
    case 'commit':
      return afterCommit(found, change);
    case 'note': {
      const { idle, failure } = change;
      return { ...found, ...(idle && { idle }), ...(failure && { failure }) };
    }
    case 'select': {
      const { limitedTo: _, skipped: __, idle: ___, failure, ...kept } = found;
      const { filter, limitedTo, skipped, idle, missed, growth } = change;
      const optional = { ...(limitedTo && { limitedTo }), ...(skipped && { skipped }), ...(idle && { idle }) };
      const isFailing = failure !== undefined && skipped?.includes(failure.eventId) !== true;
      const gaps = { ...(missed && { missed }), ...(growth && { growth }) };
      return { ...kept, filter, epoch: index, ...optional, ...gaps, ...(isFailing && { failure }) };
    }
    case 'delete':
      return undefined;
  }
}

function afterCommit(found: Projection, change: ProjectionChange & { readonly action: 'commit' }): Projection {
  const { expected, shared, checkpoint } = change;
  const { recorded = found.checkpoint } = found;
  if (recorded !== expected && shared === undefined) return found;
  // The checkpoint is only behind a shared one if a salvage has dropped that.
  const isCurrent = shared === undefined ? found.checkpoint === expected : found.checkpoint <= shared;
  let next = found;
  if (change.isRepeat !== true && isCurrent) next = committed(found, change);
  else if (change.isRepeat === true && found.checkpoint < checkpoint) next = { ...found, checkpoint };
  return withRecorded(next, recorded === expected ? checkpoint : recorded);
}

export function withRecorded(projection: Projection, recorded: string): Projection {
  const stored = recorded === projection.checkpoint ? undefined : recorded;
  if (stored === projection.recorded) return projection;
  const { recorded: _, ...rest } = projection;
  return stored === undefined ? rest : { recorded, ...rest };
}

function begun(
  found: Projection | undefined,
  change: ProjectionChange & { readonly action: 'begin' },
  index: LogIndex,
): Projection {
  const { filter, incarnation, pending, checkpoint, limitedTo, base, build, skipped, grows = found?.grows } = change;
  // The instance keeps its lease, so that its running batch cannot overlap with a rebuild by another instance.
  const { name = change.name, instance = '', leaseMs = 0, owner, host } = found ?? {};
  const lease = { epoch: index, instance, leaseMs, ...(owner && { owner }) };
  // Store `created` only under cluster version 5, in which every such change has `build` or `base`.
  const created = found === undefined && (build ?? base) !== undefined ? index : found?.created;
  const optional = Object.entries({ limitedTo, created, base, build, skipped, host, grows });
  const given = Object.fromEntries(optional.filter(([, value]) => value !== undefined));
  return { name, filter, incarnation, generation: index, pending, checkpoint, ...lease, ...given };
}

function committed(found: Projection, { checkpoint, missed }: Pick<Projection, 'checkpoint' | 'missed'>): Projection {
  const { failure, growth: _, ...rest } = found;
  const isFailing = failure !== undefined && checkpoint < failure.through;
  // The first commit marks where reading began. Record the earlier events as not needed, so that a read model that is
  // emptied later may start from there again.
  const isLateStart = found.build !== undefined && acceptsGap(found) && checkpoint !== '';
  const gap = isLateStart && { idle: { after: 0, through: checkpointCounter(checkpoint) } };
  return { ...rest, pending: '', checkpoint, ...gap, ...(missed && { missed }), ...(isFailing && { failure }) };
}
