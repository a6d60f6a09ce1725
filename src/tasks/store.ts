/** What the operations on runs need from a stream. The client provides it, and so can a program that uses HTTP. */
import { hasCode, type JobState } from '../base/index.ts';
import type { ShortRecord } from './base.ts';
import { foldRun, type RunView } from './fold.ts';
import { originalId, RECORD_TYPES, type RunName, runNamespace, taskNamespace, withDueCopies } from './layout.ts';
import type { Began } from './record.ts';
import { type NewRunEvent, type RunEvent, workerData } from './run-events.ts';

export interface RunFilter {
  readonly glob: readonly string[];
  readonly types?: readonly string[];
  readonly tags?: readonly string[];
}

export interface RunQuery extends Partial<RunFilter> {
  readonly anyOf?: readonly RunFilter[];
  readonly startAt?: string | undefined;
  readonly startAfter?: string | undefined;
  readonly endAt?: string | undefined;
  readonly endBefore?: string | undefined;
  readonly since?: number | undefined;
  readonly backwards?: boolean;
  readonly limit?: number;
}

/** The state of the stream that a read has seen. A write that depends on the read states it in its condition. */
export interface Basis {
  readonly endId: string;
  readonly erasureGeneration: number;
}

export interface OwnerJob {
  readonly state: JobState;
  readonly lastError: string;
}

export interface RunStore {
  read(query: RunQuery): Promise<{ readonly events: readonly RunEvent[]; readonly basis: Basis }>;
  /** Rejects with CONDITION_FAILED if a matching event was appended or erased since the basis. */
  append(events: readonly NewRunEvent[], expectNone: readonly RunFilter[], basis: Basis): Promise<unknown>;
  /** Rejects with NOT_FOUND if the task's consumer group does not exist or does not know the job. */
  job(task: string, id: string): Promise<OwnerJob>;
  jobs(task: string): Promise<readonly (OwnerJob & Pick<RunEvent, 'id' | 'namespace'>)[]>;
  backlogAgeMs(task: string): Promise<number>;
  scheduled(filter: RunFilter, limit: number, after?: Pick<RunEvent, 'id' | 'deliverAt'>): Promise<readonly RunEvent[]>;
}

export interface LoadedRun {
  readonly view: RunView;
  readonly basis: Basis;
}

/**
 * Every run has one of these events. An erasure fails only a condition that matches an erased event, so a write that
 * must not follow the run's erasure needs this filter.
 */
export function anyRecord(name: RunName, ...otherTypes: string[]): RunFilter {
  return { glob: withDueCopies([runNamespace(name)]), types: ['start', ...RECORD_TYPES, ...otherTypes] };
}

/**
 * Reads a run from its newest record on, because the earlier ones can be a thousand times as much. If the caller has
 * the due copy of a start without an id, passing it saves a search.
 */
export function loadRun(store: RunStore, name: RunName, dueStart?: RunEvent): Promise<LoadedRun | undefined> {
  // Retention can overtake any of the reads.
  return readRun(store, name, dueStart).catch(ifRemoved(() => loadRun(store, name)));
}

/**
 * Like {@link loadRun}, for the job of a signal. Returns undefined at once if another job has the run or has read the
 * signal, because a backlog of signals would otherwise load a long run once for each.
 */
export function loadRunToWake(store: RunStore, name: RunName, signalId: string): Promise<LoadedRun | undefined> {
  const isSettled = (event: RunEvent): boolean =>
    event.type === 'began'
      ? (workerData<Began>(event, 'job')?.job ?? signalId) !== signalId
      : (workerData<ShortRecord>(event, 'readThrough')?.readThrough ?? '') >= signalId;
  return readRun(store, name, undefined, isSettled).catch(ifRemoved(() => loadRun(store, name)));
}

async function readRun(
  store: RunStore,
  name: RunName,
  dueStart: RunEvent | undefined,
  isEnough?: (newest: RunEvent) => boolean,
): Promise<LoadedRun | undefined> {
  const glob = withDueCopies([runNamespace(name)]);
  const [newest] = (await store.read({ glob, types: RECORD_TYPES, backwards: true, limit: 1 })).events;
  if (newest !== undefined && isEnough?.(newest)) return undefined;
  const startAt = newest && oldestNeeded(newest);
  // If retention has passed that position, everything that is left is newer.
  const { events, basis } = await store.read({ glob, startAt }).catch(ifRemoved(() => store.read({ glob })));
  const view =
    foldRun(name, events, basis.endId) ??
    foldRun(name, [...events, ...(await unnamedStart(store, name, dueStart))], basis.endId);
  return view && { view, basis };
}

function oldestNeeded(event: RunEvent): string | undefined {
  type Position = Pick<ShortRecord, 'readThrough'> & Partial<Pick<ShortRecord, 'base'>>;
  const began = event.type === 'began' ? workerData<Began>(event, 'job') : undefined;
  const record: Position | undefined = began ? began.record : workerData<Position>(event, 'readThrough');
  if (record === undefined) return began?.readFrom ?? began?.job;
  return (record.base !== undefined && record.base.readThrough < record.readThrough ? record.base : record).readThrough;
}

/** The start of a run that got its event's id, which is outside the run's namespace. */
async function unnamedStart(store: RunStore, run: RunName, dueStart: RunEvent | undefined): Promise<RunEvent[]> {
  const { task, id } = run;
  if (!/^\d{25}$/.test(id)) return [];
  try {
    const { events } = await store.read({ glob: [taskNamespace(task)], types: ['start'], startAt: id, endAt: id });
    return events.filter((event) => originalId(event) === id);
  } catch (error) {
    if (hasCode(error, 'POSITION_MISMATCH') || hasCode(error, 'INVALID_ARGUMENT')) return [];
    if (!hasCode(error, 'POSITION_REMOVED')) throw error;
    return dueStart === undefined ? await findDueStart(store, run) : [dueStart];
  }
}

const DUE_STARTS_PER_PAGE = 100;

/** Once retention has deleted a delayed start, only its due copy is left, and no read selects that by its original. */
async function findDueStart(store: RunStore, { task, id }: RunName): Promise<RunEvent[]> {
  const glob = withDueCopies([taskNamespace(task)]).slice(1);
  for (let startAfter: string | undefined; ;) {
    const { events } = await store.read({ glob, types: ['start'], startAfter, limit: DUE_STARTS_PER_PAGE });
    const found = events.filter((event) => originalId(event) === id);
    if (found.length > 0 || events.length < DUE_STARTS_PER_PAGE) return found;
    startAfter = events.at(-1)?.id;
  }
}

/** The number of runs that are loaded at once. */
export const PARALLEL_LOADS = 50;

/** Calls `load` for a few runs at a time, and yields the results of each batch. */
export async function* inBatches<Result>(
  runs: readonly RunName[],
  load: (run: RunName) => Promise<Result>,
): AsyncGenerator<Result[]> {
  for (let at = 0; at < runs.length; at += PARALLEL_LOADS)
    yield await Promise.all(runs.slice(at, at + PARALLEL_LOADS).map(load));
}

export function ifRemoved<Result>(instead: () => Result): (error: unknown) => Result {
  return (error) => {
    if (hasCode(error, 'POSITION_REMOVED')) return instead();
    throw error;
  };
}
