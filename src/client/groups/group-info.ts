import { FlotillaError } from '../../base/index.js';
import type { proto } from '../../wire/index.js';
import { type FilterInfo, filterInfoFrom } from '../read/filter-options.js';
import { ORDERS } from './group-options.js';

/** A member of a group, as the leader of the stream has it. */
export interface GroupMember {
  /** IP:PORT that it is connected from. */
  readonly address: string;
  /** Events that it holds. */
  readonly inFlight: number;
}

/** A group as the leader of its stream has it, with its settings by the names that the options have. */
export interface GroupInfo extends FilterInfo {
  readonly name: string;
  /** Raised whenever the group is set back. */
  readonly generation: number;
  /** Events behind the group's position, whether they concern it or not, and parked ones that come again. */
  readonly lag: number;
  /** Events that members hold. */
  readonly inFlight: number;
  readonly members: readonly GroupMember[];
  readonly acknowledged: number;
  /** Attempts that have failed, behind which the event came again. */
  readonly redelivered: number;
  /** Events that are parked now. */
  readonly parked: number;
  /** Events that retention took before they were settled. */
  readonly skipped: number;
  readonly order: 'namespace' | 'all' | 'none';
  readonly ackTimeoutMs: number;
  readonly maxDeliveries: number;
  readonly backoffMs: number;
  readonly backoffMaxMs: number;
  readonly maxInFlight: number;
  readonly maxInFlightPerMember: number;
}

export function infoOf({ group }: proto.GetGroupResponse): GroupInfo {
  if (group?.settings === undefined) throw incomplete();
  const { settings, ...state } = group;
  const { filter, order, ...numbers } = settings;
  if (filter === undefined) throw incomplete();
  return { ...state, ...filterInfoFrom(filter), order: ORDERS[order - 1] ?? 'namespace', ...numbers };
}

function incomplete(): FlotillaError {
  return new FlotillaError('INTERNAL', 'the node responded without a group or its settings');
}
