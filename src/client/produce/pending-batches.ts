import { BoundedQueue, FlotillaError, LIMITS } from '../../base/index.ts';
import { Batch, type PendingCall } from './batch.ts';

/** Builds the error for an abandoned call. `batch` is undefined if the call was never sent. */
export type ErrorFor = (batch: Batch | undefined) => FlotillaError;

const isUnsent = ({ requestId }: Batch): boolean => requestId === 0;

/**
 * A producer's unsettled calls in call order: first the batches, in flight or waiting to be sent, then the calls not
 * yet in a batch. Enforces the queue limits and the deadlines, which are in the same order.
 */
export class PendingBatches {
  private readonly batches: Batch[] = [];
  private readonly inFlight = new Map<number, Batch>();
  private readonly waiting = new BoundedQueue<PendingCall>(LIMITS.clientPendingCalls);
  private readonly callsPerBatch: number;
  private readonly onEmpty: () => void;
  private lastRequestId = 0;
  private calls = 0;
  private bytes = 0;
  private untilWritable: PromiseWithResolvers<void> | undefined;

  constructor({ callsPerBatch, onEmpty }: { readonly callsPerBatch: number; readonly onEmpty: () => void }) {
    this.callsPerBatch = callsPerBatch;
    this.onEmpty = onEmpty;
  }

  get isEmpty(): boolean {
    return this.calls === 0;
  }

  /** Whether anything is waiting to be sent. */
  get hasWork(): boolean {
    return this.waiting.length > 0 || this.hasUnsentBatch;
  }

  private get hasUnsentBatch(): boolean {
    return this.batches.length > this.inFlight.size;
  }

  /** The oldest batch. */
  get first(): Batch | undefined {
    return this.batches[0];
  }

  /** When the oldest batch in flight was sent. */
  get firstSentMs(): number | undefined {
    return this.inFlight.values().next().value?.sentMs;
  }

  get inFlightCount(): number {
    return this.inFlight.size;
  }

  /** Whether the queue is below its soft limit. Callers that ignore it are rejected at a higher, hard limit. */
  get writable(): boolean {
    return this.bytes < LIMITS.clientBufferBytes && this.calls < LIMITS.clientBufferCalls;
  }

  /** Returns undefined if the queue is already writable. All waiting callers share one promise. */
  drained(): Promise<void> | undefined {
    if (this.writable) return undefined;
    this.untilWritable ??= Promise.withResolvers<void>();
    return this.untilWritable.promise;
  }

  add(call: PendingCall): void {
    if (this.calls >= LIMITS.clientPendingCalls || this.bytes + call.bytes > LIMITS.clientPendingBytes) {
      throw new FlotillaError(
        'TOO_MANY_REQUESTS',
        `${this.calls} calls (${this.bytes} bytes) are waiting for receipts; ` +
          'await produce(), or drained() between calls',
      );
    }
    this.calls++;
    this.bytes += call.bytes;
    this.waiting.push(call);
  }

  /**
   * Marks the next batch as in flight and returns it. Returns undefined if there is none, or if it must wait for the
   * batches in flight. Also holds back a batch that was definitely not proposed and has at most `answerMs` left,
   * because a late response would turn a definite failure into an unknown outcome.
   */
  sendNext(nowMs: number, answerMs: number, isCrowded = false): Batch | undefined {
    for (;;) {
      const again = this.hasUnsentBatch ? this.batches.find(isUnsent) : undefined;
      if (again !== undefined && !again.maybeProposed && again.expiresBefore(nowMs + answerMs)) return undefined;
      const batch = again ?? (isCrowded && this.canGrow ? undefined : this.closeBatch());
      if (batch === undefined) return undefined;
      batch.wasRepeated = batch.number !== undefined;
      batch.dropSettledCalls();
      if (batch.number === undefined && !batch.hasPendingCalls) {
        // All calls of the batch were abandoned. It has no sequence number, so no later batch depends on it.
        this.drop(batch);
        continue;
      }
      if (this.inFlight.size > 0 && (batch.mustSendAlone || this.hasSoloBatchInFlight())) return undefined;
      batch.requestId = ++this.lastRequestId;
      batch.sentMs = nowMs;
      this.inFlight.set(batch.requestId, batch);
      return batch;
    }
  }

  /** Marks the request's batch as no longer in flight and returns it. It will be resent unless it is dropped. */
  answered(requestId: number): Batch | undefined {
    const batch = this.inFlight.get(requestId);
    if (batch !== undefined) batch.requestId = 0;
    this.inFlight.delete(requestId);
    return batch;
  }

  /** Marks all batches as no longer in flight after their responses were lost, and returns them in order. */
  takeInFlight(): Batch[] {
    const batches = [...this.inFlight.values()];
    for (const { requestId } of batches) this.answered(requestId);
    return batches;
  }

  /** Returns the pending batches that have a sequence number, in order. */
  numbered(): Batch[] {
    return this.batches.filter(({ number }) => number !== undefined);
  }

  /** Removes a batch that will not be resent, and inserts `replacements` in its place. */
  drop(batch: Batch, replacements: readonly Batch[] = []): void {
    const position = this.batches.indexOf(batch);
    if (position >= 0) this.batches.splice(position, 1, ...replacements);
    this.inFlight.delete(batch.requestId);
  }

  /** Removes a batch and rejects its calls. */
  reject(batch: Batch, error: FlotillaError): void {
    this.drop(batch);
    batch.reject(error, this.settled);
  }

  /** Rejects the calls that have timed out. Returns the next deadline, or undefined if no calls are pending. */
  expire(nowMs: number, errorFor: ErrorFor): number | undefined {
    let next = Number.POSITIVE_INFINITY;
    const visit = (call: PendingCall, batch: Batch | undefined): void => {
      if (call.deadlineMs > nowMs) next = Math.min(next, call.deadlineMs);
      else if (call.settle(errorFor(batch))) this.settled(call);
    };
    for (const batch of this.batches) {
      const { waitingCalls } = batch;
      // A call that times out in flight has an unknown outcome. Any retry must resend the batch unchanged.
      if (!isUnsent(batch) && waitingCalls.some(({ deadlineMs }) => deadlineMs <= nowMs)) batch.maybeProposed = true;
      for (const call of waitingCalls) visit(call, batch);
    }
    for (let call = this.waiting.peek(); call !== undefined; call = this.waiting.peek()) {
      visit(call, undefined);
      if (!call.settled) break;
      this.waiting.shift();
    }
    return next === Number.POSITIVE_INFINITY ? undefined : next;
  }

  /** Rejects the calls that were definitely not proposed and expire by `byMs`. Returns whether any was in a batch. */
  shed(byMs: number, error: () => FlotillaError): boolean {
    if (!this.hasUnsentBatch && (this.waiting.peek()?.deadlineMs ?? Number.POSITIVE_INFINITY) > byMs) return false;
    let shared: FlotillaError | undefined;
    const rejectIfLate = (call: PendingCall): boolean => {
      if (call.deadlineMs > byMs) return false;
      shared ??= error();
      if (call.settle(shared)) this.settled(call);
      return true;
    };
    for (const batch of this.batches)
      if (isUnsent(batch) && !batch.maybeProposed) for (const call of batch.waitingCalls) rejectIfLate(call);
    const hasBatchLost = shared !== undefined;
    for (let call = this.waiting.peek(); call !== undefined && rejectIfLate(call); call = this.waiting.peek())
      this.waiting.shift();
    return hasBatchLost;
  }

  /**
   * Rejects one call before its deadline. If the call may have been appended, its batch is resent unchanged for the
   * remaining calls.
   */
  abandon(call: PendingCall, errorFor: ErrorFor): void {
    const { batch } = call;
    if (!call.settle(errorFor(batch))) return;
    this.settled(call);
    if (batch !== undefined && !isUnsent(batch) && !batch.hasPendingCalls) batch.maybeProposed = true;
  }

  /** Removes the calls that were abandoned before they were assigned to a batch. */
  dropSettledCalls(): void {
    for (const call of this.waiting.drain()) if (!call.settled) this.waiting.push(call);
  }

  rejectAll(errorFor: ErrorFor): void {
    for (const batch of this.takeInFlight()) batch.maybeProposed = true;
    for (const batch of this.batches.splice(0)) batch.reject(errorFor(batch), this.settled);
    for (const call of this.waiting.drain()) {
      if (call.settle(errorFor(undefined))) this.settled(call);
    }
  }

  /** Releases the queue capacity of a settled call. */
  readonly settled = (call: PendingCall): void => {
    this.calls--;
    this.bytes -= call.bytes;
    if (this.writable) {
      this.untilWritable?.resolve();
      this.untilWritable = undefined;
    }
    if (this.isEmpty) this.onEmpty();
  };

  /**
   * Whether to delay the next batch until a response arrives, so that it grows. Batches of different streams never
   * share a log entry, and an entry costs as much as dozens of small events.
   */
  private get canGrow(): boolean {
    return this.callsPerBatch > 1 && this.bytes < this.inFlight.size * LIMITS.clientBatchBytes;
  }

  /** Builds a batch from the queued calls, up to the size limit. A larger call gets a separate batch. */
  private closeBatch(): Batch | undefined {
    const calls: PendingCall[] = [];
    let bytes = 0;
    let events = 0;
    for (let call = this.waiting.peek(); call !== undefined; call = this.waiting.peek()) {
      bytes += call.bytes;
      events += call.events.length;
      if (calls.length === this.callsPerBatch) break;
      if (calls.length > 0 && (bytes > LIMITS.clientBatchBytes || events > LIMITS.eventsPerBatch)) break;
      calls.push(call);
      this.waiting.shift();
    }
    if (calls.length === 0) return undefined;
    const batch = new Batch(calls);
    this.batches.push(batch);
    return batch;
  }

  private hasSoloBatchInFlight(): boolean {
    for (const batch of this.inFlight.values()) return batch.mustSendAlone;
    return false;
  }
}
