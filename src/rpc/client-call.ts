import type { ClientDuplexStream, ClientReadableStream, Metadata, ServiceError } from '@grpc/grpc-js';
import { FlotillaError, LIMITS } from '../base/index.js';
import type { CallToken } from './call-token.js';
import { CLUSTER_HEADER, type ClusterPin } from './cluster-pin.js';
import { type OnMessage, Outgoing, receiveAll } from './flow-control.js';
import { gateReads } from './grpc-internals/index.js';
import { errorFromStatus, textOf } from './status.js';

/**
 * Runs `action` once the event loop is back from whatever runs now.
 *
 * A call is cancelled, and a channel closed, only so. What runs now may have been called by Node's HTTP/2 code while it
 * takes in what a connection has received: a stream's end is told while nghttp2 is still closing it, promises that wait
 * for it go on there, and often they give up the other streams of that connection. A reset sends at once whatever
 * waits, and Node puts it off on that stack only if no write had been scheduled before. It then asks for the data of
 * the stream that is just being closed, of which Node knows nothing any more, and gets frames of no bytes, without end:
 * the process spins, grows by hundreds of megabytes a second and hears no signal. (nodejs/node#52952; a process that
 * wakes from a pause, with a ping due and a reset waiting to be read, met it nearly every time.)
 */
export function offTheStack(action: () => void): void {
  setImmediate(action);
}

/** Runs `cancel` when `signal` is aborted, or has been, until the function that it returns is called. */
export function cancelWith(signal: AbortSignal | undefined, cancel: () => void): () => void {
  signal?.addEventListener('abort', cancel, { once: true });
  if (signal?.aborted === true) cancel();
  return () => signal?.removeEventListener('abort', cancel);
}

/**
 * What a stream of responses may fetch before it is taken, by bytes: grpc-js counts messages, sixteen of them, and the
 * largest has megabytes. The next one is asked for while less than `readAheadBytes` are here and not taken.
 */
export class ReadAhead {
  /** Sizes of the messages that are here and not taken, in order. */
  private readonly sizes: number[] = [];
  private bytes = 0;
  private askForNext: (() => void) | undefined;

  /** Decodes as `decode` does, and counts what has arrived. */
  metered<Response>(decode: (bytes: Buffer) => Response): (bytes: Buffer) => Response {
    return (bytes) => {
      this.sizes.push(bytes.byteLength);
      this.bytes += bytes.byteLength;
      return decode(bytes);
    };
  }

  /** Makes `surface` fetch messages only while the buffer has room. */
  hold(surface: ClientReadableStream<unknown>): void {
    gateReads(surface, (fetchNext) => {
      this.askForNext = fetchNext;
      this.askWhereShort();
    });
  }

  /** The oldest of those that are here belongs to the application now. */
  taken(): void {
    this.bytes -= this.sizes.shift() ?? 0;
    this.askWhereShort();
  }

  private askWhereShort(): void {
    if (this.bytes >= LIMITS.readAheadBytes) return;
    const { askForNext } = this;
    this.askForNext = undefined;
    askForNext?.();
  }
}

/** Messages that wait between a stream and a slower `for await`. */
const ITERATOR_QUEUE_LENGTH = 16;

export interface CallParts {
  readonly address: string;
  readonly cluster: ClusterPin;
  readonly readAhead: ReadAhead;
  readonly signal: AbortSignal | undefined;
  readonly token?: CallToken | undefined;
}

export function callError(failed: ServiceError, parts: Pick<CallParts, 'address' | 'token'>): FlotillaError {
  const error = errorFromStatus(failed, parts);
  return parts.token?.explain(error) ?? error;
}

/** A stream of responses, as the caller sees it. */
export class ClientReadable<Response> implements AsyncIterable<Response> {
  /**
   * Resolves when the call is over, with its failure or with nothing; never rejects. Comes before responses that are
   * still waiting to be taken.
   */
  readonly ended: Promise<FlotillaError | undefined>;
  private readonly surface: ClientReadableStream<Response>;
  private readonly readAhead: ReadAhead;
  private failed: FlotillaError | undefined;
  private stopReceiving: ((error: Error) => void) | undefined;

  constructor(surface: ClientReadableStream<Response>, { address, cluster, readAhead, signal, token }: CallParts) {
    this.surface = surface;
    this.readAhead = readAhead;
    readAhead.hold(surface);
    const ignoreSignal = cancelWith(signal, () => this.cancel());
    surface.once('metadata', (headers: Metadata) => {
      token?.accepted();
      const foreign = cluster.refusal(address, textOf(headers, CLUSTER_HEADER));
      if (foreign !== undefined) this.cancel(foreign);
    });
    this.ended = new Promise((resolve) => {
      surface.on('error', (error: ServiceError) => {
        this.failed ??= callError(error, { address, token });
      });
      // grpc-js tells the error first, then the status, and both only once.
      surface.on('status', () => {
        ignoreSignal();
        token?.close();
        resolve(this.failed);
      });
    });
  }

  /** Runs when the server's headers arrive; `header` has their text values. */
  onHeaders(listener: (header: (key: string) => string | undefined) => void): void {
    this.surface.once('metadata', (headers: Metadata) => listener((key) => textOf(headers, key)));
  }

  /**
   * Calls `onMessage` for each response in turn, waiting for the promise that it may return. Resolves when the server
   * has ended the stream; rejects with the call's failure, after the responses that came before it.
   */
  receive(onMessage: OnMessage<Response>): Promise<void> {
    return this.receiveAll((message) => {
      const pending = onMessage(message);
      if (pending !== undefined) return pending.then(() => this.readAhead.taken());
      this.readAhead.taken();
      return undefined;
    });
  }

  /** The same for `for await`; leaving the loop early cancels the call. Use it or `receive`, once. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Response, void, void> {
    const queue: Response[] = [];
    let wake = (): void => undefined;
    let goOn = (): void => undefined;
    let isOver = false;
    const over = this.receiveAll((message) => {
      queue.push(message);
      wake();
      if (queue.length < ITERATOR_QUEUE_LENGTH) return undefined;
      return new Promise((resolve) => {
        goOn = resolve;
      });
    }).finally(() => {
      isOver = true;
      wake();
    });
    // Told below, behind the responses that came before.
    over.catch(() => undefined);
    try {
      while (!isOver || queue.length > 0) {
        for (const message of queue.splice(0)) {
          this.readAhead.taken();
          yield message;
        }
        if (isOver || queue.length > 0) continue;
        goOn();
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
      await over;
    } finally {
      if (!isOver) this.cancel();
    }
  }

  private receiveAll(onMessage: OnMessage<Response>): Promise<void> {
    const onBroken = (listener: (error: Error) => void): void => {
      this.stopReceiving = listener;
    };
    return receiveAll(this.surface, onMessage, onBroken, () => this.failed);
  }

  /** Ends the call; what was received and not yet taken is dropped. `failure`: what the caller is told of it. */
  cancel(failure?: FlotillaError): void {
    this.failed ??= failure;
    offTheStack(() => this.surface.cancel());
    this.stopReceiving?.(failure ?? new FlotillaError('CANCELLED', 'the call was cancelled locally'));
  }
}

/** A stream in both directions, as the caller sees it. */
export class ClientDuplex<Request, Response> extends ClientReadable<Response> {
  private readonly duplex: ClientDuplexStream<Request, Response>;
  private readonly outgoing: Outgoing<Request>;

  constructor(surface: ClientDuplexStream<Request, Response>, parts: CallParts) {
    super(surface, parts);
    this.duplex = surface;
    this.outgoing = new Outgoing<Request>(surface);
    surface.on('error', (error: ServiceError) => this.outgoing.break(callError(error, parts)));
  }

  /**
   * Undefined where the next message may follow at once, else a promise of that; rejects once the call has failed.
   * `written` runs when the connection has taken the message; not at all where the call fails before.
   */
  send(message: Request, written?: () => void): Promise<void> | undefined {
    return this.outgoing.send(message, written);
  }

  /** No further requests; responses go on. */
  end(): void {
    this.duplex.end();
  }
}
