/** Describes what a history of a continuous backup may lack at the restore point. */
import type { BucketStream, History } from '../../backup/index.ts';
import { LIMITS } from '../../base/index.ts';
import { DEFAULT_STREAM } from '../../event/index.ts';
import { timeOfGap } from '../ancestry-record.ts';

/** The time up to which the bucket has all records of these streams. */
export function coveredMsOf({ summary }: History, streams: readonly BucketStream[]): number {
  return streams.reduce(
    (earliest, { completeMs = earliest }) => Math.min(earliest, completeMs),
    summary.uploadedMs ?? summary.createdMs,
  );
}

export function* coverageWarnings(
  history: History,
  coveredMs: number,
  throughMs: number | undefined,
): Generator<string> {
  const { id, replaces } = history.summary;
  const missed = history.missedStreams;
  if (missed.length > 0) {
    const named = missed.slice(0, LIMITS.streamsInWarning);
    const more = missed.length > named.length ? ` and ${missed.length - named.length} more` : '';
    yield `history ${replaces} kept uploading after the restore that replaced it, so these streams lack some of ` +
      `its events: ${named.join(', ')}${more}. To read them, restore it with --history and --into`;
  }
  if (throughMs === undefined) return;
  if (throughMs > Date.now()) yield 'the restore point is in the future. A time without a zone is UTC';
  if (throughMs > coveredMs)
    yield 'the restore point is later than the last upload: the cluster was idle after ' +
      `${new Date(coveredMs).toISOString()}, or its later events are missing`;
  // The stream `default` cannot be deleted, so its last gap dates from the restore of the whole cluster.
  const fork = history.streams.find(({ name }) => name === DEFAULT_STREAM)?.ancestry.counterGaps.at(-1);
  if (fork !== undefined && throughMs < Math.min(timeOfGap(fork), history.startedMs))
    yield `the restore point precedes history ${id}, which began with a restore or recovery and lacks anything that ` +
      'was left out then. If you have the earlier history, select it with --history';
}
