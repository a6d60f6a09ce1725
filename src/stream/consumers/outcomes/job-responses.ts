/** Ties a response to its job in the log, and finds it again. */
import { counter, LIMITS, type LogIndex, logIndex } from '../../../base/index.ts';
import { type LogRecord, openBody, type PackedBody, partsOf } from '../../../codecs/index.ts';
import { type EventId, KEY_FLAG, PROGRESS_FLAG } from '../../../event/index.ts';
import {
  type ConsumerGroup,
  type CounterRange,
  decodeProgress,
  encodeProgress,
  type GroupProgress,
  groupKey,
  isIn,
  type Progress,
  type Responded,
} from '../../../state-machines/stream/index.ts';
import { firstOf, indexKeptFrom, type StreamGroup } from '../../base/stream-group.ts';
import type { Descendant } from '../../lookup/descendant-search.ts';
import type { ScannedLog } from '../../lookup/log-scan.ts';
import { placesIn } from './job-search.ts';

export interface StoredResponse {
  readonly events: CounterRange;
  /** The settlement acknowledged several jobs, so only the children of each are its response. */
  readonly isShared: boolean;
}

export interface ResponseSearch {
  readonly state: ConsumerGroup;
  readonly id: EventId;
  /** The job's retained children, in log order. */
  readonly children: readonly Descendant[];
  /** Whether a response from before the last reset counts. */
  readonly isAnyGeneration: boolean;
}

/** An acknowledgement in the log, and the events that follow it. */
interface Acknowledgement {
  readonly progress: GroupProgress;
  readonly following: CounterRange | undefined;
}

/** The mark for the progress entry that acknowledges `jobs` together with `body`. */
export function respondedTo(jobs: readonly number[], { body, count }: PackedBody): Responded {
  const reader = openBody(body);
  for (let at = 0; at < count; at++) if (jobs.includes(reader.parentOf(at)?.counter ?? 0)) return { jobs };
  return unlinkedMark(jobs);
}

function unlinkedMark(jobs: readonly number[]): Responded {
  return { jobs, isUnlinked: true, ...(jobs.length > 0 && { isListed: true }) };
}

/** For progress that is committed alone, because an earlier append with the same idempotency key has its events. */
export function withEarlierResponse(progress: Progress, events: CounterRange): Progress {
  const decoded = decodeProgress(progress.payload);
  if (decoded.responded === undefined) return progress;
  const responded = { ...unlinkedMark(decoded.responded.jobs), events };
  return { ...progress, payload: encodeProgress({ ...decoded, responded }) };
}

/** Returns undefined if the log has no response of the consumer group. May throw POSITION_REMOVED. */
export async function findResponse(log: ScannedLog, search: ResponseSearch): Promise<StoredResponse | undefined> {
  const { group, slices } = log;
  const isPlace = placesIn(search.state);
  let readFrom = Number.POSITIVE_INFINITY;
  for (const child of search.children.toReversed()) {
    if (child.id.counter >= readFrom || isPlace(child.namespace)) continue;
    if (slices.isDue) await slices.next();
    const record = group.cachedRecordOf(child.id.counter) ?? (await recordOf(group, child.id.counter));
    const response = record && responseIn(record, search);
    if (response !== undefined) return response;
    readFrom = record?.firstCounter ?? readFrom;
  }
  return await findUnlinked(log, search);
}

async function recordOf(group: StreamGroup, sought: number): Promise<LogRecord | undefined> {
  const index = await group.indexOfCounter(counter(sought));
  return index === undefined ? undefined : (await group.read(index, index, 1))[0];
}

/** No index leads to a response whose events all name other parents, so this reads as far as one can be. */
async function findUnlinked(
  { group, slices }: ScannedLog,
  search: ResponseSearch,
): Promise<StoredResponse | undefined> {
  const { state, id } = search;
  const listed = state.unlinked?.filter(([first, last]) => first <= id.counter && id.counter <= last) ?? [];
  if (state.responseReach === undefined && listed.length === 0) return undefined;
  const last = id.counter + Math.max(state.responseReach ?? 0, ...listed.map(([, , reach]) => reach));
  const { appliedIndex } = group.state;
  let next: LogIndex = (await indexKeptFrom(group, id.counter)) ?? logIndex(firstOf(group).index + 1);
  while (next <= appliedIndex)
    for (const record of await group.read(next, appliedIndex, LIMITS.readChunkBytes)) {
      if (record.firstCounter > last) return undefined;
      if (slices.isDue) await slices.next();
      const response = responseIn(record, search);
      if (response !== undefined) return response;
      next = logIndex(record.index + 1);
    }
  return undefined;
}

function responseIn(record: LogRecord, search: ResponseSearch): StoredResponse | undefined {
  const { state, id, isAnyGeneration } = search;
  for (const { progress, following } of acknowledgementsIn(record)) {
    if (groupKey(progress.group) !== groupKey(state.name)) continue;
    if (progress.generation !== state.generation && !isAnyGeneration) continue;
    const { responded } = progress;
    const events = responded?.events ?? following;
    if (events === undefined) continue;
    if (responded === undefined ? isUnmarkedResponse(progress, events, search) : responded.jobs.includes(id.counter))
      return { events, isShared: progress.acknowledged > 1 };
  }
  return undefined;
}

/** Before cluster version 9, a response has no mark. Its progress has no position, unlike nearly all other progress. */
function isUnmarkedResponse({ position }: GroupProgress, events: CounterRange, { children }: ResponseSearch): boolean {
  return position === 0 && children.some(({ id }) => isIn([events], id.counter));
}

function acknowledgementsIn(record: LogRecord): Acknowledgement[] {
  if (record.kind !== 'events') return [];
  const parts = partsOf(record).filter(({ header }) => header.flags !== KEY_FLAG);
  return parts.flatMap(({ header, body }, at) => {
    const progress = header.flags === PROGRESS_FLAG ? decodeProgress(body) : undefined;
    if (progress === undefined || !(progress.acknowledged > 0)) return [];
    const { baseCounter = 0, count = 0 } = parts[at + 1]?.header ?? {};
    return { progress, following: count === 0 ? undefined : ([baseCounter, baseCounter + count - 1] as const) };
  });
}
