import { setTimeout as sleep } from 'node:timers/promises';
import { type Finding, ignoreFailure, shellCommand } from '../../base/index.js';
import { pauseOf } from '../../state-machines/stream/index.js';
import type { Stream } from '../../stream/index.js';
import type { ClusterMember } from '../cluster-member.js';
import { DirectoryOrigin, signsOfCopy } from '../directory-origin.js';
import type { NodeParts } from '../node-parts.js';

type Parts = Pick<NodeParts, 'config' | 'directory'>;

/** These limit the wait for a stream that has no leader. */
const CATCH_UP_ATTEMPTS = 20;
const CATCH_UP_PAUSE_MS = 250;

export async function checkCopiedWebhooks(parts: Parts, { replication }: ClusterMember): Promise<Finding[]> {
  const { config, directory } = parts;
  if (!config.webhooks || ![...replication.streams.all].some(callsWebhooks)) return [];
  // If the operator has confirmed a move, a later copy must be noticed too.
  await new DirectoryOrigin(directory).claim();
  const signs = await signsOfCopy(directory, replication.cluster.backups.url);
  if (signs.length === 0) return [];
  const evidence =
    `${directory.path} was copied from another directory, and sends its events to the original's webhook receivers. ` +
    'If it is a copy for staging, restart it with --no-webhooks. ' +
    `If it replaces the original or has separate receivers, delete ${signs.join(' and ')}`;
  const command = `rm ${signs.map((path) => shellCommand`${path}`).join(' ')}`;
  return [{ check: 'webhook', severity: 'warning', evidence, command }];
}

/** A copy that has inherited no webhooks becomes an original, because those that it creates are its own. */
export async function checkCopyAtStart(
  parts: Parts,
  member: ClusterMember,
  isServing: () => boolean,
): Promise<Finding[]> {
  const { config, directory } = parts;
  const { cluster, streams } = member.replication;
  if (!config.webhooks || (await signsOfCopy(directory, cluster.backups.url)).length === 0) return [];
  const areFree = await Promise.all([...streams.all].map((stream) => hasNoWebhooks(stream, isServing)));
  if (!isServing()) return [];
  if (areFree.includes(false)) return await checkCopiedWebhooks(parts, member);
  const origin = new DirectoryOrigin(directory);
  await directory.disk.remove(origin.path);
  await origin.claim();
  return [];
}

/** Waits until the replica has applied its log. Returns false if it cannot tell. */
async function hasNoWebhooks(stream: Stream, isServing: () => boolean): Promise<boolean> {
  for (let attempt = 0; attempt < CATCH_UP_ATTEMPTS && isServing(); attempt++) {
    const isCurrent = await stream.group.confirmReadIndex().then(() => true, ignoreFailure);
    if (isCurrent) return stream.state.groups.webhooks().length === 0;
    await sleep(CATCH_UP_PAUSE_MS, undefined, { ref: false });
  }
  return false;
}

function callsWebhooks({ state, group }: Stream): boolean {
  return state.groups.webhooks().some(({ webhook }) => pauseOf(webhook, group.incarnation) === '');
}
