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
 *
 * Only this file changes a view, and only for an event that is stored. A worker folds its own writes once they are
 * acknowledged, so its view is always what another worker would read.
 */
import { childId } from './children.ts';
import { withoutMarker } from './extended-form.ts';
import { DELAY_KEY, isDueCopy, originalId, parentOf, type RunName, TASK_LIMITS, VALIDATED_KEY } from './layout.ts';
import {
  type Began,
  type ChildReport,
  type Children,
  hasEnded,
  jsonBytes,
  outputOf,
  type RunError,
  type RunRecord,
  type Signal,
  type StepChanges,
  type StepRecord,
  tooLarge,
  valueItems,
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

export interface RunView extends RunName {
  readonly record: RunRecord;
  /** The event that has the newest whole record. */
  readonly recordId: string;
  /** The due copy of that event, if it is a timer that has one. */
  readonly dueCopyId: string | undefined;
  /** The time of that copy, or else of that event. The cluster's clock has reached it. */
  readonly recordMs: number;
  /** Whether that event has the form that keeps workers of 0.9.0 away. See extended-form.ts. */
  readonly isExtended: boolean;
  /** `waiting`: the owner is a timer, from which a message can take the run. */
  readonly phase: 'queued' | 'waiting' | 'claimed' | 'ended';
  /** The job that runs the handler next. */
  readonly ownerId: string;
  /** The attempts of that job that have claimed the run since it last recorded the outcome of a step. */
  readonly fruitlessAttempts: ReadonlySet<number>;
  /** The view has every message up to this event id. */
  readonly seenThrough: string;
  /** The number of messages that were applied to the stored record. */
  readonly messages: number;
  /** The `cancel` event of a run whose `end` is not written yet. */
  readonly cancel?: { readonly id: string; readonly atMs: number };
  /** Why the run must fail instead of running. */
  readonly defect?: RunError | undefined;
}

type Mutable<Value> = { -readonly [Key in keyof Value]: Value[Key] };

/** A view as this file sees it. */
interface Folded extends Mutable<RunView> {
  record: Mutable<Omit<RunRecord, 'steps' | 'signals'>> & {
    steps: StepRecord[];
    signals: RunRecord['signals'][number][];
  };
  fruitlessAttempts: Set<number>;
  /** At least the size of the record. See {@link hasRoom}. */
  bytes: number;
  /** The positions of the steps by name, and of those with children by their key. Built on first use. */
  positions: { readonly byName: Map<string, number>; readonly byKey: Map<string, number> } | undefined;
}

type FoldedChildren = Mutable<Omit<Children, 'results' | 'failed'>> & {
  results: Children['results'][number][];
  failed?: number[] | undefined;
};

/** An event that a worker writes while it keeps the run. */
export type OwnWrite =
  | { readonly type: 'began'; readonly data: Began }
  | { readonly type: 'step'; readonly data: StepChanges }
  | { readonly type: 'admit'; readonly tags: readonly string[] };

/** `endId` is the end of the read. Returns undefined if the events contain no record, as after an erasure. */
export function foldRun(name: RunName, given: readonly RunEvent[], endId: string): RunView | undefined {
  // A due copy replaces its original, and counts at its position.
  const byId = new Map(given.map((event) => [originalId(event), event]));
  const events = [...byId].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, event]) => event);
  let view: Folded | undefined;
  let at = events.length;
  while (view === undefined && at > 0) view = storedView(name, events[--at]);
  // A second start of a run does nothing, so only the first counts.
  const start = events.find(({ type }) => type === 'start');
  // Only the original has the time at which a delayed run was started.
  view ??= start && startView(name, start, given.find(({ id }) => id === originalId(start)) ?? start);
  if (view === undefined) return undefined;
  for (const event of events.slice(at)) {
    const write = originalId(event) > view.recordId ? writeIn(event) : undefined;
    if (write !== undefined) applyWrite(view, write, event.id, event.timestamp.getTime());
  }
  applyMessages(view, events, endId);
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

function viewOf(name: RunName, event: RunEvent, stored: RunRecord): Folded {
  const recordId = originalId(event);
  const record = withoutMarker(stored) as Folded['record'];
  return {
    task: name.task,
    id: name.id,
    record,
    recordId,
    dueCopyId: isDueCopy(event) ? event.id : undefined,
    recordMs: event.timestamp.getTime(),
    isExtended: record !== stored,
    phase: event.deliverAt !== undefined || isDueCopy(event) ? 'waiting' : 'queued',
    ownerId: recordId,
    fruitlessAttempts: new Set(),
    seenThrough: '',
    messages: 0,
    bytes: Number.POSITIVE_INFINITY,
    positions: undefined,
  };
}

function startView(name: RunName, event: RunEvent, original: RunEvent): Folded {
  const data = foreignData(event);
  const { metadata } = event;
  const createdMs = original.timestamp.getTime();
  const delayMs = Number(metadata.get(DELAY_KEY));
  const view = viewOf(name, event, {
    startId: originalId(event),
    input: data?.value,
    isValidated: metadata.has(VALIDATED_KEY) || undefined,
    tags: event.tags,
    parent: parentOf(metadata),
    traceparent: metadata.get('traceparent'),
    createdMs,
    notBeforeMs: Number.isSafeInteger(delayMs) ? createdMs + delayMs : original.deliverAt?.getTime(),
    steps: [],
    signals: [],
    readThrough: originalId(event),
  });
  // The first attempt can call the handler without a claim.
  view.fruitlessAttempts.add(1);
  if (data === undefined) view.defect = { name: 'InvalidInput', message: 'input: the data of the start is not JSON' };
  return view;
}

function storedView(name: RunName, event: RunEvent | undefined): Folded | undefined {
  if (event?.type === 'began') {
    const began = workerData<Began>(event, 'job');
    if (began?.record === undefined) return undefined;
    const view = viewOf(name, event, began.record);
    applyClaim(view, began, event.timestamp.getTime());
    return view;
  }
  if (event?.type !== 'wait' && event?.type !== 'end') return undefined;
  const stored = workerData<RunRecord>(event, 'readThrough');
  if (stored === undefined) return undefined;
  const view = viewOf(name, event, stored);
  if (event.type === 'wait') return view;
  const { record } = view;
  record.endedMs ??= event.timestamp.getTime();
  if (record.outcome?.ranMs !== undefined) record.startedMs ??= record.endedMs - record.outcome.ranMs;
  view.phase = 'ended';
  return view;
}

function writeIn(event: RunEvent): OwnWrite | undefined {
  const { type, tags } = event;
  if (type === 'admit') return { type, tags };
  const began = type === 'began' && workerData<Began>(event, 'job');
  if (began) return { type: 'began', data: began };
  const changes = type === 'step' && workerData<StepChanges>(event, 'steps');
  return changes ? { type: 'step', data: changes } : undefined;
}

/** Applies a worker's write, which was stored with this id and time. */
export function applyWrite(given: RunView, write: OwnWrite, id: string, atMs: number): void {
  const view = given as Folded;
  if (write.type === 'admit') view.record.tags = write.tags;
  else if (write.type === 'step') applyChanges(view, write.data);
  else {
    const stored = write.data.record;
    if (stored !== undefined) {
      const record = withoutMarker(stored) as Folded['record'];
      Object.assign(view, { record, recordId: id, isExtended: record !== stored, positions: undefined });
      view.fruitlessAttempts.clear();
    }
    applyClaim(view, write.data, atMs);
  }
}

function applyClaim(view: Folded, { job, attempt }: Began, atMs: number): void {
  view.phase = 'claimed';
  view.ownerId = job;
  view.record.startedMs ??= atMs;
  if (attempt !== undefined) view.fruitlessAttempts.add(attempt);
}

function applyChanges(view: Folded, { steps, progress, reports }: StepChanges): void {
  const { record } = view;
  const { byName, byKey } = positionsIn(view);
  for (const step of steps) {
    const at = byName.get(step.name) ?? record.steps.length;
    byName.set(step.name, at);
    if (step.children !== undefined) byKey.set(step.children.key, at);
    if (hasEnded(step) || step.failures !== record.steps[at]?.failures) view.fruitlessAttempts.clear();
    record.steps[at] = step;
  }
  if (progress !== undefined) record.progress = progress[0];
  if (reports !== undefined) record.reports = reports;
}

function positionsIn(view: Folded): NonNullable<Folded['positions']> {
  const { steps } = view.record;
  view.positions ??= {
    byName: new Map(steps.map(({ name }, at) => [name, at])),
    byKey: new Map(steps.flatMap(({ children }, at) => (children === undefined ? [] : [[children.key, at]]))),
  };
  return view.positions;
}

/** The position of a step in the record. */
export function positionOf(view: RunView, name: string): number | undefined {
  return positionsIn(view as Folded).byName.get(name);
}

export function stepNamed(view: RunView, name: string): StepRecord | undefined {
  return view.record.steps[positionOf(view, name) ?? -1];
}

/** Applies the messages among the events of a read that ended at `endId`, except those that the view has. */
export function applyMessages(given: RunView, events: readonly RunEvent[], endId: string): void {
  const view = given as Folded;
  const reported = new Set<FoldedChildren | undefined>();
  for (const event of events) {
    const { id, type } = event;
    if (type !== 'cancel' && type !== 'signal' && type !== 'child') continue;
    if (id <= view.record.readThrough || id <= view.seenThrough) continue;
    view.messages++;
    if (type === 'child') reported.add(applyReport(view, event));
    else if (type === 'signal') applySignal(view, event);
    else if (view.phase !== 'ended') view.cancel ??= { id, atMs: event.timestamp.getTime() };
  }
  // A failure can be reported twice, and a child that an operator has retried can succeed after it.
  for (const children of reported) {
    if (children?.failure === undefined || children.failed === undefined) continue;
    children.failed = [...new Set(children.failed)].filter((index) => children.results[index] === null);
    if (children.failed.length === 0) children.failure = undefined;
  }
  if (endId > view.seenThrough) view.seenThrough = endId;
}

function applySignal(view: Folded, event: RunEvent): void {
  const { name, deadlineMs: seenMs, ...value } = (foreignData(event)?.value ?? {}) as Partial<Signal>;
  if (typeof name !== 'string' || view.record.signals.some(([known]) => known === name)) return;
  const atMs = event.timestamp.getTime();
  const step = stepNamed(view, name);
  const deadlineMs = seenMs === undefined && step?.kind === 'waitFor' ? step.wakeMs : seenMs;
  if (typeof deadlineMs === 'number' && atMs >= deadlineMs) return;
  const signal = [name, atMs, ...valueItems(value)] as const;
  if (view.defect === undefined && hasRoom(view, signal)) view.record.signals.push(signal);
  else view.defect ??= tooLarge(`the signal "${name}"`);
}

/** Returns the children that the report has changed. */
function applyReport(view: Folded, event: RunEvent): FoldedChildren | undefined {
  const report = workerData<ChildReport>(event, 'id');
  if (report === undefined) return undefined;
  const [key = '', , position] = report.id.split('.');
  const index = Number(position);
  const children = view.record.steps[positionsIn(view).byKey.get(key) ?? -1]?.children as FoldedChildren | undefined;
  if (children?.results[index] !== null || childId(children, index) !== report.id) return undefined;
  if (report.error === undefined) {
    const result = [children.round, ...valueItems(outputOf(report))] as const;
    if (view.defect === undefined && hasRoom(view, result)) children.results[index] = result;
    else view.defect ??= tooLarge(`the output of run ${report.id}`);
  } else if (children.reopen !== undefined || event.id <= (children.reopenedThrough ?? '')) return undefined;
  else {
    if (children.failure === undefined || children.failed === undefined) children.failed = [];
    children.failure ??= report.error;
    children.failed.push(index);
  }
  children.reportedMs = event.timestamp.getTime();
  return children;
}

/**
 * Whether the record can also take a value. Measuring it for every value would take quadratic time, so this adds up the
 * values, and measures the record only if that sum is over the limit.
 */
export function hasRoom(given: RunView, value: unknown): boolean {
  const view = given as Folded;
  const bytes = jsonBytes(value) + 1;
  view.bytes += bytes;
  if (view.bytes > TASK_LIMITS.recordBytes) view.bytes = jsonBytes(view.record) + bytes;
  return view.bytes <= TASK_LIMITS.recordBytes;
}
