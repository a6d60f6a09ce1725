import { FlotillaError, hasCode } from '../../base/index.ts';
import { type Basis, groupOfTask, type RunFilter, type RunStore } from '../../tasks/index.ts';
import type { ScheduledOptions } from '../admin/schedule.ts';
import type { StreamInfo, StreamLimits } from '../admin/streams.ts';
import type { CallOptions } from '../connection/signals.ts';
import type { ConsumerGroup } from '../consumers/consumer-group.ts';
import type { GroupOptions } from '../consumers/group-options.ts';
import type { AppendOptions } from '../produce/append-options.ts';
import type { EventInput } from '../produce/event-input.ts';
import type { Receipt } from '../produce/receipt.ts';
import type { Event, EventIterator } from '../read/event.ts';
import type { ReadOptions } from '../read/read-options.ts';

/** The public calls of FlotillaClient on which tasks are built. Importing the class would create a cycle. */
export interface TaskClient {
  append(events: readonly EventInput[], options?: AppendOptions): Promise<Receipt>;
  readBatches(options?: ReadOptions): AsyncGenerator<Event[], void, undefined>;
  read(options?: ReadOptions): EventIterator;
  tail(options?: Omit<ReadOptions, 'tail'>): EventIterator;
  group(name: string, options?: GroupOptions): ConsumerGroup;
  scheduled(options?: ScheduledOptions): AsyncGenerator<Event, void, undefined>;
  cancelScheduled(id: string, options?: CallOptions): Promise<void>;
  stream(options?: CallOptions): Promise<StreamInfo>;
  streamLimits(options?: CallOptions): Promise<StreamLimits | undefined>;
  keepsRunBases(): Promise<boolean>;
}

export function conditionOf(expectNone: readonly RunFilter[], { endId, erasureGeneration }: Basis): AppendOptions {
  // An empty stream has no position.
  return { expectNone, erasureGeneration, ...(endId === '' ? { history: 'partial' } : { after: endId }) };
}

export function storeOf(client: TaskClient, signal?: AbortSignal): RunStore {
  const groupOf = (task: string): ConsumerGroup => client.group(groupOfTask(task));
  return {
    async read(query) {
      let basis: Basis = { endId: '', erasureGeneration: 0 };
      const onStarted: ReadOptions['onStarted'] = ({ endId = '', erasureGeneration }) => {
        basis = { endId, erasureGeneration };
      };
      let events: Event[] = [];
      for await (const batch of client.readBatches({ onStarted, signal, ...query })) events = events.concat(batch);
      return { events, basis };
    },
    append: (events, expectNone, basis) => client.append(events, { signal, ...conditionOf(expectNone, basis) }),
    job: (task, id) => groupOf(task).job(id, { signal }),
    jobs: (task) => groupOf(task).jobs({ signal }),
    backlogAgeMs: async (task) => (await groupOf(task).info({ signal })).backlogAgeMs,
    scheduled: (filter, limit, after) => Array.fromAsync(client.scheduled({ ...filter, limit, after, signal })),
  };
}

/** The clients whose stream is known to keep open runs. */
const CHECKED = new WeakSet<TaskClient>();

/** Rejects if the stream's limits would delete open runs. */
export async function checkStream(client: TaskClient, signal: AbortSignal | undefined): Promise<void> {
  if (!CHECKED.has(client)) await longestTimerMs(client, signal);
  CHECKED.add(client);
}

const HOUR_MS = 60 * 60 * 1000;
const TIMER_MS_MAX = 30 * 24 * HOUR_MS;

/**
 * Returns the longest timer that suits the stream. A pending timer keeps retention from deleting any later event, so a
 * longer wait is divided into several. Rejects if the stream's limits would delete open runs.
 */
export async function longestTimerMs(client: TaskClient, signal?: AbortSignal): Promise<number> {
  const ifDenied = (error: unknown): undefined => {
    if (!hasCode(error, 'PERMISSION_DENIED')) throw error;
  };
  const stream = await client.stream({ signal }).catch(ifDenied);
  const limits = stream?.settings ?? (await client.streamLimits({ signal }).catch(ifDenied));
  if (limits === undefined) return HOUR_MS;
  const { keepUnfinished, maxAgeMs, maxBytes, maxEvents } = limits;
  if (keepUnfinished === false) {
    const what = stream === undefined ? 'the stream' : `stream "${stream.name}"`;
    const problem = `${what} has keepUnfinished: false, so its limits would delete runs that are open`;
    throw new FlotillaError('INVALID_ARGUMENT', `${problem}; use another stream for tasks`);
  }
  const bySize = maxBytes === null && maxEvents === null ? TIMER_MS_MAX : HOUR_MS;
  return Math.ceil(Math.min(bySize, (maxAgeMs ?? Number.POSITIVE_INFINITY) / 4));
}
