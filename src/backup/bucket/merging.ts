import { LIMITS } from '../../base/index.ts';
import { bytesOf, groupChunks, planMerges } from '../model/chunks.ts';
import type { Generation } from './generation.ts';
import {
  type Chunk,
  type Extent,
  extentsOf,
  extentsOfStream,
  type HistoryState,
  type Run,
  type StoredCatalogue,
  type StreamState,
} from './history-state.ts';
import { isKind } from './object-names.ts';

/*
 * Data moves from deltas to shared objects, and from there to objects of a single stream. Shared objects keep the
 * number of uploads independent of the number of streams. Their total size is limited, so a reader can cache them all,
 * and a purge can rewrite them all.
 */

interface Moves {
  readonly mustMove: (extent: Extent) => boolean;
  /** Whether the stream leaves the shared objects. */
  readonly isEvicted: boolean;
}

/** Moves all data out of deltas. With `hasRemovals`, it also replaces the shared objects, which may hold such data. */
export async function merged(generation: Generation, state: HistoryState, hasRemovals: boolean): Promise<HistoryState> {
  const { objectBytes } = generation.objects;
  const shared = extentsOf(state).filter(isShared);
  const repacks =
    hasRemovals ||
    bytesOf(shared) >= 2 * objectBytes ||
    new Set(shared.map(({ object }) => object)).size >= LIMITS.backupSmallObjects;
  const mustMove = (extent: Extent): boolean => (isShared(extent) ? repacks : !fillsObject(extent));
  const evicted = repacks ? largestStreams(state, mustMove, objectBytes / 2) : undefined;
  const streams: StreamState[] = [];
  for (const stream of state.streams) {
    const moves = { mustMove, isEvicted: evicted?.has(stream) === true };
    const runs: Run[] = [];
    for (const run of stream.runs) runs.push(await mergedRun(generation, run, moves));
    streams.push({ ...stream, runs });
  }
  const catalogues: StoredCatalogue[] = [];
  for (const each of state.catalogues)
    catalogues.push(
      mustMove(each) ? { ...each, ...(await generation.attempt(generation.copy('single', [each]))) } : each,
    );
  return { ...state, streams, catalogues };
}

function isShared({ object }: Extent): boolean {
  return isKind(object, 'shared');
}

/** False also if the object starts with expired or duplicate records, which a purge would not find. */
function fillsObject(extent: Extent): boolean {
  return extent.offset === 0 && !isShared(extent) && !isKind(extent.object, 'delta');
}

/** Selects streams so that the others have at most `restBytes` to move. */
function largestStreams({ streams }: HistoryState, mustMove: Moves['mustMove'], restBytes: number): Set<StreamState> {
  const sizes = streams.map((stream) => ({ stream, bytes: bytesOf(extentsOfStream(stream).filter(mustMove)) }));
  const largest = new Set<StreamState>();
  let sum = 0;
  for (const { stream, bytes } of sizes.sort((a, b) => a.bytes - b.bytes)) {
    sum += bytes;
    if (sum > restBytes) largest.add(stream);
  }
  return largest;
}

async function mergedRun(generation: Generation, run: Run, { mustMove, isEvicted }: Moves): Promise<Run> {
  const { objectBytes } = generation.objects;
  const copy = (extents: readonly Extent[], mayShare: boolean): Promise<Extent | undefined> => {
    const shares = mayShare && !isEvicted && bytesOf(extents) < objectBytes / 16;
    return generation.attempt(generation.copy(shares ? 'shared' : 'single', extents));
  };
  const settled = run.chunks.findLastIndex(fillsObject) + 1;
  const older = planMerges(run.chunks.slice(0, settled), objectBytes, LIMITS.backupSmallObjects);
  const recent = groupChunks(run.chunks.slice(settled), objectBytes, mustMove);
  const chunks: Chunk[] = [];
  for (const group of [...older, ...recent]) {
    const first = group[0];
    const last = group.at(-1);
    if (first === undefined || last === undefined) continue;
    const extent = first !== last || mustMove(first) ? await copy(group, group === recent.at(-1)) : undefined;
    chunks.push(...(extent === undefined ? group : [{ before: first.before, tail: last.tail, ...extent }]));
  }
  const moved = mustMove(run.checkpoint) ? await copy([run.checkpoint], true) : undefined;
  return { ...run, checkpoint: moved ?? run.checkpoint, chunks };
}
