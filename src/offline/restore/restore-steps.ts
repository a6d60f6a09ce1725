/** Lists what remains to be done after a restore. `doctor` reports the same steps until they are done. */
import { LIMITS, shellCommand } from '../../base/index.js';
import { type RestoreNotes, restoreNotePath } from '../../storage/directory/index.js';
import type { RestorePlan } from './restore-plan.js';
import type { RestoredContents } from './restore-stream.js';

export function notesOf({ cluster }: RestorePlan): RestoreNotes {
  const { users = 0, apiKeys = 0, takenAt = '' } = cluster?.summary.accounts ?? {};
  // With this many nodes, the cluster survives a failure again. More is a question of capacity.
  const nodes = Math.min(cluster?.nodes ?? 1, LIMITS.streamReplicasDefault);
  return {
    ...(nodes > 1 && { nodes: String(nodes) }),
    ...(users + apiKeys > 0 && { accounts: takenAt }),
    backup: '',
    projections: '',
  };
}

interface NewCluster {
  readonly dataDir: string;
  readonly actor: number;
  readonly directory: string;
  readonly isSuccessor: boolean;
}

export function* clusterSteps(plan: RestorePlan, node: NewCluster): Generator<string> {
  const { nodes, accounts } = notesOf(plan);
  const url = plan.selection.backupDirectory;
  const key = plan.selection.backupKey === undefined ? '' : ' --backup-key FILE';
  const uploads = node.isSuccessor ? shellCommand` --backup-url ${url}` + key : '';
  yield `Start the node: ${shellCommand`flotilla -d ${node.dataDir} -A ${node.actor}`}${uploads} …\n` +
    'If the cluster was secured, pass its --cluster-key. Without it, anyone has full access.';
  if (nodes !== undefined || plan.cluster === undefined)
    yield 'Start additional nodes on empty directories, with this one as --peer-addr.';
  if (accounts !== undefined)
    yield `Repeat the revocations and password changes made since ${accounts}: revoked keys work again.\n` +
      shellCommand`Then confirm it: rm ${restoreNotePath(node.directory, 'accounts')}`;
  yield* erasureSteps(plan, 'NAME');
  if (plan.history === undefined)
    yield 'Point scheduled backups at a new, empty directory, or start the nodes with --backup-url.';
  else if (!node.isSuccessor)
    yield 'Start the nodes with --backup-url if this copy needs backups. It gets a separate history.\n' +
      'If it takes the place of the original, restore with --replace instead.';
  yield 'Restart the applications. Consumer groups and projections continue from their restored positions.';
}

/** A directory lacks the erasures since its last run. */
export function* erasureSteps({ history, selection }: RestorePlan, stream: string): Generator<string> {
  if (history === undefined && selection.erasures === undefined)
    yield 'If you erased events after the backup, erase them again or apply the exported list:\n' +
      shellCommand`flotilla erasures apply --erasures FILE --stream ${stream}`;
}

export function streamSteps(streams: readonly (RestoredContents & { readonly stream: string })[]): string[] {
  const resumes = streams.flatMap(({ stream, pausedWebhooks }) =>
    pausedWebhooks.map((name) => shellCommand`\nflotilla webhook resume ${name} --stream ${stream}`),
  );
  const schedules = streams.flatMap(({ stream, pausedSchedules }) =>
    pausedSchedules.map((name) => shellCommand`\nflotilla recurring resume ${name} --stream ${stream}`),
  );
  const lists = streams.flatMap(({ stream, projections }) =>
    projections.length === 0 ? [] : shellCommand`\nflotilla projection list --stream ${stream}`,
  );
  return [
    ...(resumes.length === 0 ? [] : [`Resume the paused webhooks if this copy should send:${resumes.join('')}`]),
    ...(schedules.length === 0 ? [] : [`Resume the paused schedules if this copy should run:${schedules.join('')}`]),
    ...(lists.length === 0
      ? []
      : [`Rebuild the projections whose read models contain events that were not restored:${lists.join('')}`]),
  ];
}
