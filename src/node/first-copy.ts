import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ignoreFailure, type NodeInstance, sameInstance } from '../base/index.ts';
import type { Replication } from '../cluster/index.ts';
import { isHeldBy } from '../state-machines/cluster/index.ts';
import type { StreamGroup } from '../stream/index.ts';
import type { NodeParts } from './node-parts.ts';

/** Each poll visits every stream in the catalogue. */
const POLL_MS = 500;

/**
 * Tracks whether a node that joined an existing cluster has copied its replicas. Until then, the empty file `joining`
 * exists. It lets a restarted node distinguish its first copy from a later rebalancing, during which it must keep
 * serving.
 */
export class FirstCopy {
  /** Why `/readyz?joined` fails. They name no stream, because the probe needs no credentials. */
  reasons: readonly string[] = ['the node is starting'];
  private readonly directory: NodeParts['directory'];
  private readonly path: string;

  constructor(directory: NodeParts['directory']) {
    this.directory = directory;
    this.path = join(directory.path, 'joining');
  }

  /** Call this before the node records its membership, so that a crash cannot leave a new member without the file. */
  async begin(): Promise<void> {
    const { disk, path } = this.directory;
    await disk.writeFile(this.path, new Uint8Array());
    await disk.syncDirectory(path);
  }

  /** Resolves when the copy is complete, or `isServing` returns false. The cluster metadata must be up to date. */
  async follow(replication: Replication, self: NodeInstance, isServing: () => boolean): Promise<void> {
    const { disk, path } = this.directory;
    // If the file cannot be read or removed, the replicas are checked, at worst once more than necessary.
    if ((await disk.readFile(this.path).catch(() => 'unreadable')) !== undefined) {
      for (; isServing(); await sleep(POLL_MS, undefined, { ref: false })) {
        const reason = reasonIncomplete(replication, self);
        if (reason === undefined) break;
        this.reasons = [reason];
      }
      if (!isServing()) return;
      await disk
        .remove(this.path)
        .then(() => disk.syncDirectory(path))
        .catch(ignoreFailure);
    }
    this.reasons = [];
  }
}

function reasonIncomplete({ cluster, streams }: Replication, self: NodeInstance): string | undefined {
  const { state } = cluster;
  if (!isVoter(cluster.group, self)) return 'the node is copying the cluster metadata';
  if (state.awaited?.includes(self.actor) || state.members.some(({ actor, isAway }) => actor === self.actor && isAway))
    return 'the node was unreachable, and is waiting for its share of the streams';
  // A stream that is being restored accepts no writes, so it does not depend on this node yet.
  const held = state.streams.filter((entry) => isHeldBy(entry, self.actor) && entry.restoredBy === undefined);
  const left = held.filter(({ group }) => !isVoter(streams.get(group)?.group, self)).length;
  return left === 0 ? undefined : `the node has yet to copy ${left} of its ${held.length} streams`;
}

/** A joint configuration does not count, because it still needs a majority of the earlier voters. */
function isVoter(group: Pick<StreamGroup, 'members'> | undefined, self: NodeInstance): boolean {
  if (group === undefined || !group.members.votes || group.members.isReplaying) return false;
  const { voters, outgoing, members } = group.members.committed;
  // The log may list an earlier node with the same actor id.
  return outgoing.length === 0 && voters.includes(self.actor) && members.some((each) => sameInstance(each, self));
}
