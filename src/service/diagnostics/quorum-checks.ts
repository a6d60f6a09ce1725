import type { Finding } from '../../base/index.ts';
import { CLUSTER_GROUP } from '../../cluster/index.ts';
import type { proto } from '../../codecs/index.ts';
import { isRunning, type NodeReport, type Survey } from './survey.ts';

interface Replica extends proto.ReplicaReport {
  readonly node: NodeReport;
}

/** Checks each Raft group's quorum from replica reports. ReadIndex would be exact, but would wake every idle stream. */
export function* checkQuorums(survey: Survey): Generator<Finding> {
  const byGroup = new Map<number, Replica[]>();
  for (const node of survey.reports)
    for (const replica of node.replicas) byGroup.getOrInsert(replica.group, []).push({ node, ...replica });
  const everyone = survey.members.map(({ actor }) => actor);
  const failure = { check: 'quorum', severity: 'failure' } as const;
  const command = 'flotilla cluster status';

  const ofCluster = problemOf(survey, byGroup.get(CLUSTER_GROUP) ?? [], everyone);
  if (ofCluster !== undefined) {
    const evidence = `the cluster metadata ${ofCluster}; streams, members and accounts cannot be changed`;
    yield { ...failure, node: survey.self.actor, evidence, command };
  }
  for (const { name, group, placement, restoredBy } of survey.streams) {
    if (restoredBy !== undefined) continue;
    const problem = problemOf(survey, byGroup.get(group) ?? [], placement?.replicas ?? everyone);
    if (problem !== undefined)
      yield { ...failure, stream: name, evidence: `it accepts no writes because it ${problem}`, command };
  }
}

function problemOf(survey: Survey, replicas: readonly Replica[], placed: readonly number[]): string | undefined {
  const newestFirst = replicas.toSorted((a, b) => b.term - a.term);
  const leader = newestFirst.find(({ leaderActorId, node }) => leaderActorId === node.actorId);
  const voters = (leader ?? newestFirst[0])?.voters ?? placed;
  const hasReported = (actor: number): boolean => survey.reports.some(({ actorId }) => actorId === actor);
  const isAvailable = (actor: number): boolean => {
    if (leader !== undefined && ![leader.leaderActorId, ...leader.node.linkedActorIds].includes(actor)) return false;
    return hasReported(actor) ? replicas.some(({ node }) => node.actorId === actor) : isRunning(survey, actor);
  };
  const missing = voters.filter((actor) => !isAvailable(actor));
  const available = voters.length - missing.length;
  const needed = Math.floor(voters.length / 2) + 1;
  if (available < needed)
    return `has ${available} of ${voters.length} voters and needs ${needed} (missing: node ${missing.join(', node ')})`;
  if (leader !== undefined || replicas.length === 0) return undefined;
  const isLedElsewhere = replicas.some(({ leaderActorId: actor }) => !hasReported(actor) && isRunning(survey, actor));
  return isLedElsewhere ? undefined : `has no leader, although ${available} of ${voters.length} voters are running`;
}
