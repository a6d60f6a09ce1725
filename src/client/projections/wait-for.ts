import { FlotillaError } from '../../base/index.js';
import { BackOff, type ClientContext } from '../connection/retry-state.js';
import { pause } from '../connection/signals.js';
import { counterOf, getStatus, type Status, unhandledEvent } from './projection-info.js';
import type { ProjectionWaitOptions } from './projection-options.js';

/** Waits until a projection has handled all matching events up to a 25-digit id, or up to the current end. */
export async function waitFor(
  context: ClientContext,
  name: string,
  id: string | undefined,
  { timeoutMs = context.timeoutMs, signal, onProgress }: ProjectionWaitOptions,
): Promise<void> {
  const backOff = new BackOff();
  let deadlineMs = performance.now() + timeoutMs;
  let status = await statusOnceCreated(context, name, deadlineMs, signal);
  let target = await targetOf(context, status, id, signal);
  for (;;) {
    const { checkpoint, generation } = status;
    onProgress?.({ position: Math.min(counterOf(checkpoint), counterOf(target)), end: counterOf(target) });
    if (status.pending === '' && checkpoint >= target) return;
    if (performance.now() >= deadlineMs) throw stalled(status, timeoutMs);
    if (target === '') await pause(backOff.nextMs(), [context.closing, signal]);
    status = await getStatus(context, name, signal, target);
    if (status.checkpoint !== checkpoint) deadlineMs = performance.now() + timeoutMs;
    if (status.generation !== generation) target = await targetOf(context, status, id, signal);
  }
}

/** Returns the checkpoint to wait for. If the filter skips the event `id`, the checkpoint need not reach it. */
async function targetOf(context: ClientContext, status: Status, id?: string, signal?: AbortSignal): Promise<string> {
  const { first } = context.incarnation;
  if (first !== '' && first !== status.incarnation)
    throw new FlotillaError(
      'POSITION_MISMATCH',
      `projection "${status.name}" and this client use different incarnations; the stream was recreated or restored`,
    );
  if (id !== undefined && status.checkpoint >= id) return id;
  return (await unhandledEvent(context, status, { backwards: true, endAt: id, signal }))?.id ?? status.checkpoint;
}

/** Retries on NOT_FOUND until the deadline, because the first instance may still be starting. */
async function statusOnceCreated(
  context: ClientContext,
  name: string,
  deadlineMs: number,
  signal?: AbortSignal,
): Promise<Status> {
  for (const backOff = new BackOff(); ; await pause(backOff.nextMs(), [context.closing, signal])) {
    try {
      return await getStatus(context, name, signal);
    } catch (error) {
      if (!(error instanceof FlotillaError) || error.code !== 'NOT_FOUND' || performance.now() >= deadlineMs)
        throw error;
    }
  }
}

function stalled({ name, instance }: Status, timeoutMs: number): FlotillaError {
  const hint = instance === '' ? 'no instance is active' : `the active instance is ${instance}`;
  return new FlotillaError('DEADLINE_EXCEEDED', `projection "${name}" made no progress for ${timeoutMs} ms; ${hint}`);
}
