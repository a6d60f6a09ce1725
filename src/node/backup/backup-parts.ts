import type { Caller } from '../../base/index.ts';
import type { Cluster } from '../../cluster/index.ts';
import type { Clock } from '../../raft-group/index.ts';
import type { Service } from '../../service/index.ts';
import type { ClusterMember } from '../cluster-member.ts';
import type { BackupConfig } from '../config/index.ts';
import type { NodeParts } from '../node-parts.ts';

/** What a node needs to upload. */
export interface BackupParts {
  readonly config: BackupConfig;
  readonly directory: NodeParts['directory'];
  readonly member: ClusterMember;
  readonly cluster: Cluster;
  readonly service: Pick<Service, 'backupProgress' | 'replicaLogs'>;
  /** This node, in calls to the others. */
  readonly caller: Caller;
  readonly clock: Clock;
}
