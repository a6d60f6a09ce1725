import { type ChannelInterface, Metadata, type StatusObject, status } from '@grpc/grpc-js';
import { LIMITS } from '../../../src/base/index.ts';

type GrpcCall = ReturnType<ChannelInterface['createCall']>;
type Listener = Parameters<GrpcCall['start']>[1];

export interface Link {
  readonly caller: string;
  readonly callee: string;
  readonly isOfPeers: boolean;
}

/** The messages that a link holds back. With `unread`, the link works, but the caller takes no responses. */
export type LinkFault = 'requests' | 'responses' | 'both' | 'unread';

/**
 * A call over a link that behaves like TCP: messages wait in order while it is silent, and each side gives up when its
 * keepalive would. In-process calls have no pings, so this class stands in for them.
 */
export class NetworkCall implements GrpcCall {
  readonly link: Link;
  private readonly pipe: GrpcCall;
  private readonly onClosed: () => void;
  private readonly requests: (() => void)[] = [];
  private readonly responses: (() => void)[] = [];
  private readonly deadline: NodeJS.Timeout | undefined;
  private keepalives: NodeJS.Timeout[] = [];
  private fault: LinkFault | undefined;
  /** Undefined once the call has ended for the caller. */
  private listener: Listener | undefined;

  constructor(pipe: GrpcCall, link: Link, deadlineMs: number, onClosed: () => void) {
    this.pipe = pipe;
    this.link = link;
    this.onClosed = onClosed;
    const expire = (): void => this.cancelWithStatus(status.DEADLINE_EXCEEDED, 'no answer in time');
    if (deadlineMs - Date.now() < 2 ** 31) this.deadline = setTimeout(expire, deadlineMs - Date.now());
  }

  impair(fault: LinkFault | undefined): void {
    if (fault === this.fault) return;
    this.fault = fault;
    for (const timer of this.keepalives.splice(0)) clearTimeout(timer);
    const callerMs = this.link.isOfPeers ? 2 * LIMITS.peerKeepaliveMs : LIMITS.clientSilenceMs;
    if (fault !== undefined && fault !== 'unread')
      this.keepalives = [
        setTimeout(() => this.cancelWithStatus(status.UNAVAILABLE, 'no answer to a ping'), callerMs),
        setTimeout(() => this.reset(), LIMITS.keepaliveTimeMs + LIMITS.keepaliveTimeoutMs),
      ];
    for (const deliver of this.requests.splice(0)) this.request(deliver);
    for (const deliver of this.responses.splice(0)) this.respond(deliver);
  }

  reset(): void {
    this.requests.length = 0;
    this.responses.length = 0;
    this.impair(undefined);
    this.cancelWithStatus(status.UNAVAILABLE, 'the connection was reset');
  }

  start(metadata: Metadata, listener: Listener): void {
    this.listener = listener;
    this.request(() =>
      this.pipe.start(metadata, {
        onReceiveMetadata: (headers) => this.respond(() => this.listener?.onReceiveMetadata(headers)),
        onReceiveMessage: (message) => this.respond(() => this.listener?.onReceiveMessage(message)),
        onReceiveStatus: (ended) =>
          this.respond(() => {
            this.onClosed();
            this.end(ended);
          }),
      }),
    );
  }

  sendMessageWithContext(context: Parameters<GrpcCall['sendMessageWithContext']>[0], bytes: Buffer): void {
    // The sender reuses its buffer.
    const message = this.fault === undefined ? bytes : Buffer.from(bytes);
    this.request(() => this.pipe.sendMessageWithContext(context, message));
  }

  halfClose(): void {
    this.request(() => this.pipe.halfClose());
  }

  startRead(): void {
    this.pipe.startRead();
  }

  cancelWithStatus(code: status, details: string): void {
    this.end({ code, details, metadata: new Metadata() });
    this.request(() => {
      this.onClosed();
      this.pipe.cancelWithStatus(code, details);
    });
  }

  getPeer(): string {
    return this.link.callee;
  }

  getCallNumber(): number {
    return 0;
  }

  getAuthContext(): null {
    return null;
  }

  setCredentials(credentials: Parameters<GrpcCall['setCredentials']>[0]): void {
    this.pipe.setCredentials(credentials);
  }

  private request(deliver: () => void): void {
    if (this.fault === 'requests' || this.fault === 'both') this.requests.push(deliver);
    else deliver();
  }

  private respond(deliver: () => void): void {
    if (this.fault === undefined || this.fault === 'requests') deliver();
    else this.responses.push(deliver);
  }

  private end(ended: StatusObject): void {
    const { listener } = this;
    this.listener = undefined;
    clearTimeout(this.deadline);
    setImmediate(() => listener?.onReceiveStatus(ended));
  }
}
