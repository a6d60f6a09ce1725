import { createHash } from 'node:crypto';
import { type Caller, invalidArgument, LIMITS } from '../../base/index.js';
import type { AggregateSnapshot } from '../../machine/stream/index.js';
import type { Stream } from '../../stream/index.js';
import { isValidAccount } from '../auth/account-ref.js';
import { isCoveredBy, isPermitted, namespacesFor, type Scope, uncounted } from '../auth/authorize.js';
import { requireCluster, type VersionView } from '../cluster/members.js';

/** Identifies a snapshot in a client's request. */
export interface SnapshotName {
  readonly stream: string;
  readonly snapshotKey: string;
  readonly globs: readonly string[];
}

export interface SnapshotAccess {
  readonly key: Uint8Array;
  readonly maySave: boolean;
  /** Whether a load may start from a snapshot with this key. */
  readonly isTrusted: (snapshot: AggregateSnapshot) => boolean;
}

/**
 * The stored key of a snapshot. It includes the caller's read restriction, so a caller only gets a state that was built
 * from exactly the events that it can read. It includes the incarnation, because a recovery can lose events.
 */
export function snapshotAccess(
  stream: Stream,
  name: SnapshotName,
  caller: Caller,
  readable: Scope | undefined,
  view: VersionView,
): SnapshotAccess {
  const { snapshotKey, globs } = name;
  if (snapshotKey === '' || snapshotKey.length > LIMITS.aggregateSnapshotKeyLength)
    throw invalidArgument(`snapshot_key: must have 1 to ${LIMITS.aggregateSnapshotKeyLength} characters`);
  if (globs.length === 0) throw invalidArgument('globs: a snapshot requires at least one glob');
  const identity = JSON.stringify([stream.group.incarnation, snapshotKey, globs, readable?.globs.toSorted()]);
  return {
    key: createHash('sha256').update(identity).digest(),
    maySave: !hasWriter(stream) && mayAppendToAll(caller, name),
    isTrusted: ({ account }) =>
      !hasWriter(stream) && (account === undefined || isValidAccount(account, requireCluster(view()).state)),
  };
}

/** An exclusive writer is a producer name and not an account, so no snapshot can be attributed to it. */
function hasWriter(stream: Stream): boolean {
  return stream.state.validation?.writer !== undefined;
}

/** A snapshot determines the state that other clients load, so saving one requires permission to append its events. */
function mayAppendToAll(caller: Caller, { stream, globs }: SnapshotName): boolean {
  if (!isPermitted(caller, 'append', stream)) return false;
  const scope = namespacesFor(uncounted(caller), 'append', stream);
  if (scope === undefined) return true;
  // Every load also looks for names with a leading dot in the aggregate's subtree, which no wildcard grants.
  return globs.every((glob) => isCoveredBy(scope, glob.replace(DOTTED_DESCENDANTS, '/**')));
}

const DOTTED_DESCENDANTS = /\/\*\*\/\.\*(\/\*\*)?$/;
