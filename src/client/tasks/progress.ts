/** Follows the values of `step.progress()`, which are in a run's `step` events. */
import { hasCode, invalidArgument } from '../../base/index.ts';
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
import type { ReadOptions } from '../read/read-options.ts';
import { storeOf, type TaskClient } from './client-store.ts';

export interface ProgressOptions extends CallOptions {
  /** The `cursor` of the last value that the caller has. Default: from the first value that is retained. */
  readonly after?: string | undefined;
}

export interface ProgressUpdate {
  readonly value: unknown;
  readonly cursor: string;
}

/** No event shows that a run was erased, or that an operator has ended its job. So a follower looks this often. */
const CHECK_MS = 60_000;

export async function* followProgress(
  client: TaskClient,
  run: RunName,
  { after, signal }: ProgressOptions,
): AsyncGenerator<ProgressUpdate, void, undefined> {
  const [, cursorId, seen = -1] = after === undefined ? [] : (/^(\d{25})-(\d+)$/.exec(after) ?? refuseCursor(after));
  const store = storeOf(client, signal);
  let position: ReadOptions = { startAt: cursorId };
  for (;;) {
    const query = { ...ownEvents(run, ['step', 'end', 'cancel']), ...position, signal };
    const isOver = await hasEnded(store, run);
    const gone = new AbortController();
    const check = async (): Promise<void> => {
      if (await hasEnded(store, run).catch((error: unknown) => hasCode(error, 'NOT_FOUND'))) gone.abort();
    };
    const stop = signal === undefined ? gone.signal : AbortSignal.any([gone.signal, signal]);
    const events = isOver ? client.read(query) : client.tail({ ...query, signal: stop });
    const checks = setInterval(check, CHECK_MS).unref();
    try {
      for await (const event of events) {
        position = { startAfter: event.id };
        // An end is not the last if the run has been retried or started again since.
        if (event.type !== 'step' && !isOver) break;
        const { earlier = [], progress } = (event.type === 'step' && workerData<StepChanges>(event, 'progress')) || {};
        for (const [at, [value]] of (progress === undefined ? [] : [...earlier, progress]).entries())
          if (event.id !== cursorId || at > Number(seen)) yield { value, cursor: `${event.id}-${at}` };
      }
    } catch (error) {
      if (isOver || !gone.signal.aborted || signal?.aborted) throw error;
    } finally {
      clearInterval(checks);
    }
    if (isOver) return;
  }
}

function refuseCursor(after: string): never {
  throw invalidArgument(`after: ${JSON.stringify(after.slice(0, 100))} is not a cursor of progress()`);
}

async function hasEnded(store: RunStore, name: RunName): Promise<boolean> {
  const run = await inspectRun(store, name);
  if (run === undefined) throw runNotFound(name);
  return run.outcome !== undefined;
}
