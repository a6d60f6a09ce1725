import { FlotillaError, LIMITS } from '../../../base/index.ts';
import { decodeMessage, proto } from '../../../codecs/index.ts';
import { frameOf, serialise, weightOf } from '../../../grpc-transport/index.ts';
import { closedBeforeOpen, type DuplexCall, type DuplexEvents } from '../duplex-call.ts';
import { type CallTerms, type Carrier, SessionCall } from './session-call.ts';

type Connection = DuplexCall<unknown>['connection'];

/** A duplex call within a session. Its credit keeps the backlog of a slow event stream out of the connection. */
export class SessionDuplex<Request, Response> extends SessionCall implements DuplexCall<Request> {
  readonly opened: Promise<void>;
  readonly connection: Connection;
  private events: DuplexEvents<Response> | undefined;
  private opening: PromiseWithResolvers<void> | undefined;
  private readonly unsent: { readonly request: Request; readonly written: (() => void) | undefined }[] = [];
  private creditBytes = 0;
  private isEnding = false;

  constructor(carrier: Carrier & Connection, terms: CallTerms, events: DuplexEvents<Response>) {
    super(carrier, terms);
    this.connection = carrier;
    this.events = events;
    this.opening = Promise.withResolvers();
    this.opened = this.opening.promise;
  }

  send(request: Request, written?: () => void): void {
    if (this.state === 'ended') return;
    if (this.creditBytes > 0) this.write(request, written);
    else this.unsent.push({ request, written });
  }

  flush(): void {
    this.carrier.flush();
  }

  end(): void {
    this.isEnding = this.unsent.length > 0;
    if (!this.isEnding) this.carrier.send(this, frameOf(this.id, proto.FrameKind.END));
  }

  close(): void {
    this.events = undefined;
    if (this.state !== 'ended') this.cancel(this.opening && closedBeforeOpen());
  }

  firstFrame(): proto.SessionFrame {
    return frameOf(this.id, proto.FrameKind.UNSPECIFIED);
  }

  override onCredit(bytes: number): void {
    this.opening?.resolve();
    this.opening = undefined;
    this.creditBytes += bytes;
    while (this.creditBytes > 0) {
      const next = this.unsent.shift();
      if (next === undefined) break;
      this.write(next.request, next.written);
    }
    if (this.isEnding) this.end();
  }

  onMessage(bytes: Uint8Array): void {
    this.events?.onResponse(decodeMessage(this.terms.method.definition.responseType, bytes) as Response);
  }

  onEnd(failure: FlotillaError | undefined): void {
    this.unsent.length = 0;
    if (this.opening === undefined) this.events?.onEnd(failure);
    else this.opening.reject(failure ?? new FlotillaError('UNREACHABLE', `${this.connection.address} ended the call`));
  }

  private write(request: Request, written: (() => void) | undefined): void {
    const payload = serialise(this.terms.method.definition.requestType, request);
    // A large request may just be slow to upload, so its timeout starts afterwards.
    const isSlow = this.queue.bytes + payload.byteLength > 2 * LIMITS.sessionPartBytes;
    this.creditBytes -= weightOf(payload);
    this.carrier.send(this, frameOf(this.id, proto.FrameKind.MESSAGE, payload));
    this.queue.onWritten = isSlow ? () => this.state !== 'ended' && written?.() : undefined;
    if (!isSlow) written?.();
  }
}
