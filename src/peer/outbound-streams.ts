import { nextTick } from 'node:process';
import {
  actorId,
  counter,
  errorFromRecord,
  FlotillaError,
  type GroupId,
  ignoreFailure,
  LIMITS,
  logIndex,
  present,
  term,
} from '../base/index.ts';
import { conditionsToProto, frameOf, keyToProto, type NodeKey, proto, stampToProto } from '../codecs/index.ts';
import { NO_PRODUCER } from '../event/index.ts';
import {
  type ChannelSecurity,
  type ClientDuplex,
  type ClientReadable,
  type ConnectionOptions,
  RpcClient,
} from '../grpc-transport/index.ts';
import type { Proposed } from '../state-machines/index.ts';
import type { SubmittedBatch } from '../stream/index.ts';
import { isCopyError } from './copies.ts';
import { CallerHandshake } from './handshake.ts';
import { foreign, type Hello } from './hello.ts';
import type { MigratedKeys } from './migrated-keys.ts';
import { OutboundRelay, type RelayedCall, type RelayOptions } from './relay.ts';

/** A node rejects a frame with more than 65,536 fields, and each message has up to ten besides its records. */
const FRAME_MESSAGES = 4096;

interface PendingForward {
  readonly bytes: number;
  resolve(proposed: Proposed): void;
  reject(error: FlotillaError): void;
}

export interface OutboundOptions {
  /** The TLS settings for peer connections. If undefined, they are unencrypted. */
  readonly security: ChannelSecurity | undefined;
  readonly key: NodeKey;
  readonly migratedKeys?: MigratedKeys | undefined;
  /** Vouchers that prove this node's membership to a peer whose log does not list it yet. */
  readonly vouchers: () => proto.Voucher[];
  /** The limit of bytes queued for the connection. */
  readonly queueBytes: number;
  /** Called when the peer has accepted all streams. */
  readonly onAccepted: () => void;
  /** Called when a stream ends or fails its handshake. */
  readonly onEnd: (failure: FlotillaError | undefined) => void;
}

/**
 * The streams that this node opens to a peer over one connection. Each instance has a new channel, because the grpc-js
 * backoff would delay reconnecting to a recovered peer and hide why the last attempt failed.
 */
export class OutboundStreams {
  private readonly options: OutboundOptions;
  private readonly client: RpcClient<typeof proto.PeerServiceDefinition>;
  private readonly delivering: ClientDuplex<proto.DeliverRequest, proto.DeliverResponse>;
  private readonly forwarding: ClientDuplex<proto.ForwardRequest, proto.ForwardResponse> | undefined;
  private readonly hello: Hello;
  /** Forwarded batches that have no response yet, by request id. */
  private readonly forwards = new Map<number, PendingForward>();
  private forwardedBytes = 0;
  private lastRequest = 0;
  /** The number of streams that the peer has not accepted yet. */
  private awaited = 0;
  private frame: proto.DeliverRequest[] = [];
  private frameBytes = 0;
  private queuedBytes = 0;
  /** The number of frames that have not been written to the connection yet. */
  private unwritten = 0;

  constructor(address: string, hello: Hello, options: OutboundOptions) {
    this.options = options;
    this.hello = hello;
    this.client = connectionTo(address, options);
    const handshake = new CallerHandshake(hello, options.key, 'Deliver', options.migratedKeys);
    const delivering = this.client.duplex('deliver', handshake);
    this.delivering = delivering;
    // Replies to delivered messages arrive on the connection that the peer opens, so responses are ignored here.
    this.open(
      delivering,
      handshake,
      () => undefined,
      (value) => delivering.send({ group: 0, message: { $case: 'proof', value }, more: [], replicas: undefined }),
    );
    if (hello.link === 'bulk')
      this.forwarding = this.openForward(new CallerHandshake(hello, options.key, 'Forward', options.migratedKeys));
  }

  /** Whether HTTP/2 is established. From then on, pings detect a dead peer. */
  get isConnected(): boolean {
    return this.client.isReady;
  }

  /** Queues a message for the next frame. Returns false and drops it if the queue is full. */
  deliver(request: proto.DeliverRequest, bytes: number): boolean {
    if (this.queuedBytes > 0 && this.queuedBytes + bytes > this.options.queueBytes) return false;
    this.queuedBytes += bytes;
    if (this.frameBytes + bytes > LIMITS.appendMessageBytes || this.frame.length >= FRAME_MESSAGES) this.sendFrame();
    if (this.frame.length === 0) nextTick(this.sendUnlessWriting);
    this.frame.push(request);
    this.frameBytes += bytes;
    return true;
  }

  /**
   * Rejects with TOO_MANY_REQUESTS, without sending anything, if too many batches are already waiting for the leader.
   */
  forward(
    group: GroupId,
    { body: packed, stamp = NO_PRODUCER, conditions = [], key, job, client = '' }: SubmittedBatch,
  ): Promise<Proposed> {
    const forwarding = present(this.forwarding, 'forwarding batches requires the bulk connection');
    const bytes = packed.body.byteLength;
    const { size } = this.forwards;
    const isFull = size > 0 && this.forwardedBytes + bytes > LIMITS.pendingProposalBytes;
    if (isFull || size >= LIMITS.pendingProposals) {
      const why = 'too many batches are waiting for the leader; nothing was proposed: try again';
      return Promise.reject(new FlotillaError('TOO_MANY_REQUESTS', why));
    }
    const requestId = ++this.lastRequest;
    this.forwardedBytes += bytes;
    const outcome = new Promise<Proposed>((resolve, reject) =>
      this.forwards.set(requestId, { bytes, resolve, reject }),
    );
    void forwarding.send({
      requestId,
      group,
      packed,
      producer: stampToProto(stamp),
      key: key && keyToProto(key),
      job,
      client,
      proof: undefined,
      conditions: conditionsToProto(conditions.map(({ terms }) => terms)),
    });
    return outcome;
  }

  /** Settles a forwarded batch with the leader's response. */
  private settle({ requestId, outcome }: proto.ForwardResponse): void {
    const pending = this.forwards.get(requestId);
    if (pending === undefined) return;
    this.forwards.delete(requestId);
    this.forwardedBytes -= pending.bytes;
    if (outcome?.$case === 'proposed') {
      const { value } = outcome;
      pending.resolve({
        firstCounter: counter(value.firstCounter),
        actor: value.actorId === 0 ? this.hello.actor : actorId(value.actorId),
        index: logIndex(value.logIndex),
        term: term(value.term),
        ...(value.isDuplicate && { isDuplicate: true }),
      });
      return;
    }
    pending.reject(
      errorFromRecord(outcome?.value ?? { code: 'OUTCOME_UNKNOWN', message: 'the leader sent an empty response' }),
    );
  }

  /** Relays a client's call. A streaming call gets its own connection, with a window of two messages. */
  relay(call: RelayedCall, options: RelayOptions): OutboundRelay {
    const { key, vouchers } = this.options;
    return new OutboundRelay(call, {
      ...options,
      to: this.hello.wanted.actor,
      client: options.isLasting
        ? connectionTo(this.client.address, this.options, streamingOptions(options))
        : this.client,
      handshake: new CallerHandshake(this.hello, key, 'Relay', this.options.migratedKeys),
      vouchers,
    });
  }

  close(): void {
    this.delivering.cancel();
    this.forwarding?.cancel();
    this.client.close();
    // Any batch that was sent may have been proposed.
    const why = 'the link to the leader was lost before it answered: the batch may have been appended, or may still be';
    for (const { reject } of this.forwards.values()) reject(new FlotillaError('OUTCOME_UNKNOWN', why));
    this.forwards.clear();
  }

  /**
   * Sending one message costs as much as sending a hundred in one frame, and grpc-js writes only once per event loop
   * iteration. A busy node produces far more, so all messages queued during a write share the next frame.
   */
  private readonly sendUnlessWriting = (): void => {
    if (this.unwritten === 0) this.sendFrame();
  };

  private sendFrame(): void {
    if (this.frame.length === 0) return;
    const { frame, frameBytes } = this;
    this.frame = [];
    this.frameBytes = 0;
    this.unwritten++;
    // Ignore the stream's backpressure, because `queueBytes` already limits the queue.
    void this.delivering.send(frameOf(frame), () => {
      this.queuedBytes -= frameBytes;
      this.unwritten--;
      this.sendUnlessWriting();
    });
  }

  private openForward(handshake: CallerHandshake): NonNullable<OutboundStreams['forwarding']> {
    const forwarding = this.client.duplex('forward', handshake);
    const onResponse = (response: proto.ForwardResponse): void => this.settle(response);
    this.open(forwarding, handshake, onResponse, (proof) =>
      forwarding.send({
        client: '',
        requestId: 0,
        group: 0,
        packed: undefined,
        producer: undefined,
        key: undefined,
        job: undefined,
        conditions: [],
        proof,
      }),
    );
    return forwarding;
  }

  /** Tracks a new stream, and calls `prove` to prove this node's identity once the peer has proved its own identity. */
  private open<Response>(
    stream: ClientReadable<Response>,
    handshake: CallerHandshake,
    onResponse: (response: Response) => void,
    prove: (proof: proto.Proof) => unknown,
  ): void {
    const { onAccepted, onEnd } = this.options;
    this.awaited++;
    handshake.proveOn(stream, () => prove(handshake.proof(this.options.vouchers())), onEnd);
    let isAccepted = false;
    const take = (response: Response): void => {
      if (isAccepted) {
        onResponse(response);
        return;
      }
      isAccepted = true;
      this.awaited--;
      if (this.awaited === 0) onAccepted();
    };
    // Use `ended` to detect the end, because it does not wait for buffered responses.
    stream.receive(take).catch(ignoreFailure);
    void stream.ended.then((failure) => onEnd(handshake.isProved ? failure : unproved(failure)));
  }
}

const LINK: ConnectionOptions = { keepaliveTimeMs: LIMITS.peerKeepaliveMs, keepaliveTimeoutMs: LIMITS.peerKeepaliveMs };

/**
 * Keepalive settings for relayed calls that ping frequently. A node without a replica is not notified of elections, so
 * it must detect a silent leader as fast as a client does.
 */
const PROBING: ConnectionOptions = {
  keepaliveTimeMs: LIMITS.clientReadKeepaliveTimeMs,
  keepaliveTimeoutMs: LIMITS.clientReadKeepaliveTimeoutMs,
};

function streamingOptions({ probesOften = false }: RelayOptions): ConnectionOptions {
  return { ...(probesOften ? PROBING : LINK), windowBytes: 2 * LIMITS.readResponseBytes };
}

function connectionTo(
  address: string,
  { security }: Pick<OutboundOptions, 'security'>,
  bounds = LINK,
): RpcClient<typeof proto.PeerServiceDefinition> {
  return new RpcClient(proto.PeerServiceDefinition, address, { ...bounds, security });
}

/** Whether a peer's rejection ends this node's participation in the cluster. */
export function isFatalRejection(failure: FlotillaError): boolean {
  return failure.code === 'ROLLED_BACK' || failure.code === 'REMOVED' || isCopyError(failure);
}

/**
 * Downgrades a fatal error from a peer that has not proved its identity. An unauthenticated node must not be able to
 * make this node quarantine its data or leave the cluster.
 */
function unproved(failure: FlotillaError | undefined): FlotillaError | undefined {
  return failure !== undefined && isFatalRejection(failure)
    ? foreign(`the remote node failed to prove its identity and reported: ${failure.message}`)
    : failure;
}
