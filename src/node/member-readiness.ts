import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError, LIMITS } from '../base/index.ts';
import type { ClusterMember } from './cluster-member.ts';

const POLL_MS = 10;
const POLL_MS_MAX = 250;

/** A normal part of every start, unlike the other reasons why a member is not ready. */
export const CATCHING_UP = 'catching up with the cluster metadata';

/** Decides whether a member can serve requests, including those that need the cluster's catalogue or a leader. */
export class MemberReadiness {
  private readonly member: ClusterMember;
  /** Whether the node has caught up with the committed cluster metadata since it started. */
  private hasCaughtUp = false;

  constructor(member: ClusterMember) {
    this.member = member;
  }

  /** Empty if the member is ready. */
  get reasons(): string[] {
    const { blockers } = this;
    const diverged = this.member.diverged.slice(0, LIMITS.streamsInWarning).map(({ report }) => report);
    if (diverged.length > 0) return [...diverged, ...blockers];
    return blockers.length > 0 || this.hasCaughtUp ? blockers : [CATCHING_UP];
  }

  /** Resolves when the member is first ready, or `isServing` returns false. */
  async reached(isServing: () => boolean): Promise<void> {
    for (let polls = 0; isServing(); polls++) {
      if (this.blockers.length === 0) await this.catchUp();
      if (!isServing() || this.reasons.length === 0) return;
      await sleep(Math.min(1 + polls, POLL_MS + polls / 10, POLL_MS_MAX), undefined, { ref: false });
    }
  }

  private async catchUp(): Promise<void> {
    try {
      await this.member.replication.cluster.group.confirmReadIndex();
      this.hasCaughtUp = true;
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
    }
  }

  private get blockers(): string[] {
    const leaderless = this.member.reasonsLeaderless();
    if (leaderless.length > 0) return leaderless;
    const { stream, links, replication, readinessGroup, quarantined } = this.member;
    const { cluster } = replication;
    if (cluster.group.leader === undefined) return ['no leader is known for the cluster metadata'];
    for (const { leader, self } of [cluster.group, readinessGroup]) {
      if (leader !== undefined && leader !== self && !links.canForwardTo(leader))
        return [`the link to the leader, actor ${leader}, is down`];
    }
    if (cluster.state.clusterId === '') return ['the cluster is creating its catalogue'];
    if (cluster.baselineProblem !== undefined) return [cluster.baselineProblem];
    if (quarantined.has(stream.group.id)) return [];
    return stream.state.settings === undefined ? ['the settings of the default stream are not in effect yet'] : [];
  }
}
