import { FlotillaError } from '../../base/index.ts';
import { conditionsToProto, failureFromProto, type proto } from '../../codecs/index.ts';
import { describeVersions } from '../../event/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { ProduceCall } from '../connection/produce-call.ts';
import type { Batch } from './batch.ts';

/** A produce stream to one node. It cannot be used after `onEnd` is called. */
export interface ProduceLink {
  /** HOST:PORT */
  readonly address: string;
  /** The error that ended the stream, or undefined while it is open. */
  readonly endedWith: FlotillaError | undefined;
  /** See `ProduceCall`. */
  readonly isCrowded?: boolean;
  /** `written` runs when the batch has been written to the connection. */
  send(batch: Batch, producer: proto.ProducerStamp, written: () => void): void;
  /** Closes the stream. No events are reported afterwards. */
  close(): void;
}

/** Callbacks for the responses on a produce stream. */
export interface ProduceLinkEvents {
  onReceipt(link: ProduceLink, requestId: number, receipt: proto.Receipt): void;
  onFailure(link: ProduceLink, requestId: number, error: FlotillaError): void;
  /** Called when the node reports the stream's leader and the cluster members. */
  onLeader(link: ProduceLink, notice: proto.LeaderNotice): void;
  /** Called when the stream ends. Batches still in flight will get no response. */
  onEnd(link: ProduceLink, error: FlotillaError): void;
}

type LinkContext = Pick<ClientContext, 'stream' | 'incarnation' | 'pool'>;

/** Maps batches and their outcomes to the messages of a Produce call. */
export class RpcProduceLink implements ProduceLink {
  readonly address: string;
  endedWith: FlotillaError | undefined;
  private readonly context: LinkContext;
  private readonly pin: LinkContext['incarnation'];
  private readonly events: ProduceLinkEvents;
  private call: ProduceCall | undefined;

  private constructor(address: string, context: LinkContext, events: ProduceLinkEvents) {
    this.address = address;
    this.context = context;
    this.pin = context.incarnation;
    this.events = events;
  }

  /** Rejects with the node's error, or with UNREACHABLE within `timeoutMs`. Nothing is sent before this resolves. */
  static async open(
    address: string,
    timeoutMs: number,
    context: LinkContext,
    events: ProduceLinkEvents,
    isIndependent = false,
  ): Promise<ProduceLink> {
    const link = new RpcProduceLink(address, context, events);
    link.call = await context.pool.produce(
      address,
      timeoutMs,
      {
        onResponse: (response) => link.onResponse(response),
        onEnd: (failure) => link.onEnd(failure),
      },
      !isIndependent,
    );
    return link;
  }

  get isCrowded(): boolean {
    return this.call?.isCrowded === true;
  }

  send(batch: Batch, producer: proto.ProducerStamp, written: () => void): void {
    const { body, count, checksum } = batch.packed;
    const { conditions, idempotencyKey, contentDigest, job } = batch.terms;
    const namesEvents = this.pin.first !== '' && conditions.some(({ after }) => after !== undefined);
    this.call?.send(
      {
        requestId: String(batch.requestId),
        stream: this.context.stream,
        events: [],
        packed: { body, count, checksum },
        producer: namesEvents ? { ...producer, incarnation: this.pin.first } : producer,
        conditions: conditionsToProto(conditions),
        idempotencyKey,
        contentDigest,
        job,
        versions: describeVersions(batch.events()),
      },
      written,
    );
  }

  close(): void {
    this.call?.close();
  }

  private onEnd(failure: FlotillaError | undefined): void {
    this.endedWith = failure ?? new FlotillaError('OUTCOME_UNKNOWN', `${this.address} ended the produce stream`);
    this.events.onEnd(this, this.endedWith);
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

type Notice = Pick<proto.LeaderNotice, 'address' | 'isThisNode'>;

/** Tracks the latest leader notice received on each produce link. */
export class LeaderHints {
  /** `isNew` is true if the leader has changed and no batch has been acknowledged since. */
  private readonly last = new WeakMap<ProduceLink, Notice & { isNew: boolean }>();

  /** Whether the link's previous notice named a different leader. */
  isChange(link: ProduceLink, address: string): boolean {
    return (this.last.get(link)?.address ?? address) !== address;
  }

  record(link: ProduceLink, notice: Notice): void {
    this.last.set(link, { isNew: this.isChange(link, notice.address), ...notice });
  }

  acknowledged(link: ProduceLink): void {
    const last = this.last.get(link);
    if (last !== undefined) last.isNew = false;
  }

  /** Returns the new leader's address if the batches in flight may have gone to its predecessor. */
  successor(link: ProduceLink): string | undefined {
    const last = this.last.get(link);
    return last?.isNew === true ? last.address : undefined;
  }

  isAtLeader(link: ProduceLink): boolean {
    return this.last.get(link)?.isThisNode === true;
  }
}
