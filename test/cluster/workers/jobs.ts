import { once } from 'node:events';
import type { ConsumerGroup, Delivery, FlotillaClient, GroupInfo, RunOptions } from '../../../src/client/index.ts';
import { until } from '../../support/until.ts';

/** Appends events that each have their own namespace. */
export async function appendJobs(client: FlotillaClient, count: number, prefix = '/jobs'): Promise<void> {
  await client.append(Array.from({ length: count }, (_, n) => ({ namespace: `${prefix}/${n}`, data: String(n) })));
}

/** Starts a worker, and returns a function that stops it. */
export function startWorker(
  group: ConsumerGroup,
  handler: (delivery: Delivery) => unknown,
  options: RunOptions = {},
): () => Promise<void> {
  const stop = new AbortController();
  const running = group.run(handler, { signal: stop.signal, onFailure: () => undefined, ...options });
  running.catch(() => undefined);
  return () => {
    stop.abort();
    return running;
  };
}

/** Waits until the consumer group exists and its info has these values. */
export function reaches(group: ConsumerGroup, stats: Partial<GroupInfo>): Promise<GroupInfo> {
  let info: GroupInfo | undefined;
  const matches = async (): Promise<GroupInfo | undefined> => {
    info = await group.info().catch(() => undefined);
    return Object.entries(stats).every(([key, value]) => Reflect.get(info ?? {}, key) === value) ? info : undefined;
  };
  return until(`the group has ${JSON.stringify(stats)}`, matches, { state: () => JSON.stringify(info) });
}

export async function aborted(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort');
}

export function gate(): { readonly opened: Promise<void>; readonly open: () => void } {
  let open = (): void => undefined;
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { opened, open };
}

export function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** The reasons of a group's parked events, by namespace. */
export async function parkedReasons(group: ConsumerGroup): Promise<Record<string, string>> {
  const reasons: Record<string, string> = {};
  for await (const { event, reason } of group.parked()) reasons[event.namespace] = reason;
  return reasons;
}
