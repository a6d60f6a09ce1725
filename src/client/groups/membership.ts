import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError, toFlotillaError } from '../../base/index.js';
import { parseEventId } from '../../event/index.js';
import { type ClientDuplex, RpcClient } from '../../rpc/index.js';
import { conditionsToProto, eventFromProto, failureFromProto, packBody, proto } from '../../wire/index.js';
import type { ClientContext } from '../connection/attempts.js';
import { connected } from '../connection/connected.js';
import { KEEPALIVE } from '../connection/connection-pool.js';
import { keepLearning } from '../connection/member-discovery.js';
import { type AppendOptions, conditionsOf } from '../produce/append-options.js';
import { checkCallSize, type EventInput, toNewEvents } from '../produce/event-input.js';
import { Receipt } from '../produce/receipt.js';
import { eventsOfPacks, plainEvent } from '../read/event.js';
import type { Answers, Delivered, RetryOptions } from './delivery.js';

interface Waiting {
  resolve(receipt: proto.Receipt | undefined): void;
  reject(error: FlotillaError): void;
}

/** One connection of a member to the leader of its stream. */
export class Membership implements Answers {
  private readonly context: ClientContext;
  private readonly client: RpcClient<typeof proto.GroupServiceDefinition>;
  private readonly call: ClientDuplex<proto.ConsumeRequest, proto.ConsumeResponse>;
  private readonly waiting = new Map<string, Waiting>();
  /** Of this turn of the event loop: they travel together. */
  private acknowledged: number[] = [];
  private credit = 0;
  private sending: Promise<void> | undefined;
  private lastRequest = 0;
  private isClosed = false;

  constructor(context: ClientContext, address: string) {
    this.context = context;
    this.client = new RpcClient(proto.GroupServiceDefinition, address, { ...KEEPALIVE, cluster: context.cluster });
    this.call = this.client.duplex('consume');
  }

  /** Joins, and hands out what comes until the connection ends. Rejects with why. */
  async follow(
    { credit, ...join }: Omit<proto.JoinGroup, 'stream' | 'packed'> & { readonly credit: number },
    timeoutMs: number,
    onJoined: (incarnation: string) => void,
    onDelivery: (delivered: Delivered) => void,
  ): Promise<void> {
    keepLearning(this.context, this.client, this.call);
    try {
      await connected(this.client, this.call, timeoutMs);
      const value = { stream: this.context.stream, packed: true, ...join };
      void this.call.send({ request: { $case: 'join', value }, credit });
      await this.call.receive(({ response, incarnation }) => {
        if (response?.$case === 'joined') {
          this.context.incarnation.meet(incarnation);
          onJoined(incarnation);
        } else if (response?.$case === 'settled') this.settled(response.value);
        else for (const delivered of deliveredBy(response)) onDelivery(delivered);
      });
      throw new FlotillaError('UNREACHABLE', `${this.client.address} ended the consumer session`);
    } catch (error) {
      const reason = toFlotillaError(error);
      this.close(reason);
      throw reason;
    }
  }

  /** One event more is welcome. */
  welcome(): void {
    this.credit++;
    void this.send();
  }

  leave(): void {
    this.close(new FlotillaError('CANCELLED', 'the consumer was stopped'));
  }

  /** What has no answer comes again, or is done: who knows. */
  private close(reason: FlotillaError): void {
    this.isClosed = true;
    for (const { reject } of this.waiting.values())
      reject(
        new FlotillaError(
          'OUTCOME_UNKNOWN',
          'the acknowledgement may not have been recorded, so the event may be redelivered',
          {
            cause: reason,
          },
        ),
      );
    this.waiting.clear();
    this.call.cancel();
    this.client.close();
  }

  /** Those of one turn of the event loop get the same promise. */
  acknowledge(id: number): Promise<void> {
    this.acknowledged.push(id);
    return this.send();
  }

  /** Resolves when what this turn of the event loop has acknowledged is confirmed. */
  private send(): Promise<void> {
    this.sending ??= new Promise((resolve) => setImmediate(resolve)).then(async () => {
      this.sending = undefined;
      const answers = doneWith(this.acknowledged.splice(0));
      if (answers.length > 0) await this.ask(answers);
      // An answer that went out meanwhile may have taken it along.
      else if (this.credit > 0) void this.call.send({ request: undefined, credit: this.takeCredit() });
    });
    return this.sending;
  }

  private takeCredit(): number {
    const { credit } = this;
    this.credit = 0;
    return credit;
  }

  async refuse(id: number, next: RetryOptions | { readonly parkedFor: string }): Promise<void> {
    await this.ask([{ deliveryId: id, more: 0, outcome: outcomeOf(next) }]);
  }

  async extend(id: number): Promise<void> {
    await this.ask([{ deliveryId: id, more: 0, outcome: { $case: 'extend', value: true } }]);
  }

  async respond({ id, event }: Delivered, inputs: readonly EventInput[], options?: AppendOptions): Promise<Receipt> {
    const events = toNewEvents(inputs, parseEventId(event.id, 'event.id'));
    checkCallSize(events);
    const { body, count, checksum } = packBody(events);
    const receipt = await this.askInTime(doneWith([id]), {
      stream: this.context.stream,
      events: [],
      packed: { body, count, checksum },
      producer: undefined,
      conditions: conditionsToProto(options === undefined ? [] : conditionsOf(options)),
    });
    if (receipt === undefined) throw new FlotillaError('INTERNAL', 'the node responded without a receipt');
    this.context.incarnation.acknowledged(receipt);
    return new Receipt(parseEventId(receipt.firstId, 'receipt.first_id'), receipt.count, receipt);
  }

  /** Waits as long as the node asks for where the caller is over a rate limit, and there is time. */
  private async askInTime(answers: proto.Answer[], append: proto.AppendRequest): Promise<proto.Receipt | undefined> {
    const untilMs = performance.now() + this.context.timeoutMs;
    for (;;) {
      try {
        return await this.ask(answers, append);
      } catch (error) {
        const { retryAfterMs = Number.POSITIVE_INFINITY } = toFlotillaError(error);
        if (performance.now() + retryAfterMs > untilMs) throw error;
        await sleep(retryAfterMs);
      }
    }
  }

  private ask(answers: proto.Answer[], append?: proto.AppendRequest): Promise<proto.Receipt | undefined> {
    const requestId = String(++this.lastRequest);
    return new Promise((resolve, reject) => {
      if (this.isClosed) {
        reject(
          new FlotillaError(
            'DELIVERY_EXPIRED',
            'the connection to the consumer group was lost; the event will be redelivered',
          ),
        );
        return;
      }
      this.waiting.set(requestId, { resolve, reject });
      const value = { requestId, answers, append };
      void this.call.send({ request: { $case: 'settlement', value }, credit: this.takeCredit() });
    });
  }

  private settled({ requestId, outcome }: proto.Settled): void {
    const waiting = this.waiting.get(requestId);
    this.waiting.delete(requestId);
    if (outcome?.$case !== 'failure') {
      waiting?.resolve(outcome?.value);
      return;
    }
    waiting?.reject(failureFromProto(outcome.value));
  }
}

function deliveredBy(response: proto.ConsumeResponse['response']): Delivered[] {
  if (response?.$case === 'packed') {
    const { firstDeliveryId, gathered } = response.value;
    return eventsOfPacks([gathered]).map((event, at) => ({ id: firstDeliveryId + at, attempt: 1, event }));
  }
  if (response?.$case !== 'deliveries') return [];
  return response.value.deliveries.flatMap(({ deliveryId: id, attempt, event }) =>
    event === undefined ? [] : [{ id, attempt, event: plainEvent(eventFromProto(event)) }],
  );
}

/** One answer for all deliveries whose numbers follow one another. */
function doneWith(ids: readonly number[]): proto.Answer[] {
  const answers: proto.Answer[] = [];
  for (const deliveryId of ids.toSorted((left, right) => left - right)) {
    const last = answers.at(-1);
    if (last !== undefined && deliveryId === last.deliveryId + last.more + 1) last.more++;
    else answers.push({ deliveryId, more: 0, outcome: { $case: 'done', value: true } });
  }
  return answers;
}

function outcomeOf(next: RetryOptions | { readonly parkedFor: string }): proto.Answer['outcome'] {
  if ('parkedFor' in next) return { $case: 'park', value: next.parkedFor };
  // On the wire 0 is the group's back-off.
  return { $case: 'retry', value: { afterMs: next.afterMs === undefined ? 0 : Math.max(1, next.afterMs) } };
}
