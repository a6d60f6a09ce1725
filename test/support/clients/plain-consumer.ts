import assert from 'node:assert/strict';
import { FlotillaError } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { type ClientDuplex, RpcClient } from '../../../src/grpc-transport/index.ts';

type Call = ClientDuplex<proto.ConsumeRequest, proto.ConsumeResponse>;

export interface PlainConsumerOptions {
  readonly address: string;
  /** Default: the stream `default`. */
  readonly stream?: string;
  readonly group: string;
  readonly credit?: number;
  /** Returns the settlement for a delivery, or undefined to leave it unsettled. Default: acknowledge it. */
  readonly answer?: (delivery: proto.Delivery) => Partial<proto.Settlement> | undefined;
  readonly onSettled?: (settled: proto.Settled) => void;
  /** Stops reading from the gRPC stream after the first deliveries. */
  readonly stopsReading?: boolean;
}

/** A consumer that uses plain protobuf, like a client in another language. It only connects to the given node. */
export class PlainConsumer {
  /** The error that ended each of its gRPC streams. */
  readonly ends: FlotillaError[] = [];
  joins = 0;
  /** The number of events received. */
  received = 0;
  private readonly options: PlainConsumerOptions;
  private readonly client: RpcClient<typeof proto.GroupServiceDefinition>;
  private readonly running: Promise<void>;
  private call: Call | undefined;
  private isStopped = false;
  private lastRequest = 0;

  constructor(options: PlainConsumerOptions) {
    this.options = options;
    this.client = new RpcClient(proto.GroupServiceDefinition, options.address);
    this.running = this.run();
  }

  /** Rejects if any gRPC stream ended with a non-retryable error. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.call?.cancel();
    await this.running;
    this.client.close();
  }

  private async run(): Promise<void> {
    while (!this.isStopped) {
      const call = this.client.duplex('consume');
      this.call = call;
      const { stream = '', group } = this.options;
      const join = {
        stream,
        group,
        leaderOnly: false,
        tracksLeases: false,
        followsChanges: false,
        consumerName: '',
        packed: false,
        incarnation: '',
      };
      void call.send({ request: { $case: 'join', value: join }, credit: 0 });
      // Credit can be granted without waiting for the join response.
      void call.send({ request: undefined, credit: this.options.credit ?? 100 });
      try {
        await call.receive(({ response }) => this.take(call, response));
      } catch (error) {
        assert.ok(error instanceof FlotillaError);
        if (this.isStopped) return;
        this.ends.push(error);
        assert.ok(error.retryable, `${error.code}: ${error.message}`);
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    }
  }

  private take(call: Call, response: proto.ConsumeResponse['response']): Promise<void> | undefined {
    const { answer = () => ({}), onSettled, stopsReading } = this.options;
    const grant = (value: number): void => void call.send({ request: undefined, credit: value });
    if (response?.$case === 'joined') this.joins++;
    if (response?.$case === 'settled') onSettled?.(response.value);
    if (response?.$case !== 'deliveries') return undefined;
    const { deliveries } = response.value;
    this.received += deliveries.length;
    if (stopsReading === true) return new Promise(() => undefined);
    let answered = 0;
    for (const delivery of deliveries) {
      const settlement = answer(delivery);
      if (settlement === undefined) continue;
      const done = { deliveryId: delivery.deliveryId, more: 0, outcome: { $case: 'done', value: true } } as const;
      const value = {
        cancelCredit: false,
        wantsClaims: false,
        requestId: String(++this.lastRequest),
        answers: [done],
        append: undefined,
        ...settlement,
      };
      void call.send({ request: { $case: 'settlement', value }, credit: 0 });
      answered++;
    }
    if (answered > 0) grant(answered);
    return undefined;
  }
}
