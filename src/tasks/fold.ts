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
 * while that is unfinished. So the owning job always keeps a whole record, and everything after it. A large record is
 * stored in another form: see base.ts.
 *
 * Only this file changes a view, and only for an event that is stored. A worker folds its own writes once they are
 * acknowledged, so its view is always what another worker would read.
 */
import { type Base, NO_CONTENT, readBase, type ShortRecord } from './base.ts';
import { childId } from './children.ts';
import { isExtended, withoutMarker } from './extended-form.ts';
import {
  DELAY_KEY,
  isDueCopy,
  isOwnTag,
  originalId,
  parentOf,
  queueTags,
  type RunName,
  TASK_LIMITS,
  VALIDATED_KEY,
} from './layout.ts';
import {
  type Began,
  type ChildReport,
  type Children,
  hasEnded,
  jsonBytes,
  type RunError,
  type RunRecord,
  runTooLarge,
  type Signal,
  type StepChanges,
  type StepRecord,
  valueItems,
  valueTooLarge,
} from './record.ts';
import { foreignData, type RunEvent, workerData } from './run-events.ts';
import { type KnownSignal, keyOfSignal, knownSignal, signalAddress, signalNameOf } from './signals.ts';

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
  /** The base that the next record can name, and the time at which it was stored. */
  readonly base: Base | undefined;
  readonly baseMs: number;
  /** About the size of the record. See {@link hasRoom}. */
  readonly bytes: number;
  /** About the size of the events from the base on, which every reader gets. */
  readonly readBytes: number;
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
  /** The positions of the signals by address. Built on first use. */
  signalPositions: Map<string, number> | undefined;
  /** By the key of a step's children, the size of their outputs. Measured on first use. */
  outputBytes: Map<string, number> | undefined;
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
  while (view === undefined && at > 0) view = storedView(name, events, --at);
  // A second start of a run does nothing, so only the first counts.
  const start = events.find(({ type }) => type === 'start');
  // Only the original has the time at which a delayed run was started.
  view ??= start && startView(name, start, given.find(({ id }) => id === originalId(start)) ?? start);
  if (view === undefined) return undefined;
  for (const event of events.slice(at)) if (originalId(event) > view.recordId) applyEvent(view, event);
  applyMessages(view, events, endId);
  // A due copy is read beside its original.
  view.readBytes += RECORD_EVENT_BYTES * given.filter(({ type }) => type === 'wait' || type === 'began').length;
  if (view.base !== undefined && !view.defect && view.record.steps.some(lacksSignal.bind(undefined, view)))
    view.record.isDamaged = true;
  if (view.record.isDamaged) view.defect = { name: 'Erased', message: "a part of the run's record was erased" };
  return view;
}

/** The handler would otherwise take the wait for one that has timed out. */
function lacksSignal(view: RunView, step: StepRecord): boolean {
  return step.kind === 'waitFor' && step.value !== undefined && !signalKeyed(view, signalNameOf(step), step.value);
}

/** About the size of a short record with its event. */
const RECORD_EVENT_BYTES = 500;

function viewOf(name: RunName, event: RunEvent, stored: RunRecord, bytes: number): Folded {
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
    base: undefined,
    baseMs: 0,
    bytes,
    readBytes: 0,
    positions: undefined,
    signalPositions: undefined,
    outputBytes: undefined,
  };
}

function startView(name: RunName, event: RunEvent, original: RunEvent): Folded {
  const data = foreignData(event);
  const { metadata } = event;
  const createdMs = original.timestamp.getTime();
  const delayMs = Number(metadata.get(DELAY_KEY));
  const record: RunRecord = {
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
  };
  const view = viewOf(name, event, record, data?.length ?? 0);
  // The first attempt can call the handler without a claim.
  view.fruitlessAttempts.add(1);
  if (data === undefined) view.defect = { name: 'InvalidInput', message: 'input: the data of the start is not JSON' };
  return view;
}

/** Returns the view as of the event at this position, if that has a record. */
function storedView(name: RunName, events: readonly RunEvent[], at: number): Folded | undefined {
  const event = events[at];
  if (event?.type !== 'began' && event?.type !== 'wait' && event?.type !== 'end') return undefined;
  const began = event.type === 'began' ? workerData<Began>(event, 'job') : undefined;
  const stored = event.type === 'began' ? began?.record : workerData<RunRecord | ShortRecord>(event, 'readThrough');
  if (stored === undefined) return undefined;
  const view =
    'base' in stored ? basedView(name, events, event, stored) : viewOf(name, event, stored, event.text().length);
  const { record } = view;
  if (began !== undefined) applyClaim(view, began, event.timestamp.getTime());
  if (event.type !== 'end') return view;
  record.endedMs ??= event.timestamp.getTime();
  if (record.outcome?.ranMs !== undefined) record.startedMs ??= record.endedMs - record.outcome.ranMs;
  view.phase = 'ended';
  return view;
}

/** The steps that a short record adds are in the event that follows it, which is applied later. */
function basedView(name: RunName, events: readonly RunEvent[], event: RunEvent, short: ShortRecord): Folded {
  const { base, endedSteps, ...fields } = short;
  const damaged = (isGone?: true): Folded =>
    viewOf(name, event, { ...fields, ...NO_CONTENT, steps: [], signals: [], isDamaged: true, isGone }, 0);
  const [content, first, length = 0] = readBase(base, events) ?? [];
  if (content === undefined || first === undefined) return damaged(event.type === 'end' || undefined);
  const view = viewOf(name, event, { ...fields, ...content }, length);
  Object.assign(view, { base, baseMs: first.timestamp.getTime(), readBytes: length, isExtended: true });
  const steps = events.filter(({ id, type }) => type === 'step' && id > first.id);
  for (const step of steps) if (step.id < view.recordId) applyEvent(view, step);
  const following = steps.find(({ id }) => id > view.recordId);
  const added = (following && workerData<StepChanges>(following, 'steps')?.steps) ?? [];
  return [...view.record.steps, ...added].filter(hasEnded).length < endedSteps ? damaged() : view;
}

function applyEvent(view: Folded, event: RunEvent): void {
  const { id, type, tags } = event;
  const atMs = event.timestamp.getTime();
  if (type === 'admit') applyWrite(view, { type, tags }, id, atMs);
  if (type !== 'began' && type !== 'step') return;
  const { value, length = 0 } = foreignData(event) ?? {};
  // See `workerData`.
  const data = value as (Began & StepChanges) | undefined;
  if ((type === 'began' ? data?.job : data?.steps) === undefined || data === undefined) return;
  applyWrite(view, { type, data }, id, atMs);
  view.readBytes += length;
  if (type === 'step' && data.steps.some(hasEnded)) view.bytes += length;
}

/** Lets the worker's next records name a base that it has just stored. */
export function adoptBase(view: RunView, base: Base): void {
  Object.assign(view, { base, baseMs: Number.POSITIVE_INFINITY, readBytes: 0 });
}

/** Applies a worker's write, which was stored with this id and time. */
export function applyWrite(given: RunView, write: OwnWrite, id: string, atMs: number): void {
  const view = given as Folded;
  if (write.type === 'admit') view.record.tags = write.tags;
  else if (write.type === 'step') applyChanges(view, write.data);
  else {
    const { record } = write.data;
    if (record !== undefined) {
      const isNew = view.base !== undefined || isExtended(record);
      Object.assign(view, { record, recordId: id, isExtended: isNew, positions: undefined });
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

function applyChanges(view: Folded, { steps, progress }: StepChanges): void {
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

/** The signal of this name that has this key. */
export function signalKeyed(view: RunView, name: string, key: unknown): KnownSignal | undefined {
  const signal = view.record.signals[signalPositionsIn(view as Folded).get(signalAddress(name, key)) ?? -1];
  return signal && knownSignal(signal);
}

function signalPositionsIn(view: Folded): Map<string, number> {
  const { signals } = view.record;
  view.signalPositions ??= new Map(
    signals.map(([name, , , marks = {}], at) => [signalAddress(name, keyOfSignal(marks)), at]),
  );
  return view.signalPositions;
}

/** Applies the messages among the events of a read that ended at `endId`, except those that the view has. */
export function applyMessages(given: RunView, events: readonly RunEvent[], endId: string): void {
  const view = given as Folded;
  const reported = new Set<FoldedChildren | undefined>();
  for (const event of events) {
    const { id, type } = event;
    if (type !== 'cancel' && type !== 'signal' && type !== 'child') continue;
    const { readThrough } = type === 'cancel' ? view.record : (view.base ?? view.record);
    if (id <= readThrough || id <= view.seenThrough) continue;
    if (id > view.record.readThrough) view.messages++;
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
  const { value: data, length = 0 } = foreignData(event) ?? {};
  const { name, value, deadlineMs: seenMs, id, types, accepted, isValidated, start } = (data ?? {}) as Partial<Signal>;
  if (typeof name !== 'string' || (id !== undefined && (typeof id !== 'string' || id === ''))) return;
  if (view.record.outcome?.state === 'succeeded' && event.id > view.record.readThrough) return;
  const atMs = event.timestamp.getTime();
  const first = signalKeyed(view, name, id);
  const step = stepNamed(view, name);
  const wait = id === undefined && step?.kind === 'waitFor' ? step : undefined;
  const deadlineMs = seenMs === undefined ? wait?.wakeMs : seenMs;
  if (id === undefined && typeof deadlineMs === 'number' && atMs >= deadlineMs) return;
  // After a cancellation, a record can have signals that are read again.
  if (first !== undefined && (id !== undefined || first.atMs === atMs || signalKeyed(view, name, event.id))) return;
  const tags = [...event.tags.filter(isOwnTag), ...queueTags(event.tags)];
  // A final output would reach the handler without passing its schema.
  const annotations = { types, accepted: accepted?.isFinal ? undefined : accepted };
  const marks = { ...annotations, id, spareId: first && event.id, isValidated, start: start && { ...start, tags } };
  view.readBytes += length;
  if (view.defect !== undefined || !hasRoom(view, length)) view.defect ??= runTooLarge(`the signal "${name}"`);
  else {
    signalPositionsIn(view).set(signalAddress(name, keyOfSignal(marks)), view.record.signals.length);
    view.record.signals.push([name, atMs, ...valueItems(value, marks)]);
  }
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
    const { output, types, accepted } = report;
    const result = [children.round, ...valueItems(output, { types, accepted })] as const;
    view.defect ??= addOutput(view, children, jsonBytes(result), report.id);
    if (view.defect === undefined) children.results[index] = result;
  } else if (children.reopen !== undefined || event.id <= (children.reopenedThrough ?? '')) return undefined;
  else {
    if (children.failure === undefined || children.failed === undefined) children.failed = [];
    children.failure ??= report.error;
    children.failed.push(index);
  }
  children.reportedMs = event.timestamp.getTime();
  return children;
}

/** The outputs of one step are one value. Returns the limit that they pass. */
function addOutput(view: Folded, { key, results }: Children, bytes: number, id: string): RunError | undefined {
  view.outputBytes ??= new Map();
  const sum = (view.outputBytes.get(key) ?? jsonBytes(results)) + bytes - 'null'.length;
  view.outputBytes.set(key, sum);
  view.readBytes += bytes;
  if (sum > TASK_LIMITS.valueBytes) return valueTooLarge(`the output of run ${id}, together with its siblings,`);
  return hasRoom(view, bytes) ? undefined : runTooLarge(`the output of run ${id}`);
}

/**
 * Whether the record can also take a value of this size. Measuring it for every value would take quadratic time, so
 * this adds up the values, and measures the record only if that sum is over the limit.
 */
export function hasRoom(given: RunView, bytes: number): boolean {
  const view = given as Folded;
  view.bytes += bytes;
  if (view.bytes > TASK_LIMITS.recordBytes) view.bytes = jsonBytes(view.record) + bytes;
  return view.bytes <= TASK_LIMITS.recordBytes;
}
