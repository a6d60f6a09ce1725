/** Lists what remains to be done after a restore, in the order and the words of docs/operations/restore.md. */
import { LIMITS, shellCommand } from '../../base/index.ts';
import { type RestoreNotes, restoreNotePath } from '../../storage/directory/index.ts';
import type { RestorePlan } from './restore-plan.ts';
import type { RestoredContents } from './restore-stream.ts';

export function notesOf({ cluster }: RestorePlan): RestoreNotes {
  const { users = 0, apiKeys = 0, takenAt = '' } = cluster?.summary.accounts ?? {};
  // Advise only as many nodes as the cluster needs to survive a failure again. Further nodes add capacity.
  const nodes = Math.min(cluster?.nodes ?? 1, LIMITS.streamReplicasDefault);
  return {
    ...(nodes > 1 && { nodes: String(nodes) }),
    ...(users + apiKeys > 0 && { accounts: takenAt }),
    backup: '',
    projections: '',
  };
}

/** Only a secured cluster has accounts. Revoking or losing them must not expose its events. */
export function wasSecured(plan: RestorePlan): boolean {
  return plan.cluster?.mayHaveHadAccounts === true || notesOf(plan).accounts !== undefined;
}

type RestoredStreams = readonly (RestoredContents & { readonly stream: string })[];

interface NewCluster {
  readonly dataDir: string;
  readonly actor: number;
  readonly directory: string;
  readonly isSuccessor: boolean;
  readonly streams: RestoredStreams;
}

export function* clusterSteps(plan: RestorePlan, node: NewCluster): Generator<string> {
  const { nodes, accounts } = notesOf(plan);
  const url = plan.selection.backupDirectory;
  const key = plan.selection.backupKey === undefined ? '' : ' --backup-key FILE';
  const uploads = node.isSuccessor ? shellCommand` --backup-url ${url}` + key : '';
  const security = wasSecured(plan)
    ? `The backup ${plan.cluster?.summary.accounts === null ? 'may have had' : 'has'} accounts, so pass a ` +
      '--cluster-key, or --insecure to give anyone full access.'
    : 'If the cluster was secured, pass its --cluster-key. Without it, anyone has full access.';
  yield `Start the node: ${shellCommand`flotilla -d ${node.dataDir} -A ${node.actor}`}${uploads} …\n${security}`;
  if (nodes !== undefined || plan.cluster === undefined)
    yield 'Start the other nodes on empty directories, with this one as --peer-addr. Do not restore on them.';
  if (accounts !== undefined)
    yield `Repeat the revocations and password changes made since ${accounts}: revoked keys work again.\n` +
      shellCommand`Then confirm it: rm ${restoreNotePath(node.directory, 'accounts')}`;
  // An erasure may select by added tags, and a read model must not be rebuilt from erased events.
  yield 'Run migrate() if you use typed events, in case the restore left out tags that it had added.';
  yield* erasureSteps(plan, 'NAME');
  yield* streamSteps(node.streams, node.isSuccessor);
  if (plan.history === undefined)
    yield 'Point scheduled backups at a new, empty directory, or start the nodes with --backup-url.';
  else if (!node.isSuccessor)
    yield 'If this fork needs backups, start the nodes with another --backup-url.\n' +
      'If it takes the place of the original, restore with --replace instead.';
  yield 'Restart the applications. Consumer groups and projections continue from their restored positions.';
}

/** A backup lacks the erasures since its last run or upload. */
export function* erasureSteps({ history, selection }: RestorePlan, stream: string): Generator<string> {
  if (selection.erasures !== undefined) return;
  if (history !== undefined)
    yield `Repeat the erasures made since ${new Date(history.coveredMs).toISOString()}, the time of the last upload.`;
  else
    yield 'Repeat the erasures made since the backup, or apply the exported list:\n' +
      shellCommand`flotilla erasures apply --erasures FILE --stream ${stream}`;
}

export function* streamSteps(streams: RestoredStreams, isSuccessor = false): Generator<string> {
  const unless = isSuccessor ? '' : ', unless the original is still in use';
  const steps = [
    ['projections', 'projection rebuild', 'Rebuild the read models, which may contain events that were not restored'],
    ['pausedWebhooks', 'webhook resume', `Resume the webhooks${unless}`],
    ['pausedSchedules', 'recurring resume', `Resume the recurring schedules${unless}`],
  ] as const;
  for (const [kind, command, title] of steps) {
    const lines = streams.flatMap((each) =>
      each[kind].map((name) => `\nflotilla ${command} ${shellCommand`${name} --stream ${each.stream}`}`),
    );
    if (lines.length > 0) yield `${title}:${lines.join('')}`;
  }
}
