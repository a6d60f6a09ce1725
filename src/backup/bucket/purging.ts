import { CounterSet, logIndex } from '../../base/index.ts';
import { encodeCheckpoint } from '../../codecs/index.ts';
import { BASELINE } from '../../operations/index.ts';
import { type Erased, mergeRanges, recurringRecordsOf, without } from '../../state-machines/stream/index.ts';
import { mayHoldErased, purgeCheckpoint, purgingChunk } from '../model/chunk-purge.ts';
import type { Generation } from './generation.ts';
import { type Chunk, type Run, type StoredErasure, type StreamState, tailOfStream } from './history-state.ts';

/** Rewrites the chunks that hold erased events. If one is corrupt, the erasures stay pending. */
export async function purged(
  generation: Generation,
  stream: StreamState,
  due: readonly StoredErasure[],
): Promise<StreamState> {
  if (due.length === 0) return stream;
  const end = tailOfStream(stream).index + 1;
  const through = logIndex(due.reduce((highest, { index = end }) => Math.max(highest, index), 0));
  const ranges = mergeRanges(due.flatMap((erasure) => erasure.ranges));
  const erased = { through, counters: CounterSet.ofRanges(ranges), recurring: recurringRecordsOf(due) };
  const runs: Run[] = [];
  let isComplete = true;
  for (const run of stream.runs) {
    const chunks: Chunk[] = [];
    for (const chunk of run.chunks) {
      const mayHold = mayHoldErased(chunk, erased, stream);
      const result = mayHold ? await generation.attempt(purgedChunk(generation, chunk, erased)) : chunk;
      isComplete &&= result !== undefined;
      chunks.push(result ?? chunk);
    }
    const checkpoint = await generation.attempt(purgedCheckpoint(generation, run, erased));
    isComplete &&= checkpoint !== undefined;
    runs.push({ ...run, checkpoint: checkpoint ?? run.checkpoint, chunks });
  }
  const rewritten = { ...stream, runs, version: Math.max(stream.version, BASELINE.version) };
  if (!isComplete) return rewritten;
  const done = new Set(due);
  const own = new Set(stream.erasures);
  const inherited = due.flatMap((erasure) => (own.has(erasure) ? [] : erasure.ranges));
  const schedules = [...recurringRecordsOf(due.filter((erasure) => !own.has(erasure))).ranges()];
  const shared = without(ranges, [[stream.forks.at(-1)?.gapStart ?? 0, Number.MAX_SAFE_INTEGER]]);
  return {
    ...rewritten,
    erasures: stream.erasures.map((each) => (done.has(each) ? { purgedIn: generation.number, ...each } : each)),
    purged: mergeRanges([...stream.purged, ...inherited, ...shared]),
    ...(schedules.length > 0 && { purgedSchedules: mergeRanges([...(stream.purgedSchedules ?? []), ...schedules]) }),
    purgedThrough: Math.max(stream.purgedThrough, through - 1),
  };
}

async function purgedChunk(generation: Generation, chunk: Chunk, erased: Erased): Promise<Chunk> {
  const { objects } = generation;
  const parts = (await objects.sliced(purgingChunk(await objects.records(chunk), erased)))?.map(({ bytes }) => bytes);
  return parts === undefined ? chunk : { ...chunk, ...(await generation.write('single', parts)) };
}

async function purgedCheckpoint(generation: Generation, run: Run, erased: Erased): Promise<Run['checkpoint']> {
  const original = await generation.objects.checkpoint(run.checkpoint);
  const checkpoint = purgeCheckpoint(original, erased);
  return checkpoint === original ? run.checkpoint : await generation.write('single', [encodeCheckpoint(checkpoint)]);
}
