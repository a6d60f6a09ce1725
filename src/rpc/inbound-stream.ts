import { EventEmitter } from 'node:events';
import {
  constants,
  type OutgoingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type ServerStreamResponseOptions,
} from 'node:http2';
import { type ByteBudget, type Caller, type ErrorCode, type Evictable, FlotillaError, LIMITS } from '../base/index.js';
import { type Compression, inflate } from '../wire/index.js';
import type { CallPace } from './call-pace.js';
import type { Budgets } from './caller-budgets.js';
import { CLUSTER_HEADER } from './cluster-pin.js';
import { MESSAGE_BYTES_MAX } from './connections.js';
import type { UnsentResponses } from './flow-control.js';
import type { GrpcServerStream } from './grpc-internals/index.js';
import type { Credentials } from './server-security.js';
import { callerGone, refuseStream, resetStream, withCode } from './status.js';

/** What precedes each message: whether it is compressed, and its length. */
const PREFIX_BYTES = 5;

/** What Node keeps of each piece of a message, beside its bytes. */
const PIECE_OVERHEAD_BYTES = 256;

/** Stands for every message where grpc-js passes it on: an empty one. */
const PLACEHOLDER = Buffer.alloc(PREFIX_BYTES);
const EMPTY = Buffer.alloc(0);

/** A message that has arrived whole; or an empty one in its place, with the reason why it is refused. */
export interface InboundMessage {
  readonly bytes: Buffer;
  readonly compression: Compression | undefined;
  readonly refusal: FlotillaError | undefined;
  /** What it takes of the budget until it is released. */
  readonly heldBytes: number;
}

/** What is known of a method before any byte of its request. */
export interface InboundMethod {
  /** Whether the caller may send more than one message, and may get more than one. */
  readonly requestStream: boolean;
  readonly responseStream: boolean;
  /**
   * Its handler is not ours, and takes messages as grpc-js hands them over: it knows nothing of refused and compressed
   * ones.
   */
  readonly standard: boolean;
  /** Whom it lets in where there is security: nodes alone, callers that say who they are, or everybody. */
  readonly admits: 'nodes' | 'callers' | 'everybody';
}

export interface InboundStreamOptions extends InboundMethod {
  readonly stream: ServerHttp2Stream;
  readonly caller: Caller;
  /** What the caller has shown of itself. */
  readonly credentials: Credentials;
  readonly compression: Compression | undefined;
  /** What the connection may hold for this caller. */
  readonly budgets: Budgets;
  /** The call's messages and its end take turns with those of other connections. */
  readonly pace: CallPace;
  readonly connection: object;
  /** Monotonic: the caller began the stream later than this. */
  readonly sentAfterMs: number;
  /** The answer names it, where there is one. */
  readonly clusterId: string | undefined;
}

/**
 * Stands between HTTP/2 and grpc-js, which would collect messages of any number of streams, inflate as many as have
 * come at once, and keep up to sixteen for a handler that is busy. Here each message is collected within a budget of
 * bytes, and nothing is inflated. grpc-js sees none of the bytes: it passes on an empty message for each that is whole,
 * the next one when enough of those before have been taken, and the handler's side takes the message here when it is
 * handed that.
 *
 * An empty message takes the place of one that is refused, with the reason, behind those that came before it: their
 * outcomes are not lost.
 */
export class InboundStream extends EventEmitter implements Evictable, GrpcServerStream {
  readonly sentAfterMs: number;
  readonly caller: Caller;
  credentials: Credentials;
  /** What the connection has not yet taken for this caller. */
  readonly unsent: UnsentResponses;
  /** What the connection may hold of this caller's requests. */
  readonly budget: ByteBudget;
  private readonly options: InboundStreamOptions;
  private readonly stream: ServerHttp2Stream;
  /** Messages that have arrived and were not taken; grpc-js knows of the first `given`. */
  private readonly messages: InboundMessage[] = [];
  private given = 0;
  private givenBytes = 0;
  private wanted = false;
  private giving = false;
  private listed = false;
  /** `ended`: the caller sends nothing more, or nothing more is looked at. `told`: grpc-js knows. */
  private state: 'open' | 'ended' | 'told' | 'closed' = 'open';

  // The message that is arriving: its prefix, and when that is whole the rest.
  private readonly prefix = Buffer.alloc(PREFIX_BYTES);
  private prefixBytes = 0;
  private missingBytes = 0;
  private pieces: Buffer[] = [];
  private arrivingBytes = 0;

  constructor(options: InboundStreamOptions) {
    super();
    this.sentAfterMs = options.sentAfterMs;
    this.caller = options.caller;
    this.credentials = options.credentials;
    this.unsent = options.budgets.unsent;
    this.budget = options.budgets.inbound;
    this.options = options;
    this.stream = options.stream;
    this.stream.on('data', (chunk: Buffer) => this.onData(chunk));
    this.stream.on('end', () => this.onEnd());
    this.stream.on('wantTrailers', () => this.emit('wantTrailers'));
    this.stream.on('error', (error) => this.emit('error', error));
    this.stream.once('close', () => this.onClose());
    // A listener of data sets a stream going; grpc-js says when it wants to begin.
    this.stream.pause();
  }

  // What grpc-js uses of an HTTP/2 stream

  get session(): ServerHttp2Session | undefined {
    return this.stream.session as ServerHttp2Session | undefined;
  }

  get destroyed(): boolean {
    return this.stream.destroyed;
  }

  get closed(): boolean {
    return this.stream.closed;
  }

  get rstCode(): number {
    return this.stream.rstCode;
  }

  pause(): void {
    this.wanted = false;
  }

  resume(): void {
    this.wanted = true;
    this.flow();
  }

  respond(headers: OutgoingHttpHeaders, options?: ServerStreamResponseOptions): void {
    const { clusterId } = this.options;
    const named = clusterId === undefined ? headers : { ...headers, [CLUSTER_HEADER]: clusterId };
    this.stream.respond(withCode(named), options);
  }

  /** The writes of a broken connection all end at once, and grpc-js ends each call on hearing of that. */
  write(chunk: Buffer, written: (error?: Error | null) => void): boolean {
    const { pace, connection } = this.options;
    return this.stream.write(chunk, (error) => {
      if (this.destroyed || this.closed) pace.enqueue(connection, () => written(error));
      else written(error);
    });
  }

  end(): void {
    this.stream.end();
  }

  /** Ends the call at once, with what was handed over for its caller and not taken. */
  close(code: number): void {
    resetStream(this.stream, code);
  }

  sendTrailers(headers: OutgoingHttpHeaders): void {
    this.stream.sendTrailers(withCode(headers));
  }

  /** Undefined where the next message may be taken at once, else a promise of that. Consensus waits for no client. */
  turn(): Promise<void> | undefined {
    const { admits, pace, connection } = this.options;
    return admits === 'nodes' ? undefined : pace.turnOf(connection);
  }

  /** The message for which grpc-js hands over an empty one now: it does so in their order. The caller releases it. */
  take(): InboundMessage {
    const message = this.messages.shift();
    if (message === undefined) return CALLER_GONE;
    this.given--;
    this.givenBytes -= message.heldBytes;
    this.flow();
    return message;
  }

  /** The caller calls this once the message's bytes are no longer needed. */
  release({ heldBytes }: InboundMessage): void {
    if (heldBytes > 0) this.budget.give(heldBytes);
  }

  evict(): void {
    this.refuse(
      'TOO_MANY_REQUESTS',
      'the node reached its memory limit for requests and dropped this one, ' +
        'the oldest incomplete request; nothing was done: try again',
    );
  }

  /**
   * Ends a call that lasts once its caller would not be let in any more: behind the answers to what it has sent, if it
   * sends more than one message.
   */
  reauthenticate(authenticate: (credentials: Credentials) => unknown): void {
    const { requestStream, responseStream } = this.options;
    if (!responseStream) return;
    try {
      authenticate(this.credentials);
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      // A caller reads this code as UNAVAILABLE, asks again, and hears why it is refused.
      if (!requestStream) this.close(constants.NGHTTP2_REFUSED_STREAM);
      else if (this.state === 'open') this.refuse(error.code, error.message);
    }
  }

  private onData(chunk: Buffer): void {
    let at = 0;
    // What follows behind a request that is answered already is passed over.
    while (at < chunk.byteLength && this.state === 'open') {
      if (this.prefixBytes < PREFIX_BYTES) {
        this.prefix[this.prefixBytes++] = chunk[at++] ?? 0;
        if (this.prefixBytes === PREFIX_BYTES) this.begin();
      } else {
        const end = Math.min(chunk.byteLength, at + this.missingBytes);
        this.missingBytes -= end - at;
        this.keep(at === 0 && end === chunk.byteLength ? chunk : chunk.subarray(at, end));
        at = end;
      }
      if (this.state === 'open' && this.prefixBytes === PREFIX_BYTES && this.missingBytes === 0) this.arrived();
    }
    this.flow();
  }

  private begin(): void {
    const { standard, admits, compression } = this.options;
    const bytesMax = standard || admits === 'everybody' ? LIMITS.standardRequestBytes : MESSAGE_BYTES_MAX;
    this.missingBytes = this.prefix.readUInt32BE(1);
    if (this.missingBytes > bytesMax)
      this.refuse(
        'MESSAGE_TOO_LARGE',
        `the message of ${this.missingBytes} bytes is larger than this node's limit of ${bytesMax}`,
      );
    else if (this.prefix[0] !== 0 && (this.prefix[0] !== 1 || compression === undefined))
      this.refuse('INVALID_ARGUMENT', 'received a compressed message without a grpc-encoding header');
  }

  private keep(piece: Buffer): void {
    this.pieces.push(piece);
    const bytes = piece.byteLength + PIECE_OVERHEAD_BYTES;
    this.arrivingBytes += bytes;
    if (!this.listed && (this.missingBytes > 0 || !this.options.requestStream)) {
      this.listed = true;
      this.budget.list(this);
    }
    // The stream that has to let go may be this one.
    if (!this.budget.take(bytes) && this.state === 'open') this.evict();
  }

  private arrived(): void {
    this.messages.push({
      // Copied, one piece, too: it is a view of what its connection has read at once, which may be far more.
      bytes: Buffer.concat(this.pieces),
      compression: this.prefix[0] === 1 ? this.options.compression : undefined,
      refusal: undefined,
      heldBytes: this.arrivingBytes,
    });
    this.prefixBytes = 0;
    this.pieces = [];
    this.arrivingBytes = 0;
    if (this.options.requestStream) this.unlist();
  }

  private onEnd(): void {
    if (this.state !== 'open') return;
    const { length } = this.messages;
    if (this.prefixBytes > 0) {
      this.refuse('INVALID_ARGUMENT', 'the request ends within a message');
    } else if (!this.options.requestStream && length !== 1) {
      this.refuse('INVALID_ARGUMENT', `expected one request message, but received ${length}`);
    } else {
      this.state = 'ended';
      this.unlist();
      this.flow();
    }
  }

  /** Gives grpc-js what it wants and may have, and lets more come where that is all. */
  private flow(): void {
    if (this.giving) return;
    this.giving = true;
    // One message is handed over only when the request is whole: until then it can be given up.
    while (this.wanted && this.mayGive()) {
      const message = this.messages[this.given];
      if (message === undefined) break;
      if (this.options.standard) {
        this.messages.shift();
        this.giveStandard(message);
      } else {
        this.given++;
        this.givenBytes += message.heldBytes;
        this.emit('data', PLACEHOLDER);
      }
    }
    this.giving = false;
    const allGiven = this.given === this.messages.length;
    if (this.state === 'ended' && allGiven) {
      this.state = 'told';
      this.emit('end');
    }
    // What one read brings may wait here: holding the stream back for each message costs more than the message.
    if (this.state !== 'open' || !this.options.requestStream || allGiven) this.stream.resume();
    else this.stream.pause();
  }

  private giveStandard(message: InboundMessage): void {
    this.release(message);
    try {
      const { bytes, compression, refusal } = message;
      if (refusal !== undefined) throw refusal;
      const plain = compression === undefined ? bytes : inflate(compression, bytes, LIMITS.inflatedBytes);
      if (plain === undefined)
        throw new FlotillaError('MESSAGE_TOO_LARGE', `the message inflates to more than ${LIMITS.inflatedBytes} bytes`);
      const prefix = Buffer.alloc(PREFIX_BYTES);
      prefix.writeUInt32BE(plain.byteLength, 1);
      this.emit('data', prefix);
      this.emit('data', plain);
    } catch (error) {
      this.state = 'told';
      refuseStream(this.stream, error);
    }
  }

  private mayGive(): boolean {
    if (!this.options.requestStream && this.state === 'open') return false;
    return this.given === 0 || this.givenBytes < LIMITS.handedOverBytes;
  }

  /**
   * The handler's side gets the reason of the refusal instead of the message that is arriving; what follows is not
   * looked at.
   */
  private refuse(code: ErrorCode, why: string): void {
    // The one message of a call is refused as a whole; on a stream those before it count.
    if (this.options.requestStream) this.dropArriving();
    else this.dropAll();
    this.messages.push(refused(new FlotillaError(code, why)));
    this.state = 'ended';
    this.flow();
  }

  private dropArriving(): void {
    this.unlist();
    this.budget.give(this.arrivingBytes);
    this.arrivingBytes = 0;
    this.pieces = [];
  }

  private dropAll(): void {
    for (const message of this.messages.splice(0)) this.release(message);
    this.given = 0;
    this.givenBytes = 0;
    this.dropArriving();
  }

  private unlist(): void {
    if (!this.listed) return;
    this.listed = false;
    this.budget.unlist(this);
  }

  /** Code that is still handed something of this call hears that the caller is gone. */
  private onClose(): void {
    this.dropAll();
    this.state = 'closed';
    const { pace, connection, responseStream } = this.options;
    const tell = (): boolean => this.emit('close');
    // Calls that last end by the thousand, with their connection.
    if (responseStream) pace.enqueue(connection, tell);
    else pace.run(connection, tell);
  }
}

/** What is taken of a call that is over. */
export const CALLER_GONE: InboundMessage = refused(callerGone());

function refused(refusal: FlotillaError): InboundMessage {
  return { bytes: EMPTY, compression: undefined, refusal, heldBytes: 0 };
}
