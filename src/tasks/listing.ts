/**
 * Lists runs by state. States have no index, so each one has a cheap source of candidates: a tag, the timers, the
 * running jobs or the backlog. Every candidate is then loaded, and counts only if its event still represents the run.
 */
import { hasCode, invalidArgument } from '../base/index.ts';
import {
  describeRun,
  type InspectedRun,
  inspectRun,
  type RunInfo,
  type RunState,
  type ValueReader,
} from './describe.ts';
import { isDueCopy, originalId, runIdOf, TAGS, TASK_LIMITS, tagValue, taskGlobs, withDueCopies } from './layout.ts';
import type { RunEvent } from './run-events.ts';
import { ifRemoved, PARALLEL_LOADS, type RunFilter, type RunStore } from './store.ts';

export interface RunSelection {
  readonly state?: RunState | undefined;
  readonly tenant?: string | undefined;
  /** The maximum number of runs, up to 1,000. Default: 100. */
  readonly limit?: number | undefined;
  /** The `cursor` of the last run of the previous page. */
  readonly after?: string | undefined;
}

export interface ListedRun<Input = unknown, Output = unknown> extends RunInfo<Input, Output> {
  /** Pass it as `after`, with the same `state`, to get the following runs. */
  readonly cursor: string;
}

/** A running job has only an id and a namespace. */
type Candidate = Pick<RunEvent, 'id' | 'namespace'> & Partial<RunEvent>;

/** Returns up to `limit` candidates after a cursor. An empty page is the last. */
type Source = (after: string | undefined, limit: number) => Promise<readonly Candidate[]>;

export async function listRuns(
  store: RunStore,
  task: string,
  selection: RunSelection,
  read?: ValueReader,
): Promise<ListedRun[]> {
  const { state, tenant, limit = TASK_LIMITS.page } = selection;
  if (!Number.isInteger(limit) || limit < 1 || limit > TASK_LIMITS.pageMax)
    throw invalidArgument(`limit: ${limit} is not a whole number from 1 to ${TASK_LIMITS.pageMax}`);
  const source = await sourceOf(store, task, selection);
  const cursorOf = (event: Candidate): string => (state === 'waiting' ? timerCursor(event) : event.id);
  const runs: ListedRun[] = [];
  const loads = new Map<string, Promise<InspectedRun | undefined> | undefined>();
  const load = async (event: Candidate): Promise<ListedRun[]> => {
    const id = runIdOf(task, event);
    if (id === undefined) return [];
    // The backlog is full of runs that have ended. Their newest event says so, without a load.
    const isOver = state === 'queued' && event.type === 'end';
    if (!loads.has(id)) loads.set(id, isOver ? undefined : inspectRun(store, { task, id }, dueStartOf(event)));
    const run = await loads.get(id);
    if (run === undefined || (state !== undefined && run.state !== state) || !represents(event, run, state)) return [];
    const isOfTenant = tenant === undefined || tagValue(run.view.record.tags, TAGS.tenant) === tenant;
    return isOfTenant ? [{ ...describeRun(run, read), cursor: cursorOf(event) }] : [];
  };
  for (let { after } = selection; runs.length < limit;) {
    const events = await source(after, Math.min(PARALLEL_LOADS, 2 * limit));
    const last = events.at(-1);
    if (last === undefined) break;
    runs.push(...(await Promise.all(events.map(load))).flat());
    after = cursorOf(last);
  }
  return runs.slice(0, limit);
}

function dueStartOf(event: Candidate): RunEvent | undefined {
  return event.type === 'start' && isDueCopy(event) ? (event as RunEvent) : undefined;
}

/** Exactly one candidate represents each run, so that no page repeats it. */
function represents(event: Candidate, { view }: InspectedRun, state: RunState | undefined): boolean {
  if (state === 'running') return event.id === view.ownerId;
  if (state === 'cancelled' && view.cancel !== undefined) return event.id === view.cancel.id;
  // A retained start without an id is loaded without its due copy. If it was delayed and is queued, it has one, and
  // the backlog can begin after the original.
  const { notBeforeMs = 0, createdMs } = view.record;
  const isDueStart =
    state === 'queued' && event.type === 'start' && view.phase === 'waiting' && notBeforeMs > createdMs;
  // If a timer's original is retained, it comes later in the listing than its copy.
  const isListedByCopy = view.dueCopyId !== undefined || isDueStart;
  return originalId(event) === view.recordId && isDueCopy(event) === isListedByCopy;
}

function timerCursor({ deliverAt, id }: Candidate): string {
  return `${deliverAt?.getTime()}-${id}`;
}

function timerAt(cursor: string | undefined): Pick<RunEvent, 'id' | 'deliverAt'> | undefined {
  if (cursor === undefined) return undefined;
  const [, dueMs, id] = /^(\d+)-(\d+)$/.exec(cursor) ?? [];
  if (id === undefined) throw invalidArgument('after: is not the cursor of a waiting run');
  return { id, deliverAt: new Date(Number(dueMs)) };
}

async function sourceOf(store: RunStore, task: string, { state, tenant }: RunSelection): Promise<Source> {
  const glob = taskGlobs(task);
  const tenantTags = tenant === undefined ? [] : [TAGS.tenant + tenant];
  const ofTypes = (globs: string[], ...types: string[]): RunFilter => ({
    glob: globs,
    types,
    ...(tenant !== undefined && { tags: tenantTags }),
  });
  const backwards = (anyOf: RunFilter[], since?: number): Source => {
    return async (endBefore, limit) => {
      const read = store.read({ anyOf, endBefore, since, backwards: true, limit });
      return await read.then(({ events }) => events).catch(ifRemoved(() => []));
    };
  };
  const records = ofTypes(withDueCopies(glob), 'start', 'began', 'wait', 'end');
  if (state === undefined) return backwards([records]);
  if (state === 'waiting')
    return (after, limit) => store.scheduled(ofTypes(glob, 'start', 'wait'), limit, timerAt(after));
  if (state === 'queued') return backwards([records], await backlogStartMs(store, task));
  if (state === 'running') {
    const listed = await store.jobs(task).catch(ifNoGroup([]));
    const jobs = listed.filter((job) => job.state === state).sort((a, b) => (a.id < b.id ? 1 : -1));
    return async (after, limit) => jobs.filter(({ id }) => after === undefined || id < after).slice(0, limit);
  }
  const ended = { glob, tags: [`${TAGS.ended}${task}/${state}`, ...tenantTags] };
  // A run is cancelled before a worker has written its end.
  return backwards(state === 'cancelled' ? [ended, ofTypes(glob, 'cancel')] : [ended]);
}

/** A time before the oldest unfinished job. The newest event stands in for the cluster's clock, and is never ahead. */
async function backlogStartMs(store: RunStore, task: string): Promise<number | undefined> {
  const [newest] = (await store.read({ glob: withDueCopies(taskGlobs(task)), backwards: true, limit: 1 })).events;
  const ageMs = await store.backlogAgeMs(task).catch(ifNoGroup(undefined));
  return newest === undefined || ageMs === undefined ? undefined : newest.timestamp.getTime() - ageMs - 1;
}

function ifNoGroup<Result>(result: Result): (error: unknown) => Result {
  return (error) => {
    if (hasCode(error, 'NOT_FOUND')) return result;
    throw error;
  };
}
