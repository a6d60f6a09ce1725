/** The conditions that an operator waits for. */
import { readdir } from 'node:fs/promises';
import { ACTORS, type Deployment } from './deployment.ts';

/** A node indexes its latest events only when a query needs them. */
const SMALL_LAG_EVENTS = 5000;

export async function leaderOf(deployment: Deployment): Promise<number> {
  let leader = 0;
  await deployment.until('the stream has a leader', async () => {
    for (const actor of deployment.running)
      if ((await deployment.metric(actor, 'raft_is_leader')) === 1) leader = actor;
    return leader !== 0;
  });
  return leader;
}

export async function untilSafeToStop(deployment: Deployment, actor: number): Promise<void> {
  await deployment.cli(
    'cluster',
    'safe-to-stop',
    String(actor),
    '--strict',
    '--wait',
    '1d',
    '-H',
    deployment.hosts.join(),
  );
}

export async function untilVoting(deployment: Deployment): Promise<void> {
  await using client = await deployment.connect();
  await deployment.until('all nodes vote', async () => {
    const { replicas } = await client.stream();
    return replicas.filter(({ voter }) => voter).length === ACTORS.length;
  });
}

export async function untilIndexed(deployment: Deployment): Promise<void> {
  for (const actor of deployment.running)
    await deployment.until(
      `node ${actor} has its index`,
      async () => (await deployment.metric(actor, 'index_lag_events')) <= SMALL_LAG_EVENTS,
    );
}

/** Merges continue after a task, and must not count toward the next one. */
export async function untilMerged(deployment: Deployment): Promise<void> {
  let quiet = 0;
  await deployment.until('no node merges index files', async () => {
    quiet = (await isWritingRun(deployment)) ? 0 : quiet + 1;
    return quiet === 3;
  });
}

/** A new replica checks its files for the events of all past erasures. */
export async function untilPurged(deployment: Deployment): Promise<void> {
  for (const actor of deployment.running)
    await deployment.until(
      `node ${actor} has no purge pending`,
      async () => (await deployment.metric(actor, 'purge_pending_seconds')) === 0,
    );
}

/** Waits until the bucket has the events that exist now. */
export async function untilBackedUp(deployment: Deployment): Promise<void> {
  await using client = await deployment.connect();
  const [last] = await Array.fromAsync(client.read({ backwards: true, limit: 1, consistency: 'confirmed' }));
  await deployment.until('the events are backed up', async () => {
    const { streams, problems } = await client.backupStatus();
    if (problems.length > 0) throw new Error(`the backup is failing: ${problems.join('; ')}`);
    return Number(streams[0]?.lastCounter) >= Number(last?.counter);
  });
}

async function isWritingRun(deployment: Deployment): Promise<boolean> {
  const lists = deployment.running.map((actor) => readdir(deployment.replicaPath(actor, 'index')).catch(() => []));
  return (await Promise.all(lists)).flat().some((name) => name.endsWith('.tmp'));
}
