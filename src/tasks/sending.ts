/** Sends a signal to a run, and says whether it counts. */
import { FlotillaError, invalidArgument } from '../base/index.ts';
import { changeRun, type Decision, ownEvents, reopening } from './change.ts';
import { runNotFound } from './describe.ts';
import { hasRoom, type RunView, stepNamed } from './fold.ts';
import { checkTagCount, isOwnTag, type RunName, runNamespace, TAGS, TASK_LIMITS, VALIDATED_KEY } from './layout.ts';
import {
  hasEnded,
  jsonBytes,
  runTooLarge,
  type Signal,
  type StartInput,
  type StepChanges,
  valueTooLarge,
} from './record.ts';
import { restartedRecord, signalsToKeep } from './restarts.ts';
import { foreignData, type NewRunEvent, type RunEvent, runEvent, workerData } from './run-events.ts';
import { handledSignals, keyOfSignal, knownSignal, type SignalCheck, signalAddress } from './signals.ts';
import { anyRecord, type LoadedRun, loadRun, type RunFilter, type RunStore } from './store.ts';

export interface Sending {
  /** The event that starts the run if it does not exist or has succeeded. The signal must have an id. */
  readonly start?: NewRunEvent | undefined;
  /** An earlier signal that the sender's schema refuses does not use up its name. */
  readonly check?: SignalCheck | undefined;
}

export function checkStepName(name: unknown, field = 'name'): void {
  if (typeof name !== 'string' || name === '' || name.length > TASK_LIMITS.stepNameLength)
    throw invalidArgument(`${field}: must be text of 1 to ${TASK_LIMITS.stepNameLength} characters`);
}

/** Throws INVALID_ARGUMENT. */
export function signalEvent(run: RunName, signal: Signal, tags: readonly string[]): NewRunEvent {
  checkStepName(signal.name);
  if (signal.id !== undefined) checkStepName(signal.id, 'id');
  if (jsonBytes(signal) > TASK_LIMITS.valueBytes) throw invalidArgument(valueTooLarge('the signal').message);
  return runEvent(run, 'signal', signal, signal.id === undefined ? tags : [...tags, signalTag(run, signal)]);
}

/** Finds a repetition even after a restart. It is FNV-1a, which a browser can compute too, so signals can share it. */
function signalTag({ task, id: runId }: RunName, { name, id }: Signal): string {
  let hash = 0x811c9dc5;
  for (const character of JSON.stringify([task, runId, name, id]))
    hash = Math.imul(hash ^ (character.codePointAt(0) ?? 0), 0x01000193);
  return TAGS.signal + (hash >>> 0).toString(16);
}

/**
 * A signal with an id is stored once, and this resolves with false only if the run has ended without it. Without an id,
 * it also resolves with false if the wait has a signal or has timed out.
 */
export async function signalRun(
  store: RunStore,
  run: RunName,
  signal: Signal,
  sending: Sending = {},
): Promise<boolean> {
  const { start, check } = sending;
  if (signal.id === undefined && start !== undefined)
    throw invalidArgument('start: needs an id for the signal, so that a repeated request does not start the run again');
  const sent = { ...signal, start: start && startInputOf(start) };
  signalEvent(run, sent, []);
  return signal.id === undefined ? await sendFirst(store, run, sent, check) : await enqueue(store, run, sent, start);
}

function startInputOf({ data, metadata }: NewRunEvent): StartInput {
  return { input: data && JSON.parse(data), isValidated: metadata?.[VALIDATED_KEY] === undefined ? undefined : true };
}

function requireRoom(view: RunView, signal: Signal): void {
  if (!hasRoom(view, jsonBytes(signal))) throw new FlotillaError('LIMIT_REACHED', runTooLarge('the signal').message);
}

async function enqueue(
  store: RunStore,
  name: RunName,
  signal: Signal,
  start: NewRunEvent | undefined,
): Promise<boolean> {
  const repetitions: RunFilter = { glob: [runNamespace(name)], tags: [signalTag(name, signal)] };
  const conflicts = [anyRecord(name, 'cancel'), repetitions];
  const starting = async (): Promise<Decision<boolean | undefined>> => {
    if (start === undefined) throw runNotFound(name);
    // A run that does not exist gives no basis, so that of a read before another look must do.
    const { events, basis } = await store.read(repetitions);
    const run = await loadRun(store, name);
    if (run?.view.record.isGone)
      return events.some((event) => isSame(event, signal))
        ? { result: true }
        : startingAgain({ ...run, basis }, signal, start);
    if (run !== undefined) return { result: undefined };
    return {
      result: true,
      write: { batches: [[start, signalEvent(name, signal, start.tags ?? [])]], conflicts, basis },
    };
  };
  const isStored = await changeRun(store, name, async (run) => {
    if (run === undefined) return await starting();
    const { view, basis } = run;
    const { record } = view;
    const { events } = await store.read(repetitions);
    const sinceId = record.forgottenThrough ?? record.startId;
    const counts = ({ id }: RunEvent): boolean => id > sinceId && (run.state !== 'succeeded' || id < view.recordId);
    if (events.some((event) => counts(event) && isSame(event, signal))) return { result: true };
    if (run.state === 'succeeded' && start !== undefined) return startingAgain(run, signal, start);
    if (run.outcome !== undefined) return { result: false };
    requireRoom(view, signal);
    return {
      result: true,
      write: {
        batches: [[signalEvent(name, signal, start ? tagsWith(start, record.tags) : record.tags)]],
        conflicts,
        basis,
      },
    };
  });
  return isStored ?? (await enqueue(store, name, signal, start));
}

function startingAgain(run: LoadedRun, signal: Signal, start: NewRunEvent): Decision<boolean> {
  const { view, basis } = run;
  const tags = tagsWith(start, signalsToKeep(view.record).length > 0 ? view.record.tags : []);
  const ended = { ...view.record, tags, parent: undefined, readThrough: basis.endId };
  const again = restartedRecord(ended, startInputOf(start), signalsToKeep(ended));
  return { result: true, write: reopening(run, again, signalEvent(view, signal, tags)) };
}

/** An erasure by a tag of either start must cover what the run takes from one to the other. */
function tagsWith({ tags = [] }: NewRunEvent, earlier: readonly string[]): string[] {
  const all = [...new Set([...earlier.filter(isOwnTag), ...tags])];
  checkTagCount(all, 'start.tags');
  return all;
}

function isSame(event: RunEvent, { name, id }: Signal): boolean {
  const stored = foreignData(event)?.value as Partial<Signal> | undefined;
  return stored?.name === name && stored.id === id;
}

async function sendFirst(
  store: RunStore,
  run: RunName,
  signal: Signal,
  check: SignalCheck | undefined,
): Promise<boolean> {
  const { name } = signal;
  const sent = await changeRun(store, run, (inspected) => {
    if (inspected === undefined) throw runNotFound(run);
    const { view, outcome, basis } = inspected;
    if (outcome === undefined && view.record.steps.some((step) => step.signal === name && !hasEnded(step)))
      throw invalidArgument(`id: is missing; the run waits for "${name}" again, and only signals with an id repeat`);
    const step = stepNamed(view, name);
    const wait = step?.kind === 'waitFor' ? step : undefined;
    const deadlineMs = wait?.wakeMs;
    const isOver = (wait !== undefined && hasEnded(wait)) || (deadlineMs !== undefined && deadlineMs <= view.recordMs);
    if (outcome !== undefined || isOver || hasFirstSignal(view, name, check)) return { result: undefined };
    requireRoom(view, signal);
    const batches = [[signalEvent(run, { ...signal, deadlineMs: deadlineMs ?? null }, view.record.tags)]];
    const write = { batches, conflicts: [anyRecord(run, 'cancel', 'signal')], basis };
    return { result: { deadlineMs, startAfter: basis.endId }, write };
  });
  if (sent === undefined) return false;
  // A step can have recorded the timeout since the read. If steps were conflicts, a busy run would starve its senders.
  const query = { ...ownEvents(run, ['step', 'signal']), startAfter: sent.startAfter };
  const { events } = await store.read(query).catch((cause: unknown) => {
    throw new FlotillaError('OUTCOME_UNKNOWN', 'the signal is stored, but may have missed its timeout', { cause });
  });
  for (const event of events) {
    // If no worker runs, only the signal's own timestamp shows that the wait has timed out.
    if (event.type === 'signal') return event.timestamp.getTime() < (sent.deadlineMs ?? Number.POSITIVE_INFINITY);
    if (endsWait(event, name)) return false;
  }
  return true;
}

function hasFirstSignal({ record }: RunView, name: string, check: SignalCheck | undefined): boolean {
  const handled = handledSignals(record.steps);
  return record.signals.map(knownSignal).some((signal) => {
    if (signal.name !== name || signal.id !== undefined) return false;
    const reason = handled.get(signalAddress(name, keyOfSignal(signal)));
    return (reason ?? (signal.isValidated ? undefined : check?.(signal))) === undefined;
  });
}

function endsWait(event: RunEvent, name: string): boolean {
  const { steps = [] } = workerData<StepChanges>(event, 'steps') ?? {};
  return steps.some((step) => step.name === name && step.kind === 'waitFor' && hasEnded(step));
}
