import type { ClientHttp2Stream } from 'node:http2';
import type { ClientDuplexStream, ClientReadableStream, Metadata, ServiceError } from '@grpc/grpc-js';
import { Wakeup } from '../async/index.ts';
import { FlotillaError, LIMITS, toFlotillaError } from '../base/index.ts';
import { decodeMessage } from '../codecs/index.ts';
import type { CallToken } from './call-token.ts';
import { CLUSTER_HEADER, type ClusterPin } from './cluster-pin.ts';
import { MESSAGE_BYTES_MAX } from './connections.ts';
import { type OnMessage, Outgoing, receiveAll } from './flow-control.ts';
import { encodeFramed, PREFIX_BYTES } from './framing.ts';
import { gateReads, type TransportCall, transportCallOf } from './grpc-internals/index.ts';
import type { RpcMethod } from './service.ts';
import { errorFromStatus, textOf } from './status.ts';

/**
 * Runs `action` in a later event loop callback. Always cancel calls and close channels through this.
 *
 * The current code may be running inside Node's HTTP/2 receive path: a stream's end is reported while nghttp2 is still
 * closing it, and the promises that resume there often cancel other streams of the connection. A reset flushes pending
 * output, and Node defers that only if no write was already scheduled. The flush then requests data from the closing
 * stream, which Node has already forgotten, and produces empty frames forever. The process spins, grows by hundreds of
 * megabytes per second and ignores signals. See nodejs/node#52952. It happens almost every time a process resumes from
 * a pause with a ping due and an unread reset.
 */
export function deferToNextTurn(action: () => void): void {
  setImmediate(action);
}

/** Runs `cancel` when `signal` is aborted, or immediately if it already is. Returns a function to unsubscribe. */
export function cancelWith(signal: AbortSignal | undefined, cancel: () => void): () => void {
  signal?.addEventListener('abort', cancel, { once: true });
  if (signal?.aborted === true) cancel();
  return () => signal?.removeEventListener('abort', cancel);
}

/**
 * Limits the read-ahead of a response stream by bytes. grpc-js buffers 16 messages, each of which can be megabytes. The
 * next message is fetched only while less than `readAheadBytes` is buffered.
 */
export class ResponseReadAhead {
  /** The sizes of the buffered messages, oldest first. */
  private readonly sizes: number[] = [];
  private bytes = 0;
  private pendingFetch: (() => void) | undefined;

  /** Wraps `decode` to count the bytes of each received message. */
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
      this.pendingFetch = fetchNext;
      this.fetchIfBelowLimit();
    });
  }

  /** Records that the application has consumed the oldest buffered message. */
  taken(): void {
    this.bytes -= this.sizes.shift() ?? 0;
    this.fetchIfBelowLimit();
  }

  private fetchIfBelowLimit(): void {
    if (this.bytes >= LIMITS.readAheadBytes) return;
    const { pendingFetch: fetchNext } = this;
    this.pendingFetch = undefined;
    fetchNext?.();
  }
}

/** The number of messages queued for a slow `for await` loop. */
const ITERATOR_QUEUE_LENGTH = 16;

export interface CallParts {
  readonly address: string;
  readonly cluster: ClusterPin;
  readonly readAhead: ResponseReadAhead;
  readonly signal: AbortSignal | undefined;
  readonly token?: CallToken | undefined;
}

export function callError(
  failed: ServiceError,
  parts: Pick<CallParts, 'address' | 'cluster' | 'token'>,
): FlotillaError {
  const error = errorFromStatus(failed, parts, parts.cluster.security.usesDefaultRoots);
  return parts.token?.explain(error) ?? error;
}

/** The client side of a response stream. */
export class ClientReadable<Response> implements AsyncIterable<Response> {
  /**
   * Resolves when the call ends, with its error if it failed. Never rejects. Buffered responses may still be unread at
   * that point.
   */
  readonly ended: Promise<FlotillaError | undefined>;
  private readonly surface: ClientReadableStream<Response>;
  private readonly readAhead: ResponseReadAhead;
  protected failed: FlotillaError | undefined;
  private stopReceiving: ((error: Error) => void) | undefined;

  constructor(surface: ClientReadableStream<Response>, { address, cluster, readAhead, signal, token }: CallParts) {
    this.surface = surface;
    this.readAhead = readAhead;
    readAhead.hold(surface);
    const ignoreSignal = cancelWith(signal, () => this.cancel());
    surface.once('metadata', (headers: Metadata) => {
      token?.accepted();
      const foreign = cluster.checkCluster(address, textOf(headers, CLUSTER_HEADER));
      if (foreign !== undefined) this.cancel(foreign);
    });
    this.ended = new Promise((resolve) => {
      surface.on('error', (error: ServiceError) => {
        this.failed ??= callError(error, { address, cluster, token });
      });
      // grpc-js emits the error before the status, and each only once.
      surface.on('status', () => {
        ignoreSignal();
        token?.close();
        resolve(this.failed);
      });
    });
  }

  /** Calls `listener` when the response headers arrive. `header` looks up a text value. */
  onHeaders(listener: (header: (key: string) => string | undefined) => void): void {
    this.surface.once('metadata', (headers: Metadata) => listener((key) => textOf(headers, key)));
  }

  /**
   * Calls `onMessage` for each response in order, awaiting the promise that it may return. Resolves when the server
   * ends the stream. If the call fails, rejects after delivering the responses that preceded the failure.
   */
  receive(onMessage: OnMessage<Response>): Promise<void> {
    return this.receiveAll((message) => {
      const pending = onMessage(message);
      if (pending !== undefined) return pending.then(() => this.readAhead.taken());
      this.readAhead.taken();
      return undefined;
    });
  }

  /** Like `receive`, but for `for await`. Leaving the loop early cancels the call. Use only one of the two, once. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Response, void, void> {
    const queue: Response[] = [];
    const arrived = new Wakeup();
    const drained = new Wakeup();
    let isOver = false;
    const over = this.receiveAll((message) => {
      queue.push(message);
      arrived.wake();
      return queue.length < ITERATOR_QUEUE_LENGTH ? undefined : drained.wait();
    }).finally(() => {
      isOver = true;
      arrived.wake();
    });
    // Rethrown below, after the queued responses.
    over.catch(() => undefined);
    try {
      while (!isOver || queue.length > 0) {
        for (const message of queue.splice(0)) {
          this.readAhead.taken();
          yield message;
        }
        if (isOver || queue.length > 0) continue;
        drained.wake();
        await arrived.wait();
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

  /** Cancels the call and drops buffered responses. `failure` is the error to report to the caller. */
  cancel(failure?: FlotillaError): void {
    this.failed ??= failure;
    deferToNextTurn(() => this.surface.cancel());
    this.stopReceiving?.(failure ?? new FlotillaError('CANCELLED', 'the call was cancelled locally'));
  }
}

/** The client side of a bidirectional stream. */
export class ClientDuplex<Request, Response> extends ClientReadable<Response> {
  private readonly duplex: ClientDuplexStream<Request, Response>;
  private readonly outgoing: Outgoing<Request>;
  private readonly method: RpcMethod;
  private transport: TransportCall | undefined;

  constructor(surface: ClientDuplexStream<Request, Response>, parts: CallParts, method: RpcMethod) {
    super(surface, parts);
    this.duplex = surface;
    this.method = method;
    this.outgoing = new Outgoing<Request>({ write: (message: Request, written) => this.write(message, written) });
    surface.once('metadata', () => {
      this.transport = transportCallOf(surface);
    });
    surface.on('error', (error: ServiceError) => this.outgoing.break(callError(error, parts)));
  }

  /**
   * Returns undefined if the next message may be sent immediately, or a promise to await first. Rejects once the call
   * has failed. `written` runs when the message is written to the connection, and never if the call fails before that.
   */
  send(message: Request, written?: () => void): Promise<void> | undefined {
    return this.outgoing.send(message, written);
  }

  /** Half-closes the call. Responses continue to arrive. */
  end(): void {
    this.duplex.end();
  }

  /**
   * Like `receive`, but faster and without backpressure. `onAccepted` runs before the first response, and gets no
   * stream if the server is in this process.
   */
  receiveDirectly(
    onAccepted: (stream: ClientHttp2Stream | undefined, clusterId: string | undefined) => void,
    onMessage: (message: Response) => void,
  ): Promise<void> {
    const deliver = (framed: Buffer): void => {
      try {
        if (this.failed === undefined)
          onMessage(decodeMessage(this.method.responseType, framed.subarray(PREFIX_BYTES)) as Response);
      } catch (error) {
        this.cancel(toFlotillaError(error));
      }
    };
    this.onHeaders((header) => {
      if (this.transport !== undefined) this.transport.tryPush = deliver;
      if (this.failed === undefined) onAccepted(this.transport?.http2Stream, header(CLUSTER_HEADER));
    });
    return this.receive(onMessage);
  }

  /** Writes to the HTTP/2 stream, unless grpc-js still has earlier messages or has a failure to report. */
  private write(message: Request, written: () => void): void {
    const { duplex } = this;
    const stream = this.transport?.http2Stream;
    const framed = stream?.writable && duplex.writable && duplex.writableLength === 0 && this.tryEncode(message);
    if (framed) stream.write(framed, written);
    else duplex.write(message, written);
  }

  private tryEncode(message: Request): Buffer | undefined {
    try {
      const framed = encodeFramed(this.method.requestType, message);
      return framed.byteLength <= MESSAGE_BYTES_MAX ? framed : undefined;
    } catch {
      // grpc-js fails in the same way, and ends the call with the error.
      return undefined;
    }
  }
}
