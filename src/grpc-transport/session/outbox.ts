import { LIMITS } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { frameOf, weightOf } from './protocol.ts';
import { SplitBudget } from './split-budget.ts';

/** The unsent frames of one call. */
export class FrameQueue {
  frames: proto.SessionFrame[] = [];
  /** The weight of the frames that are queued here or are being written. */
  bytes = 0;
  /** Called after `bytes` has fallen. */
  onWritten: (() => void) | undefined;
}

export interface OutboxOptions {
  /** Keeps large messages whole, which saves their receiver a copy. */
  readonly isBulk: boolean;
  /** Set if the receiver limits the memory for incomplete messages. See {@link SplitBudget}. */
  readonly splitBytesMax?: number;
  /** `written` must run when the connection has taken the message. */
  write(frames: proto.SessionFrame[], written: () => void): void;
  /** Whether other callbacks of this event loop iteration are likely to add frames. */
  expectsMore(): boolean;
  /** Called before each scheduled flush. It may add frames. */
  prepare?(): void;
}

const RESOLVED = Promise.resolve();

/**
 * Packs the frames of a session's calls into few messages. Calls take turns, and large payloads are split, so that
 * only a limited number of bytes is ever ahead of a small frame.
 */
export class Outbox {
  private readonly options: OutboxOptions;
  /** The queues that have frames, in the order of their next turns. */
  private readonly ready: FrameQueue[] = [];
  /** The queues whose next message waits for `splits`, oldest first. */
  private readonly blocked: FrameQueue[] = [];
  private readonly splits: SplitBudget | undefined;
  private readonly partBytes: number;
  private readonly writingBytesMax: number;
  private writingBytes = 0;
  private isScheduled = false;

  constructor(options: OutboxOptions) {
    this.options = options;
    this.splits = options.splitBytesMax === undefined ? undefined : new SplitBudget(options.splitBytesMax);
    this.partBytes = options.isBulk ? Number.POSITIVE_INFINITY : LIMITS.sessionPartBytes;
    this.writingBytesMax = options.isBulk ? LIMITS.unsentBytesPerStream : LIMITS.sessionWritingBytes;
  }

  /** The number of calls whose frames wait for the connection. */
  get waitingCalls(): number {
    return this.ready.length + this.blocked.length;
  }

  /** Queues a frame for the next flush, without scheduling one. */
  add(queue: FrameQueue, frame: proto.SessionFrame): void {
    if (queue.frames.length === 0) this.ready.push(queue);
    const { callId, payload } = frame;
    let next = frame;
    for (let at = this.partBytes; at < payload.byteLength; at += this.partBytes) {
      push(queue, { ...next, kind: proto.FrameKind.PART, payload: payload.subarray(at - this.partBytes, at) });
      next = frameOf(callId, frame.kind, payload.subarray(at));
    }
    push(queue, next);
  }

  /** Discards the frames of a call that have not been handed to the connection. */
  drop(queue: FrameQueue): void {
    if (queue.frames.length === 0) return;
    const list = this.blocked.includes(queue) ? this.blocked : this.ready;
    list.splice(list.indexOf(queue), 1);
    if (this.splits?.release(queue.frames)) {
      this.unblock();
      this.schedule();
    }
    for (const { payload } of queue.frames.splice(0)) queue.bytes -= weightOf(payload);
    queue.onWritten?.();
  }

  /** Flushes after the pending I/O or, if that is unlikely to add frames, right after the pending promise callbacks. */
  schedule(): void {
    if (this.isScheduled) return;
    this.isScheduled = true;
    if (this.options.expectsMore()) setImmediate(this.flushScheduled);
    else void RESOLVED.then(this.flushOnTick);
  }

  /** Writes as much as the connection has room for. */
  flush(writingBytesMax = this.writingBytesMax): void {
    for (let next = this.ready[0]; next !== undefined && this.writingBytes < writingBytesMax; next = this.ready[0]) {
      // A part fills a message, so only the first queue can contribute one.
      if (this.splits?.admits(next.frames) ?? true) this.writeMessage();
      else this.blocked.push(...this.ready.splice(0, 1));
    }
  }

  private unblock(): void {
    this.ready.unshift(...this.blocked.splice(0));
  }

  private readonly flushOnTick = (): void => process.nextTick(this.flushScheduled);

  private readonly flushScheduled = (): void => {
    this.options.prepare?.();
    this.isScheduled = false;
    this.flush();
  };

  private writeMessage(): void {
    const frames: proto.SessionFrame[] = [];
    const shares: { readonly queue: FrameQueue; readonly bytes: number }[] = [];
    let total = 0;
    for (let queue = this.ready[0]; queue !== undefined; queue = this.ready[0]) {
      const before = total;
      let count = 0;
      for (const frame of queue.frames) {
        const isFull = frames.length >= LIMITS.sessionFrames;
        if (total > 0 && (isFull || total + frame.payload.byteLength > LIMITS.sessionPartBytes)) break;
        total += weightOf(frame.payload);
        frames.push(frame);
        count++;
      }
      if (count === 0) break;
      shares.push({ queue, bytes: total - before });
      if (count === queue.frames.length) queue.frames = [];
      else queue.frames.splice(0, count);
      this.ready.shift();
      if (queue.frames.length > 0) this.ready.push(queue);
    }
    if (this.splits?.release(frames)) this.unblock();
    this.writingBytes += total;
    this.options.write(frames, () => {
      const wasFull = this.writingBytes >= this.writingBytesMax;
      this.writingBytes -= total;
      for (const { queue, bytes } of shares) {
        queue.bytes -= bytes;
        queue.onWritten?.();
      }
      if (wasFull) this.flush();
    });
  }
}

function push(queue: FrameQueue, frame: proto.SessionFrame): void {
  queue.frames.push(frame);
  queue.bytes += weightOf(frame.payload);
}
