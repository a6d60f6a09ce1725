import type { Readable } from 'node:stream';
import { FlotillaError, LIMITS } from '../base/index.js';
import { Allowance } from './allowance.js';

/** Called for each message in turn; while the promise that it may return is pending, no further one is taken in. */
export type OnMessage<Message> = (message: Message) => Promise<void> | undefined | void;

/**
 * Takes in a stream's messages. Resolves at the sender's regular end, after the last message; rejects with what
 * `onMessage` threw, or with how the stream broke off. A slow `onMessage` holds the sender back by flow control.
 * `onBroken` registers what to do when the stream breaks off, at once if it already has; `failure` is what the stream's
 * end stands for, if it is one.
 */
export function receiveAll<Message>(
  source: Readable,
  onMessage: OnMessage<Message>,
  onBroken: (listener: (error: Error) => void) => void,
  failure: () => Error | undefined = () => undefined,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let settled = false;
    let pending: ReturnType<OnMessage<Message>>;
    const settle = (error: unknown): void => {
      if (settled) return;
      settled = true;
      source.removeListener('data', onData);
      if (error === undefined) {
        resolve();
      } else {
        source.pause();
        reject(error);
      }
    };
    const onData = (message: Message): void => {
      if (settled) return;
      try {
        pending = onMessage(message);
        if (pending === undefined) return;
        source.pause();
        pending.then(() => {
          if (!settled) source.resume();
        }, settle);
      } catch (error) {
        settle(error);
      }
    };
    onBroken(settle);
    // A stream that is paused tells of its end all the same, once its last message has been handed over.
    source.on('end', () => {
      if (pending === undefined) settle(failure());
      else pending.then(() => settle(failure()), settle);
    });
    source.on('data', onData);
  });
}

/** The part of a grpc-js stream that sends. */
interface MessageSink {
  write(message: unknown, written: (error?: Error | null) => void): unknown;
}

/**
 * Sends messages under flow control. Without it grpc-js queues without bound: what counts here is what the other side's
 * windows have not yet taken.
 */
export class Outgoing<Message> {
  private readonly sink: MessageSink;
  private readonly hasCapacity: () => boolean;
  private unsent = 0;
  /** Why nothing can be sent any more. */
  broken: Error | undefined;
  /** Senders that wait for the connection, all with one promise. */
  private waiting: Promise<void> | undefined;
  private endWaiting: (error?: Error) => void = () => undefined;
  private onFlushed: (() => void) | undefined;

  /** `hasCapacity`: whether more may be sent, beside the bound on messages. */
  constructor(sink: MessageSink, hasCapacity = () => true) {
    this.sink = sink;
    this.hasCapacity = hasCapacity;
  }

  /** Undefined where the next message may follow at once, else a promise of that. Rejects once the stream is broken. */
  send(message: Message, written?: () => void): Promise<void> | undefined {
    if (this.broken !== undefined) return observed(Promise.reject(this.broken));
    this.unsent++;
    this.sink.write(message, written === undefined ? this.onWritten : () => this.onWritten(written));
    if (this.mayGoOn) return undefined;
    this.waiting ??= observed(
      new Promise((resolve, reject) => {
        this.endWaiting = (error) => (error === undefined ? resolve() : reject(error));
      }),
    );
    return this.waiting;
  }

  /** Resolves when the connection has taken all that was sent, or the stream is broken. */
  async flushed(): Promise<void> {
    if (this.unsent === 0 || this.broken !== undefined) return;
    await new Promise<void>((resolve) => {
      this.onFlushed = resolve;
    });
  }

  /** From now on nothing can be sent; a sender that waits hears why. */
  break(error: Error): void {
    this.broken ??= error;
    this.waiting = undefined;
    this.endWaiting(this.broken);
    this.onFlushed?.();
  }

  private get mayGoOn(): boolean {
    return this.unsent < LIMITS.unsentMessagesPerStream && this.hasCapacity();
  }

  private readonly onWritten = (written?: unknown): void => {
    this.unsent--;
    if (typeof written === 'function') written();
    if (this.unsent === 0) this.onFlushed?.();
    if (this.waiting === undefined || !this.mayGoOn) return;
    this.waiting = undefined;
    this.endWaiting();
  };
}

/** A sender that does not wait learns of the break in another way: a promise it drops must not end the process. */
function observed(promise: Promise<void>): Promise<void> {
  promise.catch(() => undefined);
  return promise;
}

type Sender = Pick<ResponseSender<unknown>, 'endStalled'>;

/**
 * What some calls have encoded and their connections have not yet taken. Each call may have a fair part of the whole.
 * The calls of a caller on one connection are among all of that caller, and these among those of the server.
 */
export class UnsentResponses {
  private readonly limitBytes: number;
  private readonly outer: UnsentResponses | undefined;
  private readonly capacity: Allowance;
  /** Calls that have something unsent: that of which something was taken last comes last. */
  private readonly senders = new Map<Sender, number>();

  constructor(limitBytes: number, outer?: UnsentResponses) {
    this.limitBytes = limitBytes;
    this.outer = outer;
    this.capacity = new Allowance({
      amount: limitBytes,
      refusal:
        "this node's send buffers are full because of slow readers; " +
        'try again, use another node, or request less data at a time',
    });
  }

  get holders(): number {
    return this.senders.size;
  }

  /** What one call may have unsent before it waits. */
  get bytesPerCall(): number {
    const outer = this.outer?.bytesPerCall ?? LIMITS.unsentBytesPerStream;
    return Math.min(outer, this.limitBytes / Math.max(1, this.senders.size));
  }

  /** Undefined where something may be sent at once, else a promise of that. */
  whenOpen(signal: () => AbortSignal): Promise<void> | undefined {
    // A reader asks again after it has waited. If it then queued behind the others, none would ever go on.
    const waiting = this.capacity.isUsedUp ? this.capacity.take(0, signal()) : undefined;
    if (waiting === undefined) return this.outer?.whenOpen(signal);
    return this.endStalledDuring(waiting).then(() => this.outer?.whenOpen(signal));
  }

  /** A call has so much more that its connection has not taken, or less. */
  changed(sender: Sender, bytes: number): void {
    if (bytes > 0) this.capacity.takeMore(bytes);
    else this.capacity.give(-bytes);
    this.outer?.changed(sender, bytes);
  }

  /** A call has something unsent; its connection took something just now, or had nothing to take. */
  moved(sender: Sender): void {
    this.senders.delete(sender);
    this.senders.set(sender, performance.now());
    this.outer?.moved(sender);
  }

  emptied(sender: Sender): void {
    this.senders.delete(sender);
    this.outer?.emptied(sender);
  }

  /**
   * As long as `waiting` is pending, calls of which nothing is taken any more are ended: else a few could keep out all
   * others for ever.
   */
  private async endStalledDuring(waiting: Promise<void>): Promise<void> {
    const timer = setInterval(() => this.endStalled(), LIMITS.unsentStallMs / 5);
    try {
      await waiting;
    } finally {
      clearInterval(timer);
    }
  }

  private endStalled(): void {
    for (const [sender, movedMs] of this.senders) {
      if (!this.capacity.isUsedUp || performance.now() - movedMs < LIMITS.unsentStallMs) return;
      sender.endStalled();
    }
  }
}

interface ResponseSenderOptions<Message> {
  readonly sink: MessageSink;
  readonly encode: (message: Message) => Uint8Array;
  readonly unsent: UnsentResponses;
  /** Aborted when the caller goes away. */
  readonly signal: () => AbortSignal;
  /** Ends the call with what was handed over and not taken. */
  readonly reset: () => void;
}

/**
 * Sends the responses of one call under flow control. grpc-js and Node.js queue without bound what they are given, and
 * the first of them counts messages where bytes matter: so each response is encoded here, and none is handed over while
 * too much of what was has not been taken.
 */
export class ResponseSender<Message> {
  private readonly options: ResponseSenderOptions<Message>;
  private readonly unsent: UnsentResponses;
  readonly outgoing: Outgoing<Uint8Array>;
  private bytes = 0;
  private isReleased = false;

  constructor(options: ResponseSenderOptions<Message>) {
    this.options = options;
    this.unsent = options.unsent;
    this.outgoing = new Outgoing(options.sink, () => this.bytes < this.unsent.bytesPerCall);
  }

  /** Undefined where a response would leave at once, else a promise of that: until then it would wait in memory. */
  whenOpen(): Promise<void> | undefined {
    return this.unsent.whenOpen(this.options.signal);
  }

  /** Undefined where the next response may follow at once, else a promise of that. Rejects once the call is broken. */
  send(message: Message): Promise<void> | undefined {
    const waiting = this.whenOpen();
    if (waiting === undefined) return this.write(message);
    return observed(waiting.then(() => this.write(message)));
  }

  /** From now on nothing can be sent; a sender that waits hears why. */
  break(error: Error): void {
    this.outgoing.break(error);
    this.release();
  }

  endStalled(): void {
    this.options.reset();
    const why =
      'the reader was too slow while other calls were waiting for memory; ' +
      'resume after the last event and read faster, or use another node';
    this.break(new FlotillaError('TOO_MANY_REQUESTS', why));
  }

  /** The connection will take no more of it: it is gone, or the call is over. */
  release(): void {
    if (this.isReleased) return;
    this.isReleased = true;
    this.unsent.emptied(this);
    this.unsent.changed(this, -this.bytes);
  }

  private write(message: Message): Promise<void> | undefined {
    if (this.outgoing.broken !== undefined) return observed(Promise.reject(this.outgoing.broken));
    const encoded = this.options.encode(message);
    const { byteLength } = encoded;
    if (this.bytes === 0) this.unsent.moved(this);
    this.bytes += byteLength;
    this.unsent.changed(this, byteLength);
    return this.outgoing.send(encoded, () => this.taken(byteLength));
  }

  private taken(bytes: number): void {
    if (this.isReleased) return;
    this.bytes -= bytes;
    if (this.bytes === 0) this.unsent.emptied(this);
    else this.unsent.moved(this);
    this.unsent.changed(this, -bytes);
  }
}
