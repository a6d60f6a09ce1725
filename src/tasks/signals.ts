/**
 * Says which signal a wait takes. Signals with an id queue, and each wait of their name takes the next. Without an id,
 * only the first of a name counts, and only for the first wait, because a repeated request could not be told apart.
 */
import type { RunRecord, SignalMarks, StepRecord, StoredValue } from './record.ts';

export interface KnownSignal extends StoredValue, SignalMarks {
  readonly name: string;
  readonly atMs: number;
}

/** Returns why the task's schema refuses a signal. */
export type SignalCheck = (signal: KnownSignal) => string | undefined;

export function knownSignal([name, atMs, value, marks]: RunRecord['signals'][number]): KnownSignal {
  return { name, atMs, value, ...marks };
}

/** What a wait records as its `value`. It tells the signals of one name apart. */
export function keyOfSignal({ id, spareId }: SignalMarks): string | true {
  return id ?? spareId ?? true;
}

export function signalAddress(name: string, key: unknown): string {
  return `${name.length} ${name} ${typeof key === 'string' ? key : ''}`;
}

export function signalNameOf({ name, signal = name }: StepRecord): string {
  return signal;
}

/** By address, the signals that a wait has taken, and those that it has refused, with the reason. */
export function handledSignals(steps: Iterable<StepRecord>): Map<string, string | undefined> {
  const handled = new Map<string, string | undefined>();
  for (const step of steps) {
    if (step.kind !== 'waitFor') continue;
    const name = signalNameOf(step);
    for (const [key, reason] of step.refused ?? []) handled.set(signalAddress(name, key), reason);
    if (step.value !== undefined) handled.set(signalAddress(name, step.value), undefined);
  }
  return handled;
}

export function unreadSignals({ steps, signals }: RunRecord): RunRecord['signals'] {
  if (signals.length === 0) return signals;
  const handled = handledSignals(steps);
  return signals.filter(([name, , , marks = {}]) => !handled.has(signalAddress(name, keyOfSignal(marks))));
}

export interface Choice {
  /** The wait, with the invalid signals that precede the chosen one. */
  readonly wait: StepRecord;
  readonly signal?: KnownSignal;
  /** The sender's schema has accepted the signal and this worker's does not, so it is left to another worker. */
  readonly isDisputed?: boolean;
}

/** Finds the next signal of an open wait. One that has been disputed since `givenUpMs` counts as invalid. */
export function nextSignal(run: RunRecord, wait: StepRecord, check: SignalCheck, givenUpMs: number): Choice {
  const { startedMs, wakeMs = Number.POSITIVE_INFINITY } = wait;
  const refused = new Map(wait.refused);
  const changed = (): StepRecord =>
    refused.size > (wait.refused?.length ?? 0) ? { ...wait, refused: [...refused] } : wait;
  for (const signal of unreadSignals(run).values().map(knownSignal)) {
    if (signal.name !== signalNameOf(wait) || refused.has(keyOfSignal(signal))) continue;
    // A late one is left for the next wait. Without an id, the fold has dropped it.
    const isInTime = signal.atMs < wakeMs || wakeMs === startedMs;
    if (signal.id === undefined ? wait.signal !== undefined : !isInTime) continue;
    const reason = check(signal);
    if (reason === undefined || (signal.isValidated && Math.max(signal.atMs, startedMs) > givenUpMs))
      return { wait: changed(), signal, isDisputed: reason !== undefined };
    refused.set(keyOfSignal(signal), reason);
  }
  return { wait: changed() };
}
