import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError } from '../base/index.ts';
import type { Cluster } from '../cluster/index.ts';
import { NodeKey } from '../codecs/index.ts';
import { MigratedKeys } from '../peer/index.ts';
import type { Logger, RecoveredGroup } from '../raft-group/index.ts';
import { UNPINNED } from '../state-machines/cluster/index.ts';
import { LEGACY_RULES_END } from '../state-machines/stream/index.ts';
import type { NodeDirectory } from '../storage/index.ts';
import type { StreamGroup } from '../stream/index.ts';
import { bootstrapCheckpoint } from './bootstrap-checkpoint.ts';
import { legacyMembersOf } from './legacy-members.ts';

const RETRY_MS = 50;

export interface ClusterBootstrapOptions {
  readonly directory: NodeDirectory;
  readonly clusterId: string;
  /** Instances that the default stream's log records as removed. */
  readonly removed: readonly string[];
  /** This node's replica of group 0. If it replaces a lost replica, it gets its state from the leader instead. */
  readonly recovered: Pick<RecoveredGroup, 'replica'>;
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
}

/**
 * The part of the migration from 0.1.0a that needs a majority: creating the cluster state in group 0.
 *
 * That release kept the members in the log of the default stream, and those logs may differ from node to node. So the
 * stream first elects a leader as usual. Once that leader has committed an entry, the last legacy configuration is
 * final, and each member derives the same checkpoint from it. Absent members get it later as an ordinary snapshot.
 */
export class ClusterBootstrap {
  readonly keys: MigratedKeys;
  /** Members that were removed before the migration. Group 0 has no record of them. */
  readonly former: readonly string[];
  /** The payload of the no-op that this node appends at the start of its term in the default stream. */
  readonly noOpPayload: Uint8Array | undefined;
  private readonly options: ClusterBootstrapOptions;
  private isStopped = false;

  constructor(options: ClusterBootstrapOptions) {
    const { directory, removed, onFatal } = options;
    const { migration, instance, secret } = directory.identity;
    const isMigrated = migration !== undefined;
    this.options = options;
    this.former = isMigrated ? removed : [];
    this.noOpPayload = isMigrated ? LEGACY_RULES_END : undefined;
    this.keys = new MigratedKeys({
      pins: directory.known.cluster?.migratedKeys ?? {},
      local: {
        ...Object.fromEntries(this.former.map((each) => [each, UNPINNED])),
        ...(isMigrated && { [instance]: NodeKey.fromSecret(secret).instance }),
      },
      self: isMigrated && options.recovered.replica === undefined ? instance : undefined,
      onChange: (pins) => void directory.known.pin(pins).catch(onFatal),
    });
  }

  /** Does nothing unless this node was migrated and group 0 is still empty. */
  start(cluster: Cluster, stream: StreamGroup): void {
    if (this.keys.isBootstrapping && cluster.state.clusterId === '')
      this.seed(cluster, stream).catch(this.options.onFatal);
  }

  stop(): void {
    this.isStopped = true;
  }

  private async seed(cluster: Cluster, stream: StreamGroup): Promise<void> {
    const { clusterId, logger } = this.options;
    logger.info({}, 'migration: waiting for a majority of the members to start with this version');
    while (!(await isConfirmed(stream))) {
      if (this.isStopped) return;
      await sleep(RETRY_MS, undefined, { ref: false });
    }
    const legacy = stream.members.history.findLast((membership) => legacyMembersOf(membership).length > 0);
    // A snapshot may have replaced all legacy configurations. The leader of group 0 then sends its own snapshot.
    if (legacy !== undefined) cluster.group.seed(bootstrapCheckpoint(clusterId, legacy, stream.incarnation));
    logger.info({}, 'migration: a majority has confirmed the membership');
  }
}

/** Whether this node has applied an entry from the current leader's term, and therefore all legacy records. */
async function isConfirmed(stream: StreamGroup): Promise<boolean> {
  try {
    await stream.confirmReadIndex();
    return true;
  } catch (error) {
    if (error instanceof FlotillaError) return false;
    throw error;
  }
}
