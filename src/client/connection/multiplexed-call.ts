import type { FlotillaError } from '../../base/index.js';
import type { proto } from '../../wire/index.js';

/** A reader that is this many responses behind is probably stalled. */
const BEHIND_RESPONSES = 4;

export interface MultiplexedCallOptions {
  readonly action: Extract<proto.CallCommand['action'], { $case: 'get' | 'read' }>;
  /** How many bytes of responses the node may send ahead of the reader. */
  readonly windowBytes: number;
  /** The timeout for the first response. */
  readonly timeoutMs: number;
}

/** The shared gRPC stream that carries a call. */
export interface CallCarrier {
  addCredit(call: MultiplexedCall, bytes: number): void;
  cancel(call: MultiplexedCall): void;
}

/**
 * A get or a read on a shared gRPC stream. Buffers encoded responses, and returns flow control credit as they are
 * consumed.
 */
export class MultiplexedCall {
  /** Zero until the call is sent, because the node requires ascending ids. */
  id = 0;
  readonly terms: MultiplexedCallOptions;
  /** Called once, when no more responses can arrive. */
  onEnd: (() => void) | undefined;
  private readonly carrier: CallCarrier;
  private readonly responses: Uint8Array[] = [];
  private consumedBytes = 0;
  private isEnded = false;
  private failure: FlotillaError | undefined;
  private wake: (() => void) | undefined;

  constructor(terms: MultiplexedCallOptions, carrier: CallCarrier) {
    this.terms = terms;
    this.carrier = carrier;
  }

  /** The name of the event stream that the call reads. */
  get stream(): string {
    return this.terms.action.value.stream;
  }

  /** The next response, or undefined at the end. A failure is thrown after the responses that preceded it. */
  async next(): Promise<Uint8Array | undefined> {
    if (this.responses.length === 0 && !this.isEnded)
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    const response = this.responses.shift();
    if (response === undefined && this.failure !== undefined) throw this.failure;
    this.consumedBytes += response?.byteLength ?? 0;
    if (!this.isEnded && this.consumedBytes >= this.terms.windowBytes / 4) {
      this.carrier.addCredit(this, this.consumedBytes);
      this.consumedBytes = 0;
    }
    return response;
  }

  /** Stops the call on the node, unless it has ended already. */
  cancel(failure?: FlotillaError): void {
    if (this.isEnded) return;
    this.responses.length = 0;
    this.carrier.cancel(this);
    this.end(failure);
  }

  push(response: Uint8Array): void {
    this.responses.push(this.responses.length < BEHIND_RESPONSES ? response : detached(response));
    this.wakeReader();
  }

  end(failure: FlotillaError | undefined): void {
    this.isEnded = true;
    this.failure = failure;
    this.onEnd?.();
    this.onEnd = undefined;
    this.wakeReader();
  }

  private wakeReader(): void {
    this.wake?.();
    this.wake = undefined;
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
