import type { ClientHttp2Stream, Http2Session } from 'node:http2';
import { FlotillaError, LIMITS, present, toFlotillaError } from '../../../base/index.ts';
import { decodeMessage, failureFromProto, proto } from '../../../codecs/index.ts';
import {
  CARRIED,
  type CallOptions,
  type CarriedMethod,
  type ClientDuplex,
  type ClusterPin,
  connectTimeoutError,
  FrameQueue,
  frameOf,
  isUnknownMethod,
  type MethodNames,
  Outbox,
  type RequestOf,
  type ResponseOf,
  RpcClient,
  type RpcService,
  responseTimeoutError,
  SESSION_HEADER,
} from '../../../grpc-transport/index.ts';
import type { ClientClock } from '../clock.ts';
import { isUnserved } from '../duplex-call.ts';
import { clientClosed } from '../signals.ts';
import type { VersionCheck } from '../version-check.ts';
import { CallBacklog, tooManyReads } from './call-backlog.ts';
import { Liveness } from './liveness.ts';
import { type Carrier, RequestCall, type SessionCall } from './session-call.ts';

export interface SessionOptions {
  readonly cluster: ClusterPin;
  readonly clock: ClientClock;
  readonly isBulk: boolean;
  readonly versionCheck: VersionCheck;
  minTimeoutMs(): number;
  /** Called once, before the remaining calls fail. */
  onClosed(): void;
}

const { FrameKind } = proto;

/** Call ids are 32-bit numbers. */
const LAST_CALL_ID = 2 ** 30;

/** Their first frames change nothing, so they need not wait for the headers that identify the node's cluster. */
const SENT_EARLY = new Set([CARRIED.read, CARRIED.get, CARRIED.findReceipt, CARRIED.listMembers, CARRIED.produce]);

const BY_DEFINITION = new Map<unknown, CarriedMethod>(Object.values(CARRIED).map((each) => [each.definition, each]));

export function carriedMethodOf(service: RpcService, name: string): CarriedMethod | undefined {
  return BY_DEFINITION.get(service.methods[name]);
}

/** One session with a node, on a connection of its own. It keeps the process alive only while it has calls. */
export class ClientSession implements Carrier {
  readonly address: string;
  private readonly options: SessionOptions;
  private readonly connection: RpcClient<typeof proto.SessionServiceDefinition>;
  private readonly stream: ClientDuplex<proto.SessionRequest, proto.SessionResponse>;
  private readonly outbox: Outbox;
  private readonly calls = new Map<number, SessionCall>();
  /** The calls that were started since the last flush. */
  private started: SessionCall[] = [];
  private readonly probes = new FrameQueue();
  private readonly backlog = new CallBacklog();
  /** `handshaking`: the connection is established, but the node has not accepted the session or passed its check. */
  private state: 'connecting' | 'handshaking' | 'open' | 'closed' = 'connecting';
  /** A retired session gets no new calls, and closes after its last one. */
  private isRetired = false;
  /** Set until the node has reported its version. The frames that open Produce calls wait for that in `held`. */
  private check: { readonly callId: number; readonly held: proto.SessionFrame[] } | undefined;
  private socket: Http2Session | undefined;
  private liveness: Liveness | undefined;
  private readonly ignoreTokens: (() => void) | undefined;
  /** The first and the last time in the current series of unserved calls. */
  private readonly unserved = { firstMs: 0, lastMs: Number.NEGATIVE_INFINITY };
  private lastId = 0;
  /** The value of `lastId` when the last message arrived. */
  private lastIdAtResponse = 0;
  private producers = 0;
  private consumers = 0;
  private jobWaits = 0;

  constructor(address: string, options: SessionOptions) {
    const { cluster, isBulk } = options;
    this.address = address;
    this.options = options;
    this.connection = new RpcClient(proto.SessionServiceDefinition, address, { cluster, keepaliveTimeMs: -1 });
    this.stream = this.connection.duplex('session', { metadata: isBulk ? { [SESSION_HEADER]: 'bulk' } : {} });
    this.outbox = new Outbox({
      isBulk,
      splitBytesMax: LIMITS.sessionSplitBytes,
      // Ignore the result, because `run` reports a broken stream.
      write: (frames, written) => void this.stream.send({ frames }, written),
      expectsMore: () => this.state !== 'open' || this.consumers > 0 || this.calls.size > LIMITS.sessionFewCalls,
      prepare: () => this.admit(),
    });
    // A session keeps the permissions that it started with.
    this.ignoreTokens = cluster.tokens?.listen(({ changesGrant }) => changesGrant && this.retire());
    if (options.versionCheck.isNeeded) this.check = { callId: this.listMembers(), held: [] };
    void this.run();
    // The calls have their own timeouts, and `run` reports a failure to connect.
    this.connection.waitForReady(Number.POSITIVE_INFINITY).then(
      () => this.state === 'connecting' && this.enter('handshaking'),
      () => undefined,
    );
  }

  get acceptsCalls(): boolean {
    return this.state !== 'closed' && !this.isRetired;
  }

  /** Whether it has a read or a unary call. */
  get isReading(): boolean {
    return this.calls.size > this.producers + this.consumers + this.jobWaits;
  }

  nextCallId(): number {
    if (++this.lastId >= LAST_CALL_ID) this.isRetired = true;
    return this.lastId;
  }

  start<Call extends SessionCall>(call: Call): Call {
    if (this.calls.size === 0) this.socket?.ref();
    this.calls.set(call.id, call);
    this.count(call, 1);
    if (this.state === 'closed')
      this.finish(call, new FlotillaError('UNREACHABLE', `the connection to ${this.address} has been closed`));
    else if (call.terms.closing?.aborted === true) this.finish(call, clientClosed());
    else {
      this.started.push(call);
      this.outbox.schedule();
    }
    return call;
  }

  /** Like `RpcClient.unaryOf`, for a method that sessions carry. */
  unaryOf<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
    service: Service,
    name: Name,
    request: RequestOf<Service, Name>,
    { timeoutMs = Number.POSITIVE_INFINITY, signal }: CallOptions = {},
    closing?: AbortSignal,
  ): Promise<ResponseOf<Service, Name>> {
    const method = present(carriedMethodOf(service, name), 'a session carries the method');
    const call = new RequestCall(this, { method, connectTimeoutMs: timeoutMs, timeoutMs, closing }, request);
    if (method === CARRIED.get || method === CARRIED.findReceipt) call.stream = (request as { stream: string }).stream;
    this.start(call).cancelOnAbort([signal]);
    return call.next() as Promise<ResponseOf<Service, Name>>;
  }

  flush(): void {
    if (this.state === 'open') this.outbox.flush();
  }

  send(call: SessionCall, frame: proto.SessionFrame): void {
    if (call.state === 'ended') return;
    this.outbox.add(call.queue, frame);
    this.outbox.schedule();
  }

  cancel(call: SessionCall, failure: FlotillaError | undefined): void {
    if (call.state === 'ended') return;
    this.outbox.drop(call.queue);
    if (call.state !== 'unsent') this.send(call, frameOf(call.id, FrameKind.ABORT));
    this.finish(call, failure);
  }

  /** Cancels the calls of a client that is closing. Its producers and consumers end their own calls. */
  cancelCallsOf(closing: AbortSignal): void {
    for (const call of this.calls.values()) if (call.terms.closing === closing) call.cancel(clientClosed());
  }

  retire(): void {
    this.isRetired = true;
    if (this.calls.size === 0) this.close();
  }

  /**
   * Records that the node could not serve a call, and retires the session if that continues. The address may belong to
   * a load balancer, which chooses another node only for a new connection.
   */
  recordUnserved(): void {
    const { unserved } = this;
    const nowMs = this.options.clock.nowMs();
    if (nowMs - unserved.lastMs > LIMITS.sessionIdleMs) unserved.firstMs = nowMs;
    unserved.lastMs = nowMs;
    if (nowMs - unserved.firstMs >= LIMITS.sessionUnservedMs) this.retire();
  }

  private async run(): Promise<void> {
    try {
      await this.stream.receiveDirectly(
        (stream, clusterId) => this.accepted(stream, clusterId),
        ({ frames }) => {
          if (frames.length > 0) this.lastIdAtResponse = this.lastId;
          for (const frame of frames) this.receive(frame);
        },
      );
      this.close(new FlotillaError('OUTCOME_UNKNOWN', `${this.address} ended the session`));
    } catch (error) {
      const failure = toFlotillaError(error);
      this.close(isUnknownMethod(failure) ? await this.explainMissingSessions(failure) : failure);
    }
  }

  /** A server without sessions is either a node that is too old, or no Flotilla node at all. */
  private async explainMissingSessions(failure: FlotillaError): Promise<FlotillaError> {
    try {
      await this.options.versionCheck.probe(this.connection, { timeoutMs: LIMITS.clientOverdueMs });
      return failure;
    } catch (error) {
      return error instanceof FlotillaError && error.code === 'UPGRADE_NEEDED' ? error : failure;
    }
  }

  /** Restarts the timeouts, because each step of opening takes round trips of its own. */
  private enter(state: 'handshaking' | 'open'): void {
    this.state = state;
    this.started = [...this.calls.values()];
    for (const call of this.started) call.deadline?.clear();
    this.outbox.schedule();
  }

  private accepted(stream: ClientHttp2Stream | undefined, clusterId: string | undefined): void {
    if (this.state === 'closed') return;
    if (this.check === undefined) this.enter('open');
    // A node that is starting sends its cluster id only on a new session.
    if (clusterId === undefined) this.isRetired = true;
    if (stream === undefined) return;
    this.socket = stream.session?.once('goaway', () => this.retire());
    const silence = (): FlotillaError => new FlotillaError('OUTCOME_UNKNOWN', `${this.address} is not responding`);
    this.liveness = new Liveness(stream, this.options.clock, {
      activity: () => {
        if (this.options.isBulk && this.producers > 0) return 'uploading';
        if (this.isReading || [...this.calls.values()].some(({ deadline }) => deadline?.isSet)) return 'reading';
        return this.calls.size === 0 ? 'idle' : 'attached';
      },
      probe: () => void (this.probes.frames.length === 0 && this.listMembers()),
      minTimeoutMs: this.options.minTimeoutMs,
      onSuspect: () => this.abandonReads(silence()),
      onDead: () => this.close(silence()),
      onUnused: () => this.close(),
    });
  }

  /** Lists the members, which no rate limit counts, outside `calls`. Returns the id of the call. */
  private listMembers(): number {
    const callId = this.nextCallId();
    this.outbox.add(this.probes, { ...frameOf(callId, FrameKind.MESSAGE), method: CARRIED.listMembers.id });
    this.outbox.schedule();
    return callId;
  }

  private maySend({ terms: { method } }: SessionCall): boolean {
    if (this.state === 'open') return true;
    // The first frame of a Produce call has no request.
    return this.check === undefined ? SENT_EARLY.has(method) : method === CARRIED.produce;
  }

  /** Timeouts start here, because the application may spend a long turn issuing thousands of calls. */
  private admit(): void {
    const { started } = this;
    if (started.length > 0) this.started = [];
    for (const call of started) {
      if (call.state === 'sent') this.setDeadline(call, call.terms.timeoutMs);
      if (call.state !== 'unsent') continue;
      const maySend = this.maySend(call);
      if (this.state === 'connecting') this.setDeadline(call, call.terms.connectTimeoutMs);
      else if (maySend && (call.stream === undefined || this.backlog.tryAdmit(call.stream))) this.sendStart(call);
      else if (this.state === 'handshaking') this.setDeadline(call, call.terms.timeoutMs);
      else if (call.stream !== undefined && !this.backlog.push(call.stream, call)) call.cancel(tooManyReads());
    }
    if (this.backlog.length > 0) this.backlog.release((call) => this.sendStart(call));
  }

  private setDeadline(call: SessionCall, timeoutMs: number): void {
    call.deadline ??= this.options.clock.timer('running', () => this.timeOut(call));
    call.deadline.set(timeoutMs);
  }

  private sendStart(call: SessionCall): void {
    const frame = call.firstFrame();
    frame.method = call.terms.method.id;
    call.state = 'sent';
    this.setDeadline(call, call.terms.timeoutMs);
    this.outbox.add(call.queue, frame);
  }

  private receive(frame: proto.SessionFrame): void {
    const { check } = this;
    if (check === undefined) this.dispatch(frame);
    else if (frame.callId !== check.callId) check.held.push(frame);
    else if (frame.kind === FrameKind.ABORT) this.close(failureFromProto(decodeMessage(proto.Failure, frame.payload)));
    else if (frame.kind === FrameKind.MESSAGE && this.state !== 'closed') {
      // If this throws, the session ends with the error.
      this.options.versionCheck.verify(this.address, decodeMessage(proto.ListMembersResponse, frame.payload));
      this.check = undefined;
      this.enter('open');
      for (const held of check.held) this.dispatch(held);
    }
  }

  private dispatch({ callId, kind, payload, creditBytes }: proto.SessionFrame): void {
    const call = this.calls.get(callId);
    if (call === undefined) return;
    if (call.state === 'sent') this.settle(call, 'answered');
    try {
      if (creditBytes > 0) call.onCredit?.(creditBytes);
      if (kind === FrameKind.MESSAGE) {
        const { parts } = call;
        call.parts = undefined;
        call.onMessage(parts === undefined ? payload : Buffer.concat([...parts, payload]));
        if (!call.terms.method.definition.responseStream) this.finish(call, undefined);
      } else if (kind === FrameKind.END) this.finish(call, undefined);
      else if (kind === FrameKind.ABORT) this.failed(call, failureFromProto(decodeMessage(proto.Failure, payload)));
      else if (kind === FrameKind.PART) call.addPart(payload);
    } catch (error) {
      this.cancel(call, toFlotillaError(error));
    }
  }

  private failed(call: SessionCall, failure: FlotillaError): void {
    if (failure.code === 'SHUTTING_DOWN') this.isRetired = true;
    if (call.terms.method.definition.requestStream && isUnserved(failure)) this.recordUnserved();
    this.options.cluster.security.onFailure?.(failure);
    this.outbox.drop(call.queue);
    this.finish(call, failure);
  }

  private settle(call: SessionCall, state: 'answered' | 'ended'): void {
    call.deadline?.clear();
    if (call.state === 'sent' && call.stream !== undefined) {
      this.backlog.settled(call.stream);
      if (this.backlog.length > 0) this.outbox.schedule();
    }
    call.state = state;
  }

  private finish(call: SessionCall, failure: FlotillaError | undefined): void {
    this.settle(call, 'ended');
    this.calls.delete(call.id);
    this.count(call, -1);
    if (this.calls.size === 0) {
      // An attempt to connect would keep the process alive.
      if (this.isRetired || this.state !== 'open') this.close();
      else this.socket?.unref();
    }
    call.onEnd(failure);
  }

  private count({ terms }: SessionCall, change: number): void {
    if (terms.method === CARRIED.produce) this.producers += change;
    else if (terms.method === CARRIED.consume) this.consumers += change;
    else if (terms.method === CARRIED.waitForJobs) this.jobWaits += change;
  }

  private timeOut(call: SessionCall): void {
    const { method, connectTimeoutMs, timeoutMs } = call.terms;
    // The node cannot accept a session before it gets the token, so a slow function must not count as a wrong address.
    const noToken = this.state === 'handshaking' ? this.options.cluster.tokens?.pendingError() : undefined;
    if (noToken !== undefined) call.cancel(noToken);
    else if (this.state === 'connecting' || method.definition.requestStream) {
      this.isRetired = true;
      call.cancel(connectTimeoutError(this.address, connectTimeoutMs));
    } else {
      const failure = responseTimeoutError(this.address, timeoutMs);
      // Retries would keep adding frames to a connection that takes none.
      if (this.state === 'handshaking' || call.queue.bytes > 0) this.isRetired = true;
      // An HTTP/2 proxy answers pings even if its node does not.
      if (call.id > this.lastIdAtResponse) this.recordUnserved();
      call.cancel(failure);
      // The queued reads of the event stream move to another node together, instead of timing out in waves.
      if (call.stream !== undefined) for (const waiting of this.backlog.drain(call.stream)) waiting.cancel(failure);
    }
  }

  /** Reads can continue on another node at no cost. Producers and consumers decide for themselves when to leave. */
  private abandonReads(failure: FlotillaError): void {
    this.isRetired = true;
    for (const call of this.calls.values()) if (call.terms.method === CARRIED.read) this.cancel(call, failure);
  }

  private close(failure?: FlotillaError): void {
    if (this.state === 'closed') return;
    this.state = 'closed';
    this.liveness?.stop();
    this.ignoreTokens?.();
    this.stream.cancel();
    this.connection.close();
    this.options.onClosed();
    for (const call of this.calls.values()) this.finish(call, failure);
  }
}
