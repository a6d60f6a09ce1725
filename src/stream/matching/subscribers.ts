import { FlotillaError } from '../../base/index.ts';
import type { Channel } from '../../state-machines/stream/index.ts';
import type { StreamGroup } from '../base/stream-group.ts';

interface Subscriber {
  readonly channel: Channel;
  readonly end: () => void;
}

/** Tracks the reads of a stream's channels on this node, and ends them when their channel is deleted. */
export class Subscribers {
  private readonly group: StreamGroup;
  private readonly subscribers = new Set<Subscriber>();
  private seen: readonly Channel[] = [];

  constructor(group: StreamGroup) {
    this.group = group;
  }

  /** Runs a read until it finishes or `signal` is aborted. Rejects with NOT_FOUND if the channel is deleted. */
  async run<Result>(
    channel: Channel,
    signal: AbortSignal,
    read: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const ended = new AbortController();
    const subscriber = { channel, end: () => ended.abort() };
    // `AbortSignal.any` would leak memory for each read, because a session reuses `signal`.
    const onAbort = (): void => ended.abort(signal.reason);
    signal.addEventListener('abort', onAbort);
    if (signal.aborted) onAbort();
    this.subscribers.add(subscriber);
    try {
      if (!this.exists(channel)) subscriber.end();
      return await read(ended.signal);
    } catch (error) {
      if (ended.signal.aborted && !signal.aborted) throw unknownChannel(channel.name);
      throw error;
    } finally {
      signal.removeEventListener('abort', onAbort);
      this.subscribers.delete(subscriber);
    }
  }

  /** Ends the reads of deleted channels. Called frequently. */
  onTurn(): void {
    const { channels } = this.group.state.machine;
    if (channels === this.seen) return;
    this.seen = channels;
    for (const { channel, end } of this.subscribers) if (!this.exists(channel)) end();
  }

  private exists({ madeAt }: Channel): boolean {
    return this.group.state.machine.channels.some((channel) => channel.madeAt === madeAt);
  }
}

export function unknownChannel(name: string): FlotillaError {
  return new FlotillaError('NOT_FOUND', `channel "${name}" not found`);
}
