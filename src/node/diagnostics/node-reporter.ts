import { withTimeout } from '../../async/index.ts';
import {
  type BudgetName,
  type BudgetUse,
  type Finding,
  ignoreFailure,
  LIMITS,
  shellCommand,
} from '../../base/index.ts';
import { SUPPORTED_VERSIONS } from '../../codecs/index.ts';
import { BASELINE } from '../../operations/index.ts';
import type { BackupAgent, NodeReport } from '../../service/index.ts';
import { describeLost, type Stream } from '../../stream/index.ts';
import type { ClusterMember } from '../cluster-member.ts';
import { indexBuilds } from '../index-builds.ts';
import type { NodeParts } from '../node-parts.ts';
import { VERSION } from '../version.ts';
import { checkBackup } from './backup-checks.ts';
import { checkConsumers } from './consumer-checks.ts';
import { checkLookups } from './lookup-checks.ts';
import { checkPeers } from './peer-checks.ts';
import { checkProjections } from './projection-checks.ts';
import { checkCertificate, checkDescriptors, checkSpace, checkSync, hangingDisk } from './resource-checks.ts';
import { checkRestore, checkRestoredWebhooks } from './restore-checks.ts';

/** How long the other checks may continue after the disk has failed its test. */
const GRACE_MS = 500;

type ReportedParts = Pick<
  NodeParts,
  'config' | 'channel' | 'directory' | 'diskMonitor' | 'space' | 'security' | 'versions'
>;

export interface ReportedNode {
  /** Undefined until the node has joined its cluster. */
  readonly member: () => ClusterMember | undefined;
  readonly backup: () => BackupAgent | undefined;
  readonly copyFindings: () => readonly Finding[];
  readonly reasonsNotReady: () => readonly string[];
  readonly budgets: () => Readonly<Record<BudgetName, BudgetUse>>;
}

/** Runs the health checks that need only this node, and collects the data for cluster-wide checks. */
export class NodeReporter {
  private readonly parts: ReportedParts;
  private readonly node: ReportedNode;

  constructor(parts: ReportedParts, node: ReportedNode) {
    this.parts = parts;
    this.node = node;
  }

  async report(stalledAfterMs: number): Promise<NodeReport> {
    const { config, directory, versions = SUPPORTED_VERSIONS } = this.parts;
    const member = this.node.member();
    const [ofNode, ofStreams] = await this.check(member, stalledAfterMs);
    const groups = member?.replication.groups;
    return {
      actorId: config.actor,
      clusterId: directory.identity.clusterId ?? '',
      version: VERSION,
      highestVersion: versions.highest,
      linkedActorIds: [...(member?.links.states() ?? [])].flatMap(([actor, state]) => (state === 'open' ? actor : [])),
      clocks: [...(groups?.clocks.skewsMs() ?? [])].map(([actorId, ms]) => ({ actorId, skewMs: Math.round(ms) })),
      replicas: [...(groups?.all ?? [])]
        .filter(({ members, isWithdrawn }) => members.isAdmitted && !isWithdrawn)
        .map(({ id, term, leader = 0, membership }) => ({
          group: id,
          term,
          leaderActorId: leader,
          voters: [...membership.voters],
        })),
      findings: [...ofNode.map((finding) => ({ ...finding, node: config.actor })), ...ofStreams],
    };
  }

  /** Most checks can wait for the disk, so a disk that fails its test is reported without waiting for them. */
  private async check(member: ClusterMember | undefined, stalledAfterMs: number): Promise<[Finding[], Finding[]]> {
    const { config, directory, diskMonitor } = this.parts;
    if (diskMonitor.problem !== undefined) return [[hangingDisk(diskMonitor.problem)], []];
    const others = Promise.all([this.checkNode(member), checkStreams(member, stalledAfterMs, config.webhooks)]);
    others.catch(ignoreFailure);
    const ofDisk = directory.disk.isOfHost === true ? await checkSync(diskMonitor, directory.path) : [];
    const hasFailed = ofDisk.some(({ severity }) => severity === 'failure');
    const [ofNode, ofStreams] = (await (hasFailed ? withTimeout(GRACE_MS, others) : others)) ?? [[], []];
    return [[...ofDisk, ...ofNode], ofStreams];
  }

  private async checkNode(member: ClusterMember | undefined): Promise<Finding[]> {
    const { directory, space, security } = this.parts;
    // Skip the database and append budgets, because they can be exhausted in normal operation.
    const { databases: _databases, append_bytes: _appends, ...connections } = this.node.budgets();
    const backup = member && this.node.backup();
    // These can wait for a disk or the network, and the report has a deadline.
    const slow = await Promise.all([
      directory.disk.isOfHost === true ? checkSpace(space, directory.path) : [],
      ...(member ? [checkRestore(directory, member), checkPeers(this.parts, member)] : []),
      member && backup ? checkBackup(backup, member, this.parts.config.backup) : [],
    ]);
    return [
      ...(member === undefined ? [notJoined(this.node.reasonsNotReady())] : checkMember(member, directory.path)),
      ...(member === undefined ? [] : checkIndexes(member)),
      ...slow.flat(),
      ...this.node.copyFindings(),
      ...checkDescriptors(connections),
      ...checkLookups(),
      ...checkCertificate(security?.certificates.expiresMs),
    ];
  }
}

function notJoined(reasons: readonly string[]): Finding {
  const evidence = `it has not joined its cluster: ${reasons.join('; ')}`;
  return { check: 'node', severity: 'failure', evidence, command: 'flotilla cluster form --help' };
}

function* checkMember(member: ClusterMember, path: string): Generator<Finding> {
  for (const evidence of member.ignoredPeers)
    yield { check: 'node', severity: 'warning', evidence, command: 'flotilla cluster status' };
  for (const { stream, report } of member.diverged)
    yield {
      check: 'divergence',
      severity: 'failure',
      ...(stream !== undefined && { stream }),
      evidence: report,
      command: shellCommand`cp -a ${path} ${`${path}.diverged`}`,
    };
  for (const replica of member.quarantined.all)
    yield {
      check: 'quarantine',
      severity: replica.state === 'waiting' ? 'failure' : 'warning',
      ...(replica.stream !== '' && { stream: replica.stream }),
      evidence: member.quarantined.warningOf(replica),
      command: 'flotilla cluster status',
    };
  for (const evidence of member.quarantineMonitor?.warnings ?? [])
    yield { check: 'quarantine', severity: 'warning', evidence, command: shellCommand`du -sh ${path}/damaged-*` };
}

function* checkIndexes({ replication }: ClusterMember): Generator<Finding> {
  for (const { stream, isServed, report } of indexBuilds(replication))
    yield {
      check: 'index',
      severity: isServed ? 'warning' : 'failure',
      stream,
      evidence: report,
      command: 'flotilla doctor',
    };
}

async function checkStreams(
  member: ClusterMember | undefined,
  stalledAfterMs: number,
  sendsWebhooks: boolean,
): Promise<Finding[]> {
  if (member === undefined) return [];
  const { cluster, streams } = member.replication;
  // Before the baseline version, streams do no work and refuse the commands that a finding suggests.
  if (!cluster.has(BASELINE)) return [];
  const checks = cluster.state.streams.flatMap(({ name, group }) => {
    const stream = streams.get(group);
    if (stream?.group.role !== 'leader') return [];
    return [
      checkConsumers(name, stream, stalledAfterMs, sendsWebhooks),
      checkProjections(name, stream, stalledAfterMs),
      sendsWebhooks ? checkRestoredWebhooks(name, stream) : [],
    ];
  });
  const purges = cluster.state.streams.flatMap(({ name, group }) =>
    [checkPurge, checkBlanks].flatMap((check) => check(name, streams.get(group))),
  );
  return [...(await Promise.all(checks)).flat(), ...purges];
}

function checkBlanks(name: string, stream: Stream | undefined): Finding[] {
  const lost = stream?.purge.progress.lost ?? [];
  if (stream === undefined || lost.length === 0) return [];
  const node = stream.group.self;
  const evidence = `${describeLost(lost)}; if another replica is intact, stop this node and replace its replica`;
  const command = shellCommand`flotilla resync -d DIR -A ${String(node)} --stream ${name}`;
  return [{ check: 'purge', severity: 'failure', node, stream: name, evidence, command }];
}

function checkPurge(name: string, stream: Stream | undefined): Finding[] {
  if (stream === undefined) return [];
  const { pendingMs, problem } = stream.purge.progress;
  const isOverdue = pendingMs > LIMITS.purgeOverdueMs;
  if (!isOverdue && problem === '') return [];
  const seconds = Math.round(pendingMs / 1000);
  const evidence = `erased events have waited ${seconds} s for their purge${problem && `: ${problem}`}`;
  const command = shellCommand`flotilla erasures list --stream ${name}`;
  return [
    {
      check: 'purge',
      severity: isOverdue ? 'failure' : 'warning',
      node: stream.group.self,
      stream: name,
      evidence,
      command,
    },
  ];
}
