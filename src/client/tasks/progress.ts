/** Follows the values of `step.progress()`, which are in a run's `step` events. */
import { invalidArgument } from '../../base/index.ts';
import {
  inspectRun,
  ownEvents,
  type RunName,
  type RunStore,
  runNotFound,
  type StepChanges,
  workerData,
} from '../../tasks/index.ts';
import type { CallOptions } from '../connection/signals.ts';
import { storeOf, type TaskClient } from './client-store.ts';

export interface ProgressOptions extends CallOptions {
  /** The `cursor` of the last value that the caller has. Default: from the first value that is retained. */
  readonly after?: string | undefined;
}

export interface ProgressUpdate {
  readonly value: unknown;
  readonly cursor: string;
}

export async function* followProgress(
  client: TaskClient,
  run: RunName,
  { after, signal }: ProgressOptions,
): AsyncGenerator<ProgressUpdate, void, undefined> {
  const [, startAt, seen = -1] = after === undefined ? [] : (/^(\d{25})-(\d+)$/.exec(after) ?? refuseCursor(after));
  const store = storeOf(client, signal);
  let endId = await finalEventOf(store, run);
  const query = { ...ownEvents(run, ['step', 'end', 'cancel']), startAt, signal };
  // A run that has ended may have no event that says so, and then a tail would never return.
  const events = endId === undefined ? client.tail(query) : client.read(query);
  for await (const event of events) {
    if (event.type !== 'step') {
      // An end is not the last if the run has been retried or started again since.
      if (endId === undefined || event.id >= endId) endId = await finalEventOf(store, run);
      if (endId !== undefined && event.id >= endId) return;
      continue;
    }
    const { earlier = [], progress } = workerData<StepChanges>(event, 'progress') ?? {};
    for (const [at, [value]] of (progress === undefined ? [] : [...earlier, progress]).entries())
      if (event.id !== startAt || at > Number(seen)) yield { value, cursor: `${event.id}-${at}` };
  }
}

function refuseCursor(after: string): never {
  throw invalidArgument(`after: ${JSON.stringify(after.slice(0, 100))} is not a cursor of progress()`);
}

/** Returns undefined if the run is open. */
async function finalEventOf(store: RunStore, name: RunName): Promise<string | undefined> {
  const run = await inspectRun(store, name);
  if (run === undefined) throw runNotFound(name);
  return run.outcome && (run.view.cancel?.id ?? run.view.recordId);
}
