/**
 * Folds the events of one run. Take a run that sleeps, and is woken early by a signal:
 *
 *     1 start    the input; this job owns the run
 *     2 began    job 1
 *     3 step     a result
 *     4 wait     the whole record, scheduled; it acknowledges job 1, and owns the run
 *     5 signal
 *     6 began    job 5, and the whole record with `readThrough` 5
 *     7 step
 *     8 signal
 *
 * The view is the record of event 6, with step 7 and signal 8. Retention may delete events 1 to 4, but stops at job 5
 * while that is unfinished. So the owning job always keeps a whole record, and everything after it.
 */
import { isDueCopy, originalId, parentOf, type RunName, TASK_LIMITS } from './layout.ts';
import {
  type ChildReport,
  childId,
  jsonBytes,
  type RunError,
  type RunRecord,
  type Signal,
  type StepChanges,
  tooLarge,
  waitOf,
  withValue,
} from './record.ts';

/** The part of a stored event that a run needs. */
export interface RunEvent {
  readonly id: string;
  readonly namespace: string;
  readonly type: string | undefined;
  readonly parentId: string | undefined;
  readonly timestamp: Date;
  readonly deliverAt: Date | undefined;
  readonly tags: readonly string[];
  readonly metadata: ReadonlyMap<string, string>;
  text(): string;
}

/** The data of a `began` event. It needs no record if its job already keeps one. */
export interface Began {
  readonly job: string;
  readonly record?: RunRecord | undefined;
}

export interface RunView extends RunName {
  readonly record: RunRecord;
  /** The event that has the newest whole record. */
  readonly recordId: string;
  /** The due copy of that event, if it is a timer that has one. */
  readonly dueCopyId: string | undefined;
  /** The time of that copy, or else of that event. The cluster's clock has reached it. */
  readonly recordMs: number;
  /** `waiting`: the owner is a timer, from which a message can take the run. */
  phase: 'queued' | 'waiting' | 'claimed' | 'ended';
  /** The job that runs the handler next. */
  ownerId: string;
  hasMessages: boolean;
  /** The `cancel` event of a run whose `end` is not written yet. */
  cancel?: { readonly id: string; readonly atMs: number };
  /** Why the run must fail instead of running. */
  defect?: RunError | undefined;
  /** At least the size of the record. See {@link hasRoom}. */
  bytes: number;
}

/** Returns undefined if the events contain no record, as after an erasure. */
export function foldRun(name: RunName, given: readonly RunEvent[]): RunView | undefined {
  // A due copy replaces its original, and counts at its position.
  const byId = new Map(given.map((event) => [originalId(event), event]));
  const events = [...byId].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, event]) => event);
  let view: RunView | undefined;
  let at = events.length;
  while (view === undefined && at > 0) view = storedView(name, events[--at]);
  // A second start of a run does nothing, so only the first counts.
  const start = events.find(({ type }) => type === 'start');
  // Only the original has the time at which a delayed run was started.
  view ??= start && startView(name, start, given.find(({ id }) => id === originalId(start)) ?? start);
  if (view === undefined) return undefined;
  for (const event of events.slice(at)) if (originalId(event) > view.recordId) applyOwnEvent(view, event);
  for (const event of events) applyMessage(view, event);
  return view;
}

export function dataOf<Data>(event: RunEvent): Data {
  return JSON.parse(event.text());
}

/** Any program with `append` can write a start or a message. Returns undefined unless the data is JSON or empty. */
function foreignData(event: RunEvent): { readonly value?: unknown } | undefined {
  try {
    return event.text() === '' ? {} : { value: dataOf(event) };
  } catch {
    return undefined;
  }
}

/**
 * Returns the data of a worker's event, or undefined if it lacks a field that workers always write. An event that
 * somebody has written by hand then counts for nothing, instead of failing every listing of the task.
 */
export function workerData<Data>(event: RunEvent, field: keyof Data): Data | undefined {
  const data = foreignData(event)?.value as Data | undefined;
  return data?.[field] === undefined ? undefined : data;
}

function viewOf(name: RunName, event: RunEvent, record: RunRecord): RunView {
  const recordId = originalId(event);
  const phase = event.deliverAt !== undefined || isDueCopy(event) ? 'waiting' : 'queued';
  const dueCopyId = isDueCopy(event) ? event.id : undefined;
  const bytes = Number.POSITIVE_INFINITY;
  return {
    task: name.task,
    id: name.id,
    record,
    recordId,
    dueCopyId,
    recordMs: event.timestamp.getTime(),
    phase,
    ownerId: recordId,
    hasMessages: false,
    bytes,
  };
}

function startView(name: RunName, event: RunEvent, original: RunEvent): RunView {
  const data = foreignData(event);
  const { metadata } = event;
  const view = viewOf(name, event, {
    startId: originalId(event),
    input: data?.value,
    tags: event.tags,
    parent: parentOf(metadata),
    traceparent: metadata.get('traceparent'),
    createdMs: original.timestamp.getTime(),
    notBeforeMs: original.deliverAt?.getTime(),
    steps: [],
    signals: [],
    readThrough: originalId(event),
  });
  if (data === undefined) view.defect = { name: 'InvalidInput', message: 'input: the data of the start is not JSON' };
  return view;
}

function storedView(name: RunName, event: RunEvent | undefined): RunView | undefined {
  if (event?.type === 'began') {
    const { job, record } = workerData<Began>(event, 'job') ?? {};
    if (job === undefined || record === undefined) return undefined;
    record.startedMs ??= event.timestamp.getTime();
    return { ...viewOf(name, event, record), phase: 'claimed', ownerId: job };
  }
  if (event?.type !== 'wait' && event?.type !== 'end') return undefined;
  const record = workerData<RunRecord>(event, 'readThrough');
  if (record === undefined) return undefined;
  if (event.type === 'wait') return viewOf(name, event, record);
  record.endedMs ??= event.timestamp.getTime();
  if (record.outcome?.ranMs !== undefined) record.startedMs ??= record.endedMs - record.outcome.ranMs;
  return { ...viewOf(name, event, record), phase: 'ended' };
}

function applyOwnEvent(view: RunView, event: RunEvent): void {
  const { record } = view;
  const began = event.type === 'began' && workerData<Began>(event, 'job');
  if (began) {
    view.phase = 'claimed';
    view.ownerId = began.job;
    record.startedMs ??= event.timestamp.getTime();
  } else if (event.type === 'admit') record.tags = event.tags;
  else if (event.type === 'step') {
    const { steps = [], progress, attempt } = workerData<StepChanges>(event, 'steps') ?? {};
    for (const step of steps) {
      const at = record.steps.findLastIndex(({ name }) => name === step.name);
      record.steps[at === -1 ? record.steps.length : at] = step;
    }
    if (progress !== undefined) record.progress = progress[0];
    record.fruitfulAttempt = attempt ?? record.fruitfulAttempt;
  }
}

/** Does nothing for another type of event, or for a message that the record has absorbed. */
export function applyMessage(view: RunView, event: RunEvent): void {
  const { type } = event;
  if ((type !== 'cancel' && type !== 'signal' && type !== 'child') || event.id <= view.record.readThrough) return;
  view.hasMessages = true;
  if (type === 'child') applyChild(view, workerData<ChildReport>(event, 'id'), event.timestamp.getTime());
  else if (type === 'signal') applySignal(view, foreignData(event)?.value, event.timestamp.getTime());
  else if (view.phase !== 'ended') view.cancel ??= { id: event.id, atMs: event.timestamp.getTime() };
}

function applySignal(view: RunView, data: unknown, atMs: number): void {
  const { name, value, deadlineMs: seenMs } = (data ?? {}) as Partial<Signal>;
  if (typeof name !== 'string' || view.record.signals.some(([known]) => known === name)) return;
  const deadlineMs = seenMs === undefined ? waitOf(view.record, name)?.wakeMs : seenMs;
  if (typeof deadlineMs === 'number' && atMs >= deadlineMs) return;
  const signal = [name, ...withValue(atMs, value)] as const;
  if (hasRoom(view, signal)) view.record.signals.push(signal);
  else view.defect ??= tooLarge(`the signal "${name}"`);
}

function applyChild(view: RunView, report: ChildReport | undefined, atMs: number): void {
  if (report === undefined) return;
  const { id, output, error } = report;
  const [key, , position] = id.split('.');
  const index = Number(position);
  const children = view.record.steps.findLast((step) => step.children?.key === key)?.children;
  if (children?.results[index] !== null || childId(children, index) !== id) return;
  if (children.failure === undefined) children.reportedMs = atMs;
  const result = withValue(children.round, output);
  if (error !== undefined) children.failure ??= error;
  else if (hasRoom(view, result)) children.results[index] = result;
  else children.failure ??= tooLarge(`the output of run ${id}`);
}

/**
 * Whether the record can also take a value. Measuring it for every value would take quadratic time, so this adds up the
 * values, and measures the record only if that sum is over the limit.
 */
export function hasRoom(view: RunView, value: unknown): boolean {
  const bytes = jsonBytes(value) + 1;
  view.bytes += bytes;
  if (view.bytes > TASK_LIMITS.recordBytes) view.bytes = jsonBytes(view.record) + bytes;
  return view.bytes <= TASK_LIMITS.recordBytes;
}
