import type { GroupId } from '../../base/index.ts';
import { groupsPathOf } from '../../storage/directory/index.ts';
import { moveToQuarantine, readJournal } from '../../storage/log/index.ts';
import { groupNamed, withStoppedGroup } from '../inspect/dump.ts';
import { type StoppedNodeAddress, withLockedNode } from '../locked-node.ts';
import { unchangedError, withLockedMember } from './rebuild/plan.ts';

export interface ResyncOptions extends StoppedNodeAddress {
  /** The name of the stream, or its Raft group. */
  readonly stream: string | GroupId;
}

/**
 * Quarantines a stopped node's replica of a stream, so that its next start fetches the stream from the leader. Returns
 * the directory that keeps the files. Rejects with INVALID_ARGUMENT if the other replicas are not a majority.
 *
 * @example
 * await resyncReplica({ dataDir: './data', actor: 2, stream: 'orders' });
 */
export async function resyncReplica({ stream, ...node }: ResyncOptions): Promise<string> {
  const group = await withLockedNode(node, async (held) => {
    const found = typeof stream === 'number' ? stream : await groupNamed(stream, held);
    const { memberships } = await withStoppedGroup(found, held, async ({ recovered }) => recovered);
    const voters = memberships.at(-1)?.membership.voters ?? [];
    if (2 * voters.filter((actor) => actor !== held.actor).length > voters.length) return found;
    throw unchangedError('the stream has no majority without this replica: add replicas, or restore a backup');
  });
  return await withLockedMember(node, async ({ path, disk, identity }) => {
    const groupsPath = groupsPathOf(path);
    const journaled = (await readJournal(disk, groupsPath, identity)).get(group) ?? [];
    const replica = { group, journaled, reason: 'an operator ran "flotilla resync"', atMs: Date.now() };
    return (await moveToQuarantine(disk, groupsPath, replica)).path;
  });
}
