import { FlotillaError } from '../../base/index.js';
import { parseEventId } from '../../event/index.js';
import { proto } from '../../wire/index.js';
import { callWithRetry } from '../connection/call-with-retry.js';
import { resumableRead } from '../connection/resumable-read.js';
import type { ClientContext } from '../connection/retry-state.js';
import { type CallOptions, signalOf } from '../connection/signals.js';
import type { Event } from '../read/event.js';
import { EventRead } from '../read/event-read.js';
import { type FilterInfo, filterInfoFrom } from '../read/filter-options.js';
import type { ReadOptions } from '../read/read-options.js';

export const PROJECTION = proto.ProjectionServiceDefinition;

export interface ProjectionInfo extends FilterInfo {
  readonly name: string;
  /** Every matching event up to this id has been handled. Undefined at the start. */
  readonly checkpoint: string | undefined;
  /** The host name, process id and a random suffix of the active instance, if there is one. */
  readonly instance: string | undefined;
  /** The number of events, matching or not, from the first unhandled one on. 0 if the projection has caught up. */
  readonly lag: number;
}

export interface Status extends Omit<proto.Projection, 'filter'> {
  readonly filter: FilterInfo;
}

export function statusOf({ projection }: proto.GetProjectionResponse): Status {
  if (projection?.filter === undefined) throw new FlotillaError('INTERNAL', 'the node responded without a projection');
  return { ...projection, filter: filterInfoFrom(projection.filter) };
}

export function counterOf(id: string): number {
  return id === '' ? 0 : parseEventId(id, 'checkpoint').counter;
}

/** With `waitFor`, the node briefly waits for the checkpoint to reach that id. */
export async function getStatus(
  context: ClientContext,
  name: string,
  signal?: AbortSignal,
  waitFor = '',
): Promise<Status> {
  const asking = { skipsVersionCheck: waitFor !== '', signal };
  return statusOf(
    await callWithRetry(context, PROJECTION, 'getProjection', { stream: context.stream, name, waitFor }, asking),
  );
}

/** Returns the first matching event after the checkpoint, or the last one with `backwards`. */
export async function unhandledEvent(
  context: ClientContext,
  status: Status,
  range: ReadOptions,
): Promise<Event | undefined> {
  const startAfter = status.checkpoint || undefined;
  const read = new EventRead(context, { startAfter, limit: 1, consistency: 'confirmed', ...status.filter, ...range });
  for await (const [event] of resumableRead(context, () => read)) return event;
  return undefined;
}

export async function infoOf(context: ClientContext, status: Status, signal?: AbortSignal): Promise<ProjectionInfo> {
  const { name, checkpoint, instance, endCounter } = status;
  let lag = endCounter - counterOf(checkpoint);
  try {
    const next = lag > 0 ? await unhandledEvent(context, status, { signal }) : undefined;
    lag = next === undefined ? 0 : Math.max(1, endCounter - next.counter + 1);
  } catch (error) {
    // A projection that cannot continue must still be listed.
    if (!(error instanceof FlotillaError && error.code.startsWith('POSITION_'))) throw error;
  }
  return { name, checkpoint: checkpoint || undefined, instance: instance || undefined, lag, ...status.filter };
}

export async function projectionsOf(context: ClientContext, options: CallOptions): Promise<ProjectionInfo[]> {
  const signal = signalOf(options);
  const asking = { signal };
  const { projections } = await callWithRetry(
    context,
    PROJECTION,
    'listProjections',
    { stream: context.stream },
    asking,
  );
  const infos: ProjectionInfo[] = [];
  for (const projection of projections) infos.push(await infoOf(context, statusOf({ projection }), signal));
  return infos;
}
