import { type CatalogueCopy, encodeCheckpoint } from '../../codecs/index.ts';
import { unlessDataLoss } from '../../storage/disk/index.ts';
import type { Generation } from './generation.ts';
import {
  type Chunk,
  digestOf,
  type Extent,
  type HistoryState,
  type Run,
  type StoredCatalogue,
  type StreamState,
} from './history-state.ts';
import type { HistoryView } from './history-view.ts';
import { RedundantReader } from './redundant-reader.ts';

export interface Repairs {
  /** The names of the missing and corrupt objects. */
  readonly objects: ReadonlySet<string>;
  /** The cluster's current list of streams and accounts. */
  readonly catalogue: CatalogueCopy | undefined;
}

/** Writes the data of damaged objects again from another copy. Returns undefined if there is none. */
export async function repaired(
  generation: Generation,
  view: HistoryView,
  { objects, catalogue }: Repairs,
): Promise<HistoryState | undefined> {
  const reader = new RedundantReader(generation.objects, view);
  let hasWritten = false;
  const rewritten = async <Part extends Extent>(part: Part, read: () => Promise<Uint8Array[]>): Promise<Part> => {
    const content = objects.has(part.object) ? await unlessDataLoss(read()) : undefined;
    hasWritten ||= content !== undefined;
    return content === undefined ? part : { ...part, ...(await generation.write('single', content)) };
  };
  const contentOf = async (stored: StoredCatalogue): Promise<Buffer> =>
    catalogue && digestOf(catalogue) === stored.digest
      ? Buffer.from(JSON.stringify(catalogue))
      : await reader.catalogue(stored);
  const catalogues: StoredCatalogue[] = [];
  for (const stored of view.state.catalogues)
    catalogues.push(await rewritten(stored, async () => [await contentOf(stored)]));
  const streams: StreamState[] = [];
  for (const stream of view.state.streams) {
    const runs: Run[] = [];
    for (const run of stream.runs) {
      const chunks: Chunk[] = [];
      for (const chunk of run.chunks)
        chunks.push(
          await rewritten(chunk, async () => (await reader.records(stream, chunk)).map(({ bytes }) => bytes)),
        );
      const checkpoint = await rewritten(run.checkpoint, async () => [
        encodeCheckpoint(await reader.checkpoint(stream, run)),
      ]);
      runs.push({ ...run, checkpoint, chunks });
    }
    streams.push({ ...stream, runs });
  }
  return hasWritten ? { ...view.state, catalogues, streams } : undefined;
}
