import { BoundedQueue, FlotillaError, LIMITS } from '../../../base/index.ts';
import type { SessionCall } from './session-call.ts';

/** The entries of streams without calls are kept for reuse, until this many others have been added. */
const IDLE_STREAMS = 256;

interface StreamCalls {
  readonly waiting: BoundedQueue<SessionCall>;
  unanswered: number;
}

/**
 * Limits the number of a session's reads that await their first response, and queues the rest. Each event stream has
 * reserved slots, so an unresponsive stream cannot block the others.
 */
export class CallBacklog {
  private readonly streams = new Map<string, StreamCalls>();
  private unanswered = 0;
  /** The number of calls that have not been sent. */
  length = 0;

  /** Takes a slot, unless the call must wait. */
  tryAdmit(stream: string): boolean {
    const calls = this.callsOf(stream);
    if (calls.waiting.length > 0 || !this.hasRoom(calls)) return false;
    calls.unanswered++;
    this.unanswered++;
    return true;
  }

  /** Returns false if too many calls of the stream are waiting. */
  push(stream: string, call: SessionCall): boolean {
    if (!this.callsOf(stream).waiting.push(call)) return false;
    this.length++;
    return true;
  }

  /** Dequeues the calls that may be sent now. */
  release(send: (call: SessionCall) => void): void {
    for (const calls of this.streams.values()) {
      while (calls.waiting.length > 0 && this.hasRoom(calls)) {
        this.length--;
        const call = calls.waiting.shift();
        if (call?.state !== 'unsent') continue;
        calls.unanswered++;
        this.unanswered++;
        send(call);
      }
    }
  }

  /** Frees the slot of a sent call that has received a response or was cancelled. */
  settled(stream: string): void {
    const calls = this.streams.get(stream);
    if (calls !== undefined) calls.unanswered--;
    this.unanswered--;
  }

  /** Removes and returns the waiting calls of a stream. */
  drain(stream: string): SessionCall[] {
    const drained = this.streams.get(stream)?.waiting.drain() ?? [];
    this.length -= drained.length;
    return drained;
  }

  private callsOf(stream: string): StreamCalls {
    const known = this.streams.get(stream);
    if (known !== undefined) return known;
    if (this.streams.size % IDLE_STREAMS === 0)
      for (const [name, { waiting, unanswered }] of this.streams)
        if (waiting.length + unanswered === 0) this.streams.delete(name);
    const calls = { waiting: new BoundedQueue<SessionCall>(LIMITS.sessionBacklogCalls), unanswered: 0 };
    this.streams.set(stream, calls);
    return calls;
  }

  private hasRoom({ unanswered }: StreamCalls): boolean {
    return this.unanswered < LIMITS.sessionUnansweredCalls || unanswered < LIMITS.sessionReservedCalls;
  }
}

export function tooManyReads(): FlotillaError {
  return new FlotillaError('TOO_MANY_REQUESTS', 'too many reads are waiting; await some before starting more');
}
