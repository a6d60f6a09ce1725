import { Wakeup } from '../../../async/index.ts';
import { FlotillaError, LIMITS } from '../../../base/index.ts';
import { decodeMessage, proto } from '../../../codecs/index.ts';
import {
  type CarriedMethod,
  FrameQueue,
  frameOf,
  MESSAGE_BYTES_MAX,
  NO_PAYLOAD,
  serialise,
  weightOf,
} from '../../../grpc-transport/index.ts';
import type { Timer } from '../clock.ts';
import { onAbort, STOPPED } from '../signals.ts';

export interface CallTerms {
  readonly method: CarriedMethod;
  /** How long the session may take to connect. */
  readonly connectTimeoutMs: number;
  /** How long the node may take to start responding, once the call is sent. */
  readonly timeoutMs: number;
  /** The signal of the client whose closing cancels the call. */
  readonly closing: AbortSignal | undefined;
}

/** The session that carries a call. */
export interface Carrier {
  nextCallId(): number;
  send(call: SessionCall, frame: proto.SessionFrame): void;
  /** Writes the queued frames without waiting for more. */
  flush(): void;
  cancel(call: SessionCall, failure: FlotillaError | undefined): void;
}

/** The client side of one call within a session. */
export abstract class SessionCall {
  readonly id: number;
  readonly terms: CallTerms;
  readonly queue = new FrameQueue();
  state: 'unsent' | 'sent' | 'answered' | 'ended' = 'unsent';
  /** The event stream whose limit of unanswered reads applies, if any. */
  stream: string | undefined;
  /** The parts of a response that is still arriving. */
  parts: Uint8Array[] | undefined;
  /** Set until the node's first frame. */
  deadline: Timer | undefined;
  protected readonly carrier: Carrier;

  constructor(carrier: Carrier, terms: CallTerms) {
    this.id = carrier.nextCallId();
    this.carrier = carrier;
    this.terms = terms;
  }

  /** Stops the call on the node, unless it has ended already. */
  cancel(failure?: FlotillaError): void {
    this.carrier.cancel(this, failure);
  }

  addPart(part: Uint8Array): void {
    this.parts ??= [];
    if (this.parts.push(part) > MESSAGE_BYTES_MAX / LIMITS.sessionPartBytes)
      throw new FlotillaError('MESSAGE_TOO_LARGE', `the node sent a response of more than ${MESSAGE_BYTES_MAX} bytes`);
  }

  abstract firstFrame(): proto.SessionFrame;
  abstract onMessage(bytes: Uint8Array): void;
  abstract onEnd(failure: FlotillaError | undefined): void;
  onCredit?(bytes: number): void;
}

/** A reader that is this many responses behind is probably stalled. */
const BEHIND_RESPONSES = 4;

/** A call with one request. Buffers encoded responses, and returns flow control credit as they are consumed. */
export class RequestCall<Response> extends SessionCall {
  private readonly request: Uint8Array;
  private readonly windowBytes: number;
  private readonly responses: Uint8Array[] = [];
  private consumedBytes = 0;
  private failure: FlotillaError | undefined;
  private readonly arrived = new Wakeup();
  private releaseSignals: (() => void) | undefined;

  /** `windowBytes` is how far the node may send ahead of the reader. */
  constructor(carrier: Carrier, terms: CallTerms, request: unknown, windowBytes: number = LIMITS.readAheadBytes) {
    super(carrier, terms);
    this.request = serialise(terms.method.definition.requestType, request);
    this.windowBytes = windowBytes;
  }

  /** The next response, or undefined at the end. A failure is thrown after the responses that preceded it. */
  next(): Promise<Response | undefined> {
    const arrival = this.responses.length === 0 && this.state !== 'ended' ? this.arrived.wait() : Promise.resolve();
    return arrival.then(this.takeArrived);
  }

  private readonly takeArrived = (): Response | undefined => {
    if (this.responses.length === 0 && this.failure !== undefined) throw this.failure;
    return this.buffered();
  };

  /** The next response, if it has arrived. */
  buffered(): Response | undefined {
    const bytes = this.responses.shift();
    if (bytes === undefined) return undefined;
    this.consumedBytes += weightOf(bytes);
    if (this.consumedBytes >= this.windowBytes / 4) {
      this.carrier.send(this, frameOf(this.id, proto.FrameKind.UNSPECIFIED, NO_PAYLOAD, this.consumedBytes));
      this.consumedBytes = 0;
    }
    return decodeMessage(this.terms.method.definition.responseType, bytes) as Response;
  }

  cancelOnAbort(signals: readonly (AbortSignal | undefined)[]): void {
    if (this.state !== 'ended' && signals.some(Boolean))
      this.releaseSignals = onAbort(signals, () => this.cancel(new FlotillaError('CANCELLED', STOPPED)));
  }

  override cancel(failure?: FlotillaError): void {
    if (this.state === 'ended') return;
    this.responses.length = 0;
    super.cancel(failure);
  }

  close(): void {
    this.cancel();
  }

  firstFrame(): proto.SessionFrame {
    return frameOf(this.id, proto.FrameKind.MESSAGE, this.request, this.windowBytes);
  }

  onMessage(bytes: Uint8Array): void {
    this.responses.push(this.responses.length < BEHIND_RESPONSES ? bytes : detached(bytes));
    this.arrived.wake();
  }

  onEnd(failure: FlotillaError | undefined): void {
    this.failure = failure;
    this.releaseSignals?.();
    this.arrived.wake();
  }
}

/**
 * Copies a small view, which would otherwise keep the whole message in memory, including the responses of other calls.
 */
function detached(view: Uint8Array): Uint8Array {
  if (view.byteLength * 2 > view.buffer.byteLength) return view;
  const copy = Buffer.allocUnsafeSlow(view.byteLength);
  copy.set(view);
  return copy;
}
