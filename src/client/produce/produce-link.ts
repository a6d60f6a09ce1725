import { FlotillaError, toFlotillaError } from '../../base/index.js';
import { type ClientDuplex, RpcClient } from '../../rpc/index.js';
import { conditionsToProto, failureFromProto, proto } from '../../wire/index.js';
import type { ClientContext } from '../connection/attempts.js';
import { connected } from '../connection/connected.js';
import { KEEPALIVE } from '../connection/connection-pool.js';
import type { Batch } from './batch.js';

/** One produce stream to one node; of no use once `onEnd` was called. */
export interface ProduceLink {
  /** HOST:PORT */
  readonly address: string;
  /** Why the stream is over, if it is. */
  readonly endedWith: FlotillaError | undefined;
  /** `written` runs when the connection has taken the batch. */
  send(batch: Batch, producer: proto.ProducerStamp, written: () => void): void;
  /** Breaks the stream off. Nothing is reported afterwards. */
  close(): void;
}

/** What comes back on a produce stream. */
export interface ProduceLinkEvents {
  onReceipt(link: ProduceLink, requestId: number, receipt: proto.Receipt): void;
  onFailure(link: ProduceLink, requestId: number, error: FlotillaError): void;
  /** The node told where the stream's leader is, and all members. */
  onLeader(link: ProduceLink, notice: proto.LeaderNotice): void;
  /** The stream is over; what was sent and not answered has no answer any more. */
  onEnd(link: ProduceLink, error: FlotillaError): void;
}

type LinkContext = Pick<ClientContext, 'stream' | 'incarnation' | 'cluster'>;

/** How long a node has to end a stream that was left; then it is cancelled. */
const GOODBYE_MS = 1000;

/** A produce stream over gRPC, on a connection of its own. */
export class RpcProduceLink implements ProduceLink {
  readonly address: string;
  endedWith: FlotillaError | undefined;
  private readonly stream: string;
  private readonly pin: LinkContext['incarnation'];
  private readonly client: RpcClient<typeof proto.EventServiceDefinition>;
  private readonly call: ClientDuplex<proto.ProduceRequest, proto.ProduceResponse>;
  private readonly events: ProduceLinkEvents;
  private closed = false;

  private constructor(address: string, { stream, incarnation, cluster }: LinkContext, events: ProduceLinkEvents) {
    this.address = address;
    this.stream = stream;
    this.pin = incarnation;
    this.events = events;
    this.client = new RpcClient(proto.EventServiceDefinition, address, { ...KEEPALIVE, cluster });
    this.call = this.client.duplex('produce');
  }

  /**
   * Rejects with UNREACHABLE, at the latest after `timeoutMs`, or with the node's refusal; nothing can have been sent
   * until this resolves.
   */
  static async open(
    address: string,
    timeoutMs: number,
    context: LinkContext,
    events: ProduceLinkEvents,
  ): Promise<ProduceLink> {
    const link = new RpcProduceLink(address, context, events);
    try {
      await connected(link.client, link.call, timeoutMs);
    } catch (error) {
      link.call.cancel();
      link.client.close();
      throw error;
    }
    void link.receive();
    return link;
  }

  send(batch: Batch, producer: proto.ProducerStamp, written: () => void): void {
    // The window of batches in flight bounds what waits here, so the answer of send() is not needed; a stream that
    // breaks is told by its end.
    const { body, count, checksum } = batch.packed;
    const { conditions } = batch;
    const namesEvents = this.pin.first !== '' && conditions.some(({ after }) => after !== undefined);
    void this.call.send(
      {
        requestId: String(batch.requestId),
        stream: this.stream,
        events: [],
        packed: { body, count, checksum },
        producer: namesEvents ? { ...producer, incarnation: this.pin.first } : producer,
        conditions: conditionsToProto(conditions),
      },
      written,
    );
  }

  close(): void {
    if (this.closed) return;
    this.closed = true;
    if (this.endedWith !== undefined) return;
    this.call.end();
    const goodbye = setTimeout(() => this.call.cancel(), GOODBYE_MS);
    void this.call.ended.then(() => clearTimeout(goodbye));
    this.client.close();
  }

  private async receive(): Promise<void> {
    let end = new FlotillaError('OUTCOME_UNKNOWN', `${this.address} ended the produce stream`);
    try {
      await this.call.receive((response) => {
        if (!this.closed) this.onResponse(response);
      });
    } catch (error) {
      end = toFlotillaError(error);
    }
    if (this.closed) return;
    this.endedWith = end;
    this.client.close();
    this.events.onEnd(this, end);
  }

  private onResponse({ requestId, outcome }: proto.ProduceResponse): void {
    switch (outcome?.$case) {
      case 'receipt':
        this.pin.acknowledged(outcome.value);
        this.events.onReceipt(this, Number(requestId), outcome.value);
        return;
      case 'leader':
        this.events.onLeader(this, outcome.value);
        return;
      case 'failure':
        this.events.onFailure(this, Number(requestId), failureFromProto(outcome.value));
        return;
      default: {
        const why = `${this.address} sent an unsupported response; upgrade the client`;
        this.events.onFailure(this, Number(requestId), new FlotillaError('OUTCOME_UNKNOWN', why));
      }
    }
  }
}
