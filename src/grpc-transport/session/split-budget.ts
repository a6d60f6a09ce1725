import { proto } from '../../codecs/index.ts';

/**
 * Limits the split messages that are partly sent, because their receiver must hold the parts. One message at a time
 * may exceed the limit, so that large messages neither starve nor hold up smaller ones.
 */
export class SplitBudget {
  private leftBytes: number;
  /** The reserved bytes, by call id. */
  private readonly started = new Map<number, number>();
  private exemptId: number | undefined;

  constructor(limitBytes: number) {
    this.leftBytes = limitBytes;
  }

  /** Whether the first of a call's unsent frames may be sent. If that starts a split message, reserves its bytes. */
  admits(frames: readonly proto.SessionFrame[]): boolean {
    const first = frames[0];
    if (first?.kind !== proto.FrameKind.PART || this.started.has(first.callId)) return true;
    let bytes = 0;
    for (const { kind, payload } of frames) {
      bytes += payload.byteLength;
      if (kind !== proto.FrameKind.PART) break;
    }
    if (bytes > this.leftBytes) {
      if (this.exemptId !== undefined) return false;
      this.exemptId = first.callId;
      bytes = 0;
    }
    this.leftBytes -= bytes;
    this.started.set(first.callId, bytes);
    return true;
  }

  /** Records frames that were sent or dropped. Returns whether one of them ends a split message. */
  release(frames: readonly proto.SessionFrame[]): boolean {
    const before = this.started.size;
    if (before === 0) return false;
    for (const { callId, kind } of frames) {
      if (kind === proto.FrameKind.PART) continue;
      this.leftBytes += this.started.get(callId) ?? 0;
      this.started.delete(callId);
      if (this.exemptId === callId) this.exemptId = undefined;
    }
    return this.started.size < before;
  }
}
