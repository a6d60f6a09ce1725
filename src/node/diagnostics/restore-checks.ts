import { type Finding, shellCommand } from '../../base/index.ts';
import { hasBackup } from '../../state-machines/cluster/index.ts';
import { type RestoreNotes, readRestoreNotes, restoreNotePath } from '../../storage/directory/index.ts';
import type { Stream } from '../../stream/index.ts';
import type { ClusterMember } from '../cluster-member.ts';
import type { NodeParts } from '../node-parts.ts';

const STEP = { check: 'restore', severity: 'warning' } as const;

/** Lists the steps that remain after this node was restored or recovered as a new cluster. */
export async function checkRestore(directory: NodeParts['directory'], member: ClusterMember): Promise<Finding[]> {
  const { nodes, accounts, backup, projections, history } = await readRestoreNotes(directory);
  const { state, backups } = member.replication.cluster;
  const pathOf = (step: keyof RestoreNotes): string => restoreNotePath(directory.path, step);
  const findings: Finding[] = [];
  const add = (evidence: string, command: string): void => void findings.push({ ...STEP, evidence, command });
  if (state.members.length < Number(nodes))
    add(
      `the restored cluster has ${state.members.length} of at least ${nodes} nodes. Start the others on empty ` +
        `directories with --peer-addr, or delete ${pathOf('nodes')} if it needs no more`,
      'flotilla cluster status',
    );
  if (accounts !== undefined && state.apiKeys.length + state.users.length > 0)
    add(
      `the users and API keys were restored as of ${accounts}, so those revoked since then work again. Repeat the ` +
        'later revocations and password changes, then confirm that with this command',
      shellCommand`rm ${pathOf('accounts')}`,
    );
  if (backup !== undefined && !hasBackup(backups))
    add(
      'the restored cluster has no backup yet. Start its nodes with --backup-url or back it up to a new directory, ' +
        `or delete ${pathOf('backup')} if it needs none`,
      'flotilla backup --help',
    );
  // A copy for staging has another backup URL or none.
  const url = backups.url.replace(/\/$/, '');
  if (url !== '' && history?.startsWith(`${url}/`) && !history.includes(state.clusterId))
    add(
      `the backup from before the recovery, ${history}, no longer expires and erasures do not reach it. Repeat them ` +
        'there with "flotilla erase --backup URL --history ID --purge-now". When you no longer need that folder, ' +
        'delete it and confirm that with this command',
      shellCommand`rm ${pathOf('history')}`,
    );
  return projections === undefined ? findings : [...findings, ...checkReadModels(member, pathOf('projections'))];
}

/** Only the operator knows whether a read model was ahead of the restored checkpoint. */
function* checkReadModels({ replication }: ClusterMember, notePath: string): Generator<Finding> {
  for (const { name: stream, group, incarnation: current } of replication.cluster.state.streams)
    for (const { name, incarnation, pending } of replication.streams.get(group)?.state.projections ?? []) {
      if (incarnation === current || pending === 'create' || pending === 'rebuild') continue;
      const evidence =
        `the read model of projection "${name}" may contain events that were not restored. Rebuild it, or delete ` +
        `${notePath} if no events were lost or the remaining projections keep their checkpoints in your database`;
      yield {
        ...STEP,
        stream,
        evidence,
        command: shellCommand`flotilla projection rebuild ${name} --stream ${stream}`,
      };
    }
}

/** Lists the webhooks that are paused only because their stream was restored or recovered. */
export function checkRestoredWebhooks(stream: string, { state, group }: Stream): Finding[] {
  return state.groups
    .webhooks()
    .filter(({ webhook }) => webhook.pausedFor === '' && webhook.incarnation !== group.incarnation)
    .map(({ name }) => ({
      ...STEP,
      stream,
      evidence: `webhook "${name}" was paused by a restore or recovery. Resume it, or pause it to keep it that way`,
      command: shellCommand`flotilla webhook resume ${name} --stream ${stream}`,
    }));
}
