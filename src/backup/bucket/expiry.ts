import type { Work } from '../../base/index.ts';
import {
  type Checkpoint,
  decodeMembership,
  encodeCheckpoint,
  type LogRecord,
  sha256Hex,
  tailAfter,
} from '../../codecs/index.ts';
import { StreamMachine, without } from '../../state-machines/stream/index.ts';
import type { Generation } from './generation.ts';
import type { HistoryObjects } from './history-objects.ts';
import {
  type Chunk,
  chunkAfter,
  earliestMsOf,
  type HistoryState,
  type Run,
  type StreamState,
} from './history-state.ts';

/** Each expiry writes a checkpoint, so a stream expires only this many times within the period that is kept. */
const STEPS = 32;

/** Keeps only the last start of the log in each step. */
export function withFewerBegins(stream: StreamState, keepMs: number): StreamState {
  const steps = stream.begins.map(({ uploadedMs }) => Math.floor(uploadedMs / Math.max(1, keepMs / STEPS)));
  return { ...stream, begins: stream.begins.filter((_, at) => steps[at] !== steps[at + 1]) };
}

/** Whether the history has data that no restore to `cutoffMs` or later needs. */
export function hasExpired(state: HistoryState, cutoffMs: number): boolean {
  const listed = new Set(state.listed);
  const isOld = (timeMs: number | undefined): boolean => timeMs !== undefined && timeMs < cutoffMs;
  return (
    isOld(state.catalogues[1]?.takenMs) ||
    state.streams.some((stream) => isOld(stream.begins[0]?.uploadedMs) || isOld(endMsOf(stream, listed)))
  );
}

/** Removes the streams, records and catalogues that the cluster itself had removed before `cutoffMs`. */
export async function expired(generation: Generation, state: HistoryState, cutoffMs: number): Promise<HistoryState> {
  const listed = new Set(state.listed);
  const outdated = Math.max(
    0,
    state.catalogues.findLastIndex(({ takenMs }) => takenMs < cutoffMs),
  );
  const streams: StreamState[] = [];
  for (const stream of state.streams) {
    if ((endMsOf(stream, listed) ?? cutoffMs) < cutoffMs) continue;
    streams.push((await generation.attempt(expiredStream(generation, stream, cutoffMs))) ?? stream);
  }
  // Derive the earliest restore point from recorded times, because the cutoff is in the future if the clock is ahead.
  const earliestMs = [
    ...state.catalogues.slice(1).map(({ takenMs }) => takenMs),
    ...state.streams.flatMap((each) => [
      endMsOf(each, listed) ?? 0,
      ...each.begins.map(({ uploadedMs }) => uploadedMs),
    ]),
  ].reduce(
    (last, timeMs) => (timeMs < cutoffMs ? Math.max(last, timeMs) : last),
    earliestMsOf(state, generation.utcMs()) ?? 0,
  );
  return { ...state, streams, catalogues: state.catalogues.slice(outdated), earliestMs };
}

/** Removes all data of a history that a successor has replaced. */
export function emptied(state: HistoryState): HistoryState {
  return { ...state, streams: [], catalogues: [], catalogueIndex: state.catalogueIndex + 1, listed: [], lost: [] };
}

function endMsOf({ incarnation, deletedMs, uploadedMs }: StreamState, listed: ReadonlySet<string>): number | undefined {
  return listed.has(incarnation) ? undefined : (deletedMs ?? uploadedMs);
}

async function expiredStream(generation: Generation, stream: StreamState, cutoffMs: number): Promise<StreamState> {
  const passed = stream.begins.findLastIndex(({ uploadedMs }) => uploadedMs < cutoffMs);
  const index = stream.begins[passed]?.index;
  if (index === undefined) return stream;
  const begins = stream.begins.slice(passed + 1);
  const at = stream.runs.findLastIndex(({ begin }) => begin.index <= index);
  const run = stream.runs[at];
  if (run === undefined) return { ...stream, begins };
  const first = run.begin.index === index ? run : await runAfter(generation, run, index);
  const blanks = without(stream.blanks, [[0, first.begin.nextCounter - 1]]);
  return { ...stream, begins, blanks, runs: [first, ...stream.runs.slice(at + 1)] };
}

/** Replaces the records up to `index` with a checkpoint. The nodes deleted theirs long ago, so it is computed. */
async function runAfter(generation: Generation, run: Run, index: number): Promise<Run> {
  const { objects } = generation;
  const chunks: Chunk[] = [];
  async function* dropping(): AsyncGenerator<LogRecord[]> {
    for (const chunk of run.chunks) {
      const count = index - chunk.before.index;
      const dropped = count > 0 ? (await objects.records(chunk)).slice(0, count) : [];
      const rest = chunkAfter(chunk, dropped);
      if (rest.bytes > 0) chunks.push(rest);
      yield dropped;
    }
  }
  const checkpoint = await replayed(objects, await objects.checkpoint(run.checkpoint), dropping());
  const extent = await generation.write('single', [encodeCheckpoint(checkpoint)]);
  return { ...run, begin: checkpoint.before, chunks, checkpoint: extent };
}

/** Computes the checkpoint after the records that follow another one. */
export async function replayed(
  objects: HistoryObjects,
  start: Checkpoint,
  parts: AsyncIterable<readonly LogRecord[]>,
): Promise<Checkpoint> {
  let checkpoint = start;
  const machine = StreamMachine.decode(checkpoint.state);
  function* applying(records: readonly LogRecord[]): Work<void> {
    for (const record of records) {
      machine.apply(record, sha256Hex);
      if (record.kind === 'configuration')
        checkpoint = { ...checkpoint, membership: decodeMembership(record.payload), membershipIndex: record.index };
      yield;
    }
  }
  for await (const records of parts) {
    await objects.sliced(applying(records));
    const last = records.at(-1);
    if (last !== undefined) checkpoint = { ...checkpoint, before: tailAfter(last) };
  }
  return { ...checkpoint, state: await objects.sliced(machine.encodeInSteps()) };
}
