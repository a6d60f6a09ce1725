import { FlotillaError, ignoreFailure } from '../../../base/index.js';
import type { ResponseStream } from '../../../rpc/index.js';
import { encodeMessage, proto } from '../../../wire/index.js';
import type { ResponseQueue } from './response-queue.js';

/** One multiplexed call. A read that runs out of credit pauses without holding up the other calls of its stream. */
export class CreditedCall implements ResponseStream<proto.ReadResponse> {
  readonly id: number;
  readonly controller: AbortController;
  private readonly responseQueue: ResponseQueue<proto.CallAnswer>;
  private creditBytes = 0;
  private credited: Promise<void> | undefined;
  private wake: (() => void) | undefined;
  private cancellation: Promise<never> | undefined;

  constructor(id: number, responseQueue: ResponseQueue<proto.CallAnswer>, controller: AbortController) {
    this.id = id;
    this.responseQueue = responseQueue;
    this.controller = controller;
  }

  send(message: proto.ReadResponse): Promise<void> | undefined {
    if (this.cancellation !== undefined) return this.cancellation;
    const response = encodeMessage(proto.ReadResponse, message);
    this.creditBytes -= response.byteLength;
    // Delay `started`, because the events of a small read follow it closely and one message is cheaper than two.
    const isUrgent = message.content?.$case !== 'started';
    const blocked = this.responseQueue.add({ callId: this.id, response, done: false, failure: undefined }, isUrgent);
    return blocked === undefined ? this.whenCredited() : blocked.then(() => this.whenCredited());
  }

  whenOpen(): Promise<void> | undefined {
    return this.cancellation ?? this.whenCredited() ?? this.responseQueue.whenOpen();
  }

  addCredit(bytes: number): void {
    this.creditBytes += bytes;
    if (this.creditBytes <= 0) return;
    this.credited = undefined;
    this.wake?.();
  }

  cancel(): void {
    if (this.cancellation !== undefined) return;
    const error = new FlotillaError('CANCELLED', 'the client cancelled the call');
    this.cancellation = Promise.reject(error);
    this.cancellation.catch(ignoreFailure);
    this.controller.abort(error);
    this.addCredit(Number.POSITIVE_INFINITY);
  }

  private whenCredited(): Promise<void> | undefined {
    if (this.creditBytes > 0) return undefined;
    this.credited ??= new Promise((resolve) => {
      this.wake = resolve;
    });
    return this.credited;
  }
}
