import { CLUSTER_GROUP } from '../../../cluster/index.ts';
import { IndexWriter } from '../../../stream/event-index/index.ts';
import { openFolder, type StoppedFolder } from '../../new-cluster-membership.ts';

/** Receives the share of a node's records that are indexed, from 0 to 1. */
export type OnIndexed = (share: number) => void;

/**
 * Completes the index of each stream, whose whole log must be committed. Opening the logs also writes their missing
 * checkpoints, so the node's next start has nothing left to derive.
 */
export async function indexLogs(node: StoppedFolder, onIndexed?: OnIndexed): Promise<void> {
  await using storage = await openFolder(node);
  const logs = storage.groups().flatMap((group) => (group === CLUSTER_GROUP ? [] : storage.group(group)));
  const total = logs.reduce((sum, { recovered: { begin, tail } }) => sum + tail.index - begin.index, 0);
  let done = 0;
  for (const log of logs) {
    const { begin, tail } = log.recovered;
    await using writer = new IndexWriter(log, begin);
    await writer.addStored(tail.index, (index) => onIndexed?.((done + index - begin.index) / total));
    await writer.finish();
    done += tail.index - begin.index;
  }
}
