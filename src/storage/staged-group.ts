import { dirname, join } from 'node:path';
import { FlotillaError, logIndex } from '../base/index.ts';
import { EMPTY_LOG_TAIL } from '../codecs/index.ts';
import type { GroupDirectory, NewGroup, UnfinishedGroup } from '../raft-group/index.ts';
import { IndexWriter } from '../stream/event-index/index.ts';
import { PurgeProof, type StreamStorage } from '../stream/index.ts';
import { type Disk, removeDirectories } from './disk/index.ts';
import { unfinishedPathOf } from './log/index.ts';

export interface StagingOptions {
  readonly disk: Disk;
  readonly isDiskOk: () => boolean;
  /** The replica's final directory. */
  readonly path: string;
  readonly open: (groupsPath: string) => Promise<StreamStorage & GroupDirectory & { closeIntact(): Promise<void> }>;
  /** Runs `move`, and then adds the replica to the node's storage. */
  readonly publish: (move: () => Promise<void>) => Promise<void>;
}

/** Builds a restored replica in a separate storage, so that a failed write there does not stop the node. */
export async function stageGroup(created: NewGroup, options: StagingOptions): Promise<UnfinishedGroup> {
  const { disk, isDiskOk, path, open, publish } = options;
  const { group } = created;
  const groupsPath = unfinishedPathOf(path);
  await disk.remove(groupsPath);
  await disk.makeDirectory(groupsPath);
  const own = await open(groupsPath);
  let indexWriter: IndexWriter | undefined;
  let proof: PurgeProof | undefined;
  const abandon = async (): Promise<void> => {
    await indexWriter?.close();
    await own.close();
    await removeDirectories(disk, groupsPath);
  };
  await own.createGroup(created).catch((error: unknown) => abandon().then(() => Promise.reject(error)));
  let lastIndex = logIndex(0);
  return {
    persist: async (write) => {
      if (!isDiskOk()) throw new FlotillaError('DISK_NEARLY_FULL', "this node's disk is nearly full");
      await own.persist([{ group, ...write }]);
      lastIndex = write.records.at(-1)?.index ?? write.truncateAfter ?? write.snapshot?.before.index ?? lastIndex;
      indexWriter ??= new IndexWriter(own.group(group), write.snapshot?.before ?? EMPTY_LOG_TAIL);
      await indexWriter.add(write.records);
      proof ??= new PurgeProof(own.group(group), write.snapshot);
      proof.add(write.records);
    },
    finish: () =>
      publish(async () => {
        await indexWriter?.finish();
        if (indexWriter !== undefined) await proof?.finish(indexWriter);
        await indexWriter?.close();
        own.group(group).recordCommitIndex(lastIndex);
        await own.closeIntact();
        await disk.rename(join(groupsPath, String(group)), path);
        await disk.syncDirectory(dirname(path));
        await disk.remove(groupsPath);
      }),
    abandon,
  };
}
