import { LIMITS } from '../../../base/index.ts';
import { type IndexRequest, type IndexResponse, NOTHING_TO_COPY } from '../../base/index-transport.ts';
import { IndexFault, type IndexFolder } from '../tree/folder.ts';
import type { IndexTree } from '../tree/index-tree.ts';

/** Answers a peer that copies this index. Nothing is kept for it, so no copy delays a merge or a purge here. */
export async function offerFrom(
  tree: IndexTree,
  folder: IndexFolder,
  { name, position, bytes }: IndexRequest,
): Promise<IndexResponse> {
  if (name === '') {
    const runs = tree.runs
      .filter(({ corrupt }) => corrupt.size === 0)
      .map(({ name, after, tail, purgedThrough }) => ({ name, after, last: tail.index, purgedThrough }));
    return { ...NOTHING_TO_COPY, runs };
  }
  if (!tree.uses(name) || bytes > LIMITS.indexPieceBytes) return NOTHING_TO_COPY;
  try {
    return { runs: [], content: await folder.read(name, position, bytes) };
  } catch (error) {
    if (!(error instanceof IndexFault)) throw error;
    // The scrub or a query finds a truncated file. This read proves nothing, because the peer chose its range.
    return NOTHING_TO_COPY;
  }
}
