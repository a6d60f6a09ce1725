import { type ActorId, type ErrorCode, FlotillaError, LIMITS } from '../base/index.js';
import type { CallContext, ClientDuplex, DuplexStream, OnMessage, RpcClient } from '../rpc/index.js';
import { decodePlainData, encodePlainData, type proto } from '../wire/index.js';
import type { CallerHandshake } from './handshake.js';
import type { InboundStream } from './inbound-streams.js';

const NOTHING = new Uint8Array(0);

/** How the other node says that it has done nothing: it does not let this one in, or is stopping. */
const NOTHING_DONE: ReadonlySet<ErrorCode> = new Set(['FOREIGN_NODE', 'ROLLED_BACK', 'REMOVED', 'SHUTTING_DOWN']);

/** What a client asks of a node that can't answer it, and who the client is. */
export interface RelayedCall extends Pick<proto.RelayedCall, 'name' | 'principal' | 'accountRef'> {
  readonly permissions: (Omit<proto.Permission, 'groups'> & { groups?: string[] })[];
  /** Plain data, as is all that is said later. */
  readonly request: unknown;
}

export interface RelayOptions {
  /** It has a connection of its own: where its client is slow, it must not hold up what else the peer answers. */
  readonly isLasting: boolean;
  /**
   * Of one that lasts: nothing else tells this node that the other one has fallen silent, so it asks often. Not for
   * batches, which a short stall would leave in doubt.
   */
  readonly probesOften?: boolean;
  /** Aborted when nobody waits for the answer any more. */
  readonly signal?: AbortSignal | undefined;
}

export interface OutboundRelayOptions extends RelayOptions {
  readonly to: ActorId;
  readonly client: RpcClient<typeof proto.PeerServiceDefinition>;
  readonly handshake: CallerHandshake;
  readonly vouchers: () => proto.Voucher[];
}

/** A client's call that this node has passed on to another. */
export class OutboundRelay {
  private readonly options: OutboundRelayOptions;
  private readonly stream: ClientDuplex<proto.RelayRequest, proto.RelayResponse>;
  /** The other side was not the node that was wanted. */
  private refusal: FlotillaError | undefined;
  private isSent = false;
  /** A call is reset a little after its end was told: the other side's headers may still come in between. */
  private isGivenUp = false;
  private onSent: () => void = () => undefined;
  private readonly sent = new Promise<void>((resolve) => {
    this.onSent = resolve;
  });

  constructor(call: RelayedCall, options: OutboundRelayOptions) {
    const { client, handshake, vouchers, isLasting, signal } = options;
    this.options = options;
    this.stream = client.duplex('relay', { metadata: handshake.metadata, signal });
    const prove = (): void => {
      if (this.isGivenUp) return;
      this.isSent = true;
      const request = encodePlainData(call.request);
      const permissions = call.permissions.map((permission) => ({ groups: [], ...permission }));
      void this.stream.send({
        proof: handshake.proof(vouchers()),
        call: { ...call, permissions, request },
        said: NOTHING,
      });
      this.onSent();
    };
    handshake.answerOn(this.stream, prove, (refusal) => {
      this.refusal = refusal;
      this.stream.cancel();
    });
    if (!isLasting) return;
    // Its connection is new, and no ping notices a silent node before a connection stands.
    const late = setTimeout(() => {
      if (!this.isSent) this.stream.cancel();
    }, LIMITS.relayConnectMs);
    void this.stream.ended.then(() => {
      clearTimeout(late);
      client.close();
    });
  }

  /** False while the other node can know nothing of the call. */
  hasGoneOut(): boolean {
    return this.isSent;
  }

  /**
   * Takes in what the other node answers, until it ends the call. Rejects as it refuses the call, with NO_LEADER where
   * it certainly has not looked at it, and with OUTCOME_UNKNOWN where that can't be said.
   */
  async receive(onAnswer: OnMessage<unknown>): Promise<void> {
    try {
      await this.stream.receive(({ said }) => onAnswer(decodePlainData(said)));
    } catch (error) {
      this.isGivenUp = true;
      const failure = this.refusal ?? error;
      if (!(failure instanceof FlotillaError)) throw failure;
      if (this.isSent && !NOTHING_DONE.has(failure.code)) throw failure;
      const why = `the leader, actor ${this.options.to}, can't be reached from this node; nothing was done: try again`;
      throw new FlotillaError('NO_LEADER', why, { cause: failure });
    }
  }

  /** What the client says further, once the call has gone out. As `ClientDuplex.send`. */
  send(said: unknown, written?: () => void): Promise<void> | undefined {
    if (!this.isSent) return this.sent.then(() => this.send(said, written));
    return this.stream.send({ proof: undefined, call: undefined, said: encodePlainData(said) }, written);
  }

  cancel(): void {
    this.stream.cancel();
  }
}

/** A call that another node has passed on to this one. */
export interface InboundRelay extends Pick<CallContext, 'sentAfterMs'> {
  readonly from: ActorId;
  readonly call: RelayedCall;
  /** Aborted when nobody waits for the answer any more. */
  readonly signal: AbortSignal;
  /** What the client says further. As `DuplexStream.receive`; nothing is taken in before. */
  receive(onSaid: OnMessage<unknown>): Promise<void>;
  /** As `ServerStream.send`. */
  send(answer: unknown): Promise<void> | undefined;
}

/** Answers a call that was passed on. */
export type AnswerRelayed = (relay: InboundRelay) => Promise<void>;

/**
 * Takes the requests of a relayed call in. `letIn` is asked for the first one; from then on `answer` has the call.
 * Resolves when that has ended it.
 */
export async function answerRelayed(
  stream: DuplexStream<proto.RelayRequest, proto.RelayResponse>,
  { inbound, sentAfterMs }: Pick<InboundRelay, 'sentAfterMs'> & { readonly inbound: InboundStream },
  letIn: (proof: proto.Proof | undefined) => Promise<void>,
  answer: AnswerRelayed,
): Promise<void> {
  let take: OnMessage<unknown> | undefined;
  const left = new AbortController();
  await new Promise<void>((resolve, reject) => {
    const begin = ({ call }: proto.RelayRequest): Promise<void> =>
      new Promise((listening) => {
        if (call === undefined) throw new FlotillaError('INVALID_ARGUMENT', 'call: is missing');
        const relay: InboundRelay = {
          from: inbound.caller.actor,
          call: { ...call, request: decodePlainData(call.request) },
          signal: left.signal,
          sentAfterMs,
          receive: (onSaid) => {
            take = onSaid;
            listening();
            return received;
          },
          send: (said) => stream.send({ said: encodePlainData(said) }),
        };
        answer(relay).then(resolve, reject);
      });
    const received = inbound.lasting(
      stream.receive((request) => {
        if (take === undefined) return letIn(request.proof).then(() => begin(request));
        return take(decodePlainData(request.said));
      }),
    );
    // A regular end is the caller's business: the answer is still to come.
    received.catch((error: unknown) => {
      left.abort(error);
      reject(error);
    });
  });
}
