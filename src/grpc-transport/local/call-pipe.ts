import { type ChannelInterface, status as GrpcStatus, Metadata, type StatusObject } from '@grpc/grpc-js';
import { callerGone } from '../../base/index.ts';
import type { OnMessage } from '../flow-control.ts';
import { statusOfUnsent } from '../status.ts';

type GrpcCall = ReturnType<ChannelInterface['createCall']>;
type Listener = Parameters<GrpcCall['start']>[1];

interface Message {
  readonly bytes: Buffer;
  /**
   * Called when the receiver has taken the message. A sender waits for this before it queues much more, which provides
   * backpressure.
   */
  readonly taken: (() => void) | undefined;
}

interface Receiver {
  readonly onMessage: OnMessage<Buffer>;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
  isBusy: boolean;
}

/**
 * Carries one call between a grpc-js client and a handler in the same process. Like a socket, it copies messages and
 * delivers them in a later turn of the event loop, so neither side can corrupt, re-enter or starve the other.
 */
export class CallPipe implements GrpcCall {
  /** Called whenever something is delivered. */
  onTraffic: (() => void) | undefined;
  /** Called once when the call is over. `isAnswered` is false if it was cancelled or cut off. */
  onClosed: ((isAnswered: boolean) => void) | undefined;
  /** Called once with the status that the client will receive. */
  onStatus: ((status: StatusObject) => void) | undefined;
  private readonly deadlineMs: number;
  private readonly connect: (pipe: CallPipe, metadata: Metadata) => void;
  private readonly requests: Message[] = [];
  private readonly responses: Message[] = [];
  private listener: Listener | undefined;
  private receiver: Receiver | undefined;
  private headers: Metadata | undefined;
  private status: StatusObject | undefined;
  private timer: NodeJS.Timeout | undefined;
  /** The number of queued responses that were sent in an earlier turn. */
  private arrived = 0;
  private wantsResponse = false;
  private isHalfClosed = false;
  private isScheduled = false;

  /** `connect` starts the handler, or throws the error that the call fails with. */
  constructor(deadlineMs: number, connect: CallPipe['connect']) {
    this.deadlineMs = deadlineMs;
    this.connect = connect;
  }

  start(metadata: Metadata, listener: Listener): void {
    this.listener = listener;
    const timeoutMs = this.deadlineMs - Date.now();
    const expire = (): void => this.cancelWithStatus(GrpcStatus.DEADLINE_EXCEEDED, `no answer within ${timeoutMs} ms`);
    if (timeoutMs < 2 ** 31) this.timer = setTimeout(expire, Math.max(0, timeoutMs));
    setImmediate(() => {
      try {
        if (this.status === undefined) this.connect(this, metadata);
      } catch (error) {
        this.finish(statusOfUnsent(error));
      }
    });
  }

  sendMessageWithContext({ callback }: { readonly callback?: () => void }, bytes: Buffer): void {
    this.requests.push({ bytes: Buffer.from(bytes), taken: callback });
    this.schedule();
  }

  halfClose(): void {
    this.isHalfClosed = true;
    this.schedule();
  }

  startRead(): void {
    this.wantsResponse = true;
    if (this.arrived > 0) queueMicrotask(() => this.deliverResponses());
  }

  cancelWithStatus(code: GrpcStatus, details: string): void {
    this.finish({ code, details, metadata: new Metadata() }, false);
  }

  getPeer(): string {
    return 'in-process';
  }

  getCallNumber(): number {
    return 0;
  }

  getAuthContext(): null {
    return null;
  }

  setCredentials(): void {
    this.cancelWithStatus(GrpcStatus.INVALID_ARGUMENT, 'in-process calls do not carry credentials');
  }

  /** Server side. See `DuplexStream.receive`. */
  receive(onMessage: OnMessage<Buffer>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.receiver = { onMessage, resolve, reject, isBusy: false };
      this.schedule();
    });
  }

  /** Server side. Sends the response headers. Call it at most once, before the first response. */
  sendHeaders(headers: Metadata): void {
    this.headers = headers;
    this.schedule();
  }

  /** Server side. Queues a response. */
  respond(bytes: Uint8Array, taken?: () => void): void {
    if (this.status !== undefined) return;
    this.responses.push({ bytes: Buffer.from(bytes), taken });
    this.schedule();
  }

  /** Ends the call after the responses that are already queued. */
  finish(status: StatusObject, isAnswered = true): void {
    if (this.status !== undefined) return;
    this.status = status;
    clearTimeout(this.timer);
    // A handler that has returned no longer awaits its requests.
    if (isAnswered) this.receiver = undefined;
    this.onStatus?.(status);
    this.onClosed?.(isAnswered);
    this.schedule();
  }

  private schedule(): void {
    if (this.isScheduled) return;
    this.isScheduled = true;
    setImmediate(() => this.deliver());
  }

  private deliver(): void {
    const { headers, status, listener } = this;
    this.isScheduled = false;
    this.headers = undefined;
    this.arrived = this.responses.length;
    this.onTraffic?.();
    if (headers !== undefined) listener?.onReceiveMetadata(headers);
    this.deliverResponses();
    if (status === undefined) {
      this.deliverRequests();
      return;
    }
    this.listener = undefined;
    this.receiver?.reject(callerGone());
    listener?.onReceiveStatus(status);
  }

  private deliverResponses(): void {
    while (this.arrived > 0 && (this.wantsResponse || this.status !== undefined)) {
      const message = this.responses.shift();
      this.arrived--;
      this.wantsResponse = false;
      this.listener?.onReceiveMessage(message?.bytes);
      message?.taken?.();
    }
  }

  private deliverRequests(): void {
    while (this.receiver?.isBusy === false && this.status === undefined) {
      const message = this.requests.shift();
      if (message === undefined) {
        if (this.isHalfClosed) this.receiver.resolve();
        return;
      }
      this.deliverRequest(this.receiver, message.bytes);
      message.taken?.();
    }
  }

  /** A receiver that fails stays busy, so it gets no further messages. */
  private deliverRequest(receiver: Receiver, bytes: Buffer): void {
    receiver.isBusy = true;
    try {
      const pending = receiver.onMessage(bytes);
      if (pending === undefined) receiver.isBusy = false;
      else
        pending.then(() => {
          receiver.isBusy = false;
          this.schedule();
        }, receiver.reject);
    } catch (error) {
      receiver.reject(error);
    }
  }
}
