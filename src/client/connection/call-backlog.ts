import { BoundedQueue, LIMITS } from '../../base/index.js';
import type { MultiplexedCall } from './multiplexed-call.js';

interface StreamCalls {
  readonly waiting: BoundedQueue<MultiplexedCall>;
  unanswered: number;
}

/**
 * Limits the number of multiplexed calls that await their first response, and queues the rest. Each event stream has
 * reserved slots, so an unresponsive stream cannot block the others.
 */
export class CallBacklog {
  private readonly streams = new Map<string, StreamCalls>();
  private unanswered = 0;
  /** The number of calls that have not been sent. */
  length = 0;

  /** Returns false if too many calls of the stream are waiting. */
  push(call: MultiplexedCall): boolean {
    const { stream } = call;
    const calls = this.streams.get(stream) ?? {
      waiting: new BoundedQueue<MultiplexedCall>(LIMITS.multiplexBacklogCalls),
      unanswered: 0,
    };
    this.streams.set(stream, calls);
    if (!calls.waiting.push(call)) return false;
    this.length++;
    return true;
  }

  /** Dequeues the calls that may be sent now. `send` returns false if the call has been cancelled. */
  release(send: (call: MultiplexedCall) => boolean): void {
    for (const [stream, calls] of this.streams) {
      while (calls.waiting.length > 0 && this.hasRoom(calls)) {
        this.length--;
        const call = calls.waiting.shift();
        if (call === undefined || !send(call)) continue;
        calls.unanswered++;
        this.unanswered++;
      }
      if (calls.waiting.length + calls.unanswered === 0) this.streams.delete(stream);
    }
  }

  /** Frees the slot of a sent call that has received a response or was cancelled. */
  settled(stream: string): void {
    const calls = this.streams.get(stream);
    if (calls !== undefined) calls.unanswered--;
    this.unanswered--;
  }

  /** Removes and returns the waiting calls of one stream, or of all streams if `stream` is undefined. */
  drain(stream: string | undefined): MultiplexedCall[] {
    const streams = stream === undefined ? [...this.streams.values()] : [this.streams.get(stream)];
    const drained = streams.flatMap((calls) => calls?.waiting.drain() ?? []);
    this.length -= drained.length;
    return drained;
  }

  private hasRoom({ unanswered }: StreamCalls): boolean {
    return this.unanswered < LIMITS.multiplexUnansweredCalls || unanswered < LIMITS.multiplexReservedCalls;
  }
}
