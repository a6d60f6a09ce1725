import { LIMITS } from '../../base/index.js';
import { proto } from '../../wire/index.js';
import { frameOf, weightOf } from './protocol.js';

/** The unsent frames of one call. */
export class FrameQueue {
  readonly frames: proto.SessionFrame[] = [];
  /** The weight of the frames that are queued here or are being written. */
  bytes = 0;
  /** Called after `bytes` has fallen. */
  onWritten: (() => void) | undefined;
}

export interface OutboxOptions {
  /** Keeps large messages whole, which saves their receiver a copy. */
  readonly isBulk: boolean;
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
  private readonly partBytes: number;
  private readonly writingBytesMax: number;
  private writingBytes = 0;
  private isScheduled = false;

  constructor(options: OutboxOptions) {
    this.options = options;
    this.partBytes = options.isBulk ? Number.POSITIVE_INFINITY : LIMITS.sessionPartBytes;
    this.writingBytesMax = options.isBulk ? LIMITS.unsentBytesPerStream : LIMITS.sessionWritingBytes;
  }

  /** The number of calls whose frames wait for the connection. */
  get waitingCalls(): number {
    return this.ready.length;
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
    this.ready.splice(this.ready.indexOf(queue), 1);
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
    while (this.ready.length > 0 && this.writingBytes < writingBytesMax) this.writeMessage();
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
    const hasRoomFor = ({ payload }: proto.SessionFrame): boolean =>
      total === 0 || (frames.length < LIMITS.sessionFrames && total + payload.byteLength <= LIMITS.sessionPartBytes);
    for (let queue = this.ready[0]; queue !== undefined; queue = this.ready[0]) {
      const before = total;
      for (let frame = queue.frames[0]; frame !== undefined && hasRoomFor(frame); frame = queue.frames[0]) {
        queue.frames.shift();
        frames.push(frame);
        total += weightOf(frame.payload);
      }
      if (total === before) break;
      shares.push({ queue, bytes: total - before });
      this.ready.shift();
      if (queue.frames.length > 0) this.ready.push(queue);
    }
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
