import type { ClientContext } from '../connection/client-context.ts';
import type { History } from './history.ts';
import { HistoryCache } from './history-cache.ts';
import { LongReplays } from './long-replays.ts';

/** An aggregate after a command's append, for the next command in the queue. */
export interface Handover {
  /** Identifies the selected events and the token with which they were read. */
  readonly key: string;
  readonly history: History;
}

/** One client's commands on a contended aggregate. */
export interface Queue {
  /** Resolves when the last queued command has had its turn. */
  last: Promise<unknown> | undefined;
  window: number;
  /** Wins since the last conflict or gap. */
  wins: number;
  /** A moving average of the time to read, decide and append. */
  attemptMs: number;
  handover: readonly Handover[];
  expiry: NodeJS.Timeout | undefined;
}

/** What all aggregates of one client share, because an application often creates an aggregate for each command. */
export class SharedAggregateState {
  readonly cache: HistoryCache | undefined;
  /** By the name of the aggregate's scope. */
  readonly queues = new Map<string, Queue>();
  readonly replays = new LongReplays();
  /** The snapshot saves in flight. */
  readonly saves = { running: new Set<string>(), pausedUntilMs: 0 };

  constructor(cacheBytes = 0) {
    this.cache = cacheBytes > 0 ? new HistoryCache(cacheBytes) : undefined;
  }
}

export interface AggregateContext extends ClientContext {
  /** @internal */
  readonly aggregates: SharedAggregateState;
}
