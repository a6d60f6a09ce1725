/** Result fields of release 0.1.0a, which had one stream and kept the cluster's state in its log. */
import { type Member, present } from '../../base/index.js';
import { DEFAULT_STREAM } from '../../event/index.js';
import type { ClusterState } from '../../machine/cluster/index.js';
import type { Membership } from '../../wire/index.js';
import type { BackupSummary } from '../backup/backup.js';

/** Describes the restored stream `default`. */
export interface DeprecatedRestoredFields {
  /** @deprecated Use `streams[].backup`. */
  readonly backup: BackupSummary;
  /** @deprecated Use `streams[].incarnation`. */
  readonly incarnation: string;
  /** @deprecated Use `streams[].firstCounter`. */
  readonly firstCounter: number;
  /** @deprecated Use `streams[].lastCounter`. */
  readonly lastCounter: number;
}

export function deprecatedRestoredFields(
  streams: readonly (DeprecatedRestoredFields & { readonly stream: string })[],
): DeprecatedRestoredFields {
  const restored = streams.find(({ stream }) => stream === DEFAULT_STREAM);
  const { backup, incarnation, firstCounter, lastCounter } = present(restored, 'the default stream is missing');
  return { backup, incarnation, firstCounter, lastCounter };
}

/** A Raft group's membership, with the addresses and the active version that the cluster has recorded. */
export interface InspectedMembership extends Membership {
  /** An unknown address is empty. */
  readonly members: readonly Member[];
  readonly activeVersion?: number;
}

export function withClusterFields(membership: Membership, cluster: ClusterState | undefined): InspectedMembership {
  const members = membership.members.map((entry) => ({
    address: cluster?.members.find(({ actor }) => actor === entry.actor)?.address ?? '',
    ...entry,
  }));
  return { ...(cluster && { activeVersion: cluster.activeVersion }), ...membership, members };
}
