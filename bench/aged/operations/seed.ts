/** Turns an aged store into a stopped cluster of three voters, without replicating its history. */
import { cpSync, existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { forgetOrigin } from '../store.ts';
import { ACTORS, Deployment, type DeploymentOptions, type DeploymentState } from './deployment.ts';

const JOINING = ACTORS.slice(1);
/** Everything in a replica except its term and vote. */
const LOG_FILES = ['segments', 'marker', 'purged', 'index'];

export function copyFiles(from: string, to: string): void {
  cpSync(from, to, { recursive: true, preserveTimestamps: true });
}

/** Returns the cluster's data directory, which is cached beside the store. Copy it before you start nodes on it. */
export async function cachedAgedCluster(
  store: string,
  options: Omit<DeploymentOptions, 'directory'>,
  state: DeploymentState,
  signal: AbortSignal,
): Promise<string> {
  // Two copies of one cluster refuse to run at the same time.
  const path = `${store}-cluster-${options.port}`;
  if (existsSync(path)) return path;
  const directory = mkdtempSync(`${path}.unfinished-`);
  const remove = (): void => rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  process.once('exit', remove);
  try {
    await using deployment = new Deployment({ ...options, directory }, state);
    deployment.signal = signal;
    copyFiles(store, deployment.path('data'));
    await seed(deployment);
    for (const actor of ACTORS) forgetOrigin(deployment.path('data'), actor);
    if (!existsSync(path)) renameSync(deployment.path('data'), path);
  } finally {
    process.off('exit', remove);
    remove();
  }
  return path;
}

/**
 * The new nodes join as usual, so they get their own identities. A learner holds a prefix of its leader's log, and
 * knows its term. Giving it the leader's files therefore has the same result as replication.
 */
async function seed(deployment: Deployment): Promise<void> {
  await deployment.start([1]);
  await using client = await deployment.connect();
  const voters = async (): Promise<number> => (await client.stream()).replicas.filter(({ voter }) => voter).length;
  await deployment.launch(JOINING);
  for (const actor of JOINING)
    await deployment.until(
      'a learner has records',
      async () => (await deployment.metric(actor, 'raft_applied_index')) > 0,
    );
  // A small store may be replicated by now.
  if ((await voters()) === 1) {
    await deployment.stop(JOINING, 'SIGTERM');
    await deployment.stop([1], 'SIGTERM');
    for (const actor of JOINING)
      for (const name of LOG_FILES) {
        rmSync(deployment.replicaPath(actor, name), { recursive: true, force: true });
        copyFiles(deployment.replicaPath(1, name), deployment.replicaPath(actor, name));
      }
  }
  await deployment.start(ACTORS);
  await deployment.until('all nodes vote', async () => (await voters()) === ACTORS.length);
  await deployment.stop(ACTORS, 'SIGTERM');
}
