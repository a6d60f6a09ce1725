import { type ActorId, FlotillaError, type GroupId } from '../base/index.ts';
import type { ReplicaQuarantine } from '../raft-group/index.ts';
import type { StreamGroup } from '../stream/index.ts';
import { ReconcilingLoop, type ReconcilingLoopOptions, type StepOutcome } from './reconciling-loop.ts';

export interface RejoinReconcilerOptions extends ReconcilingLoopOptions {
  readonly quarantine: ReplicaQuarantine | undefined;
  readonly replicaOf: (group: GroupId) => Pick<StreamGroup, 'self' | 'members'> | undefined;
  readonly peers: () => readonly ActorId[];
  readonly onFatal: (error: unknown) => void;
}

/** Announces the replacements for this node's quarantined replicas, and ends each quarantine once its replica votes. */
export class RejoinReconciler extends ReconcilingLoop {
  private readonly options: RejoinReconcilerOptions;

  constructor(options: RejoinReconcilerOptions) {
    super(options);
    this.options = options;
  }

  protected override async step(): Promise<StepOutcome> {
    const { quarantine, replicaOf, peers, logger, onFatal } = this.options;
    if (quarantine === undefined || quarantine.notes.size === 0) return 'nothing';
    for (const [group, { path }] of [...quarantine.notes]) {
      const replica = replicaOf(group);
      if (replica === undefined || replica.members.isStopped) continue;
      const { members, self } = replica;
      if (members.isAdmitted && members.committed.voters.includes(self)) {
        logger.info({ group, path }, 'a quarantined replica was replaced, and its replacement now votes');
        await quarantine.release(group).catch((error: unknown) => {
          if (!(error instanceof FlotillaError)) onFatal(error);
        });
      } else if (!members.isParticipating) for (const peer of peers()) members.ids.announce(peer);
    }
    return 'later';
  }
}
