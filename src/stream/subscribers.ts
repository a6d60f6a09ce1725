import { FlotillaError } from '../base/index.js';
import type { Channel } from '../machine/stream/index.js';
import type { StreamGroup } from './stream-group.js';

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
    const deleted = new AbortController();
    const subscriber = { channel, end: () => deleted.abort() };
    this.subscribers.add(subscriber);
    try {
      if (!this.exists(channel)) subscriber.end();
      return await read(AbortSignal.any([signal, deleted.signal]));
    } catch (error) {
      if (deleted.signal.aborted && !signal.aborted) throw unknownChannel(channel.name);
      throw error;
    } finally {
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
