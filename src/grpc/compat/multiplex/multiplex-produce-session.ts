import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError, invalidArgument, LIMITS } from '../../../base/index.js';
import type { CallContext, DuplexStream, NestedCalls } from '../../../rpc/index.js';
import { failureToProto, type proto } from '../../../wire/index.js';
import type { ProduceHandler } from '../../event-handlers.js';
import { CALL_ENDED, type DuplexCarrier, decodeCharged, NestedDuplex, owned } from '../../session/nested-duplex.js';
import { checkCommandCount, checkNewCallId } from './commands.js';
import { ResponseQueue } from './response-queue.js';

interface SessionOptions {
  readonly produce: ProduceHandler;
  readonly stream: DuplexStream<proto.MultiplexProduceRequest, proto.MultiplexProduceResponse>;
  readonly call: CallContext;
  readonly nested: NestedCalls<proto.MultiplexProduceResponse>;
}

const PRODUCE = '/flotilla.v1.EventService/Produce';

/** The estimated size of a response. */
const RESPONSE_BYTES = 256;

type ProduceCall = NestedDuplex<proto.ProduceRequest, proto.ProduceResponse>;

/** Runs the calls of one MultiplexProduce stream. */
export class MultiplexProduceSession implements DuplexCarrier<proto.ProduceRequest, proto.ProduceResponse> {
  private readonly options: SessionOptions;
  private readonly responseQueue: ResponseQueue<proto.ProduceAnswer>;
  private readonly calls = new Map<number, ProduceCall>();
  private readonly running = new Set<Promise<void>>();
  private lastId = 0;
  private queuedBytes = 0;
  /** The error that ends the whole stream. */
  private failure: unknown;

  constructor(options: SessionOptions) {
    this.options = options;
    // Receipts bypass the budget for unsent responses, so that slow readers cannot delay them.
    const responses = { send: options.stream.send, whenOpen: () => undefined };
    // Send errors are ignored here, because `receive` reports a broken stream.
    this.responseQueue = new ResponseQueue(
      responses,
      () => RESPONSE_BYTES,
      () => undefined,
    );
  }

  async run(): Promise<void> {
    try {
      await this.options.stream.receive(({ commands }) => this.execute(commands));
      for (const call of this.calls.values()) call.end();
      await Promise.all(this.running);
    } catch (error) {
      await this.abort(error);
      throw error;
    } finally {
      await this.responseQueue.end();
    }
  }

  decode(bytes: Buffer): proto.ProduceRequest | Promise<proto.ProduceRequest> {
    return decodeCharged(this.options.nested, PRODUCE, bytes) as proto.ProduceRequest | Promise<proto.ProduceRequest>;
  }

  respond(callId: number, value: proto.ProduceResponse): Promise<void> | undefined {
    return this.responseQueue.add({ callId, content: { $case: 'response', value } });
  }

  hold(bytes: number): boolean {
    if (this.queuedBytes >= LIMITS.sessionQueuedRequestBytes) return false;
    this.queuedBytes += bytes;
    const fits = this.options.nested.inbound.take(bytes);
    if (!fits) this.release(bytes);
    return fits;
  }

  release(bytes: number): void {
    this.queuedBytes -= bytes;
    this.options.nested.inbound.release(bytes);
  }

  private execute(commands: readonly proto.ProduceCommand[]): Promise<void> | undefined {
    checkCommandCount(commands);
    let bytes = 0;
    for (const [at, { callId, action }] of commands.entries()) {
      if (this.failure !== undefined) return undefined;
      if (bytes > LIMITS.inlineBodyBytes) return nextTurn().then(() => this.execute(commands.slice(at)));
      if (action === undefined) throw invalidArgument('commands: each needs one of open, request and end');
      if (action.$case === 'open') this.open(callId);
      else if (action.$case === 'end') this.calls.get(callId)?.end();
      else {
        bytes += action.value.byteLength;
        this.calls.get(callId)?.push(owned(action.value, commands.length === 1));
      }
    }
    return this.responseQueue.blocked;
  }

  private open(id: number): void {
    checkNewCallId(id, this.lastId);
    this.lastId = id;
    const call: ProduceCall = new NestedDuplex(id, this);
    this.calls.set(id, call);
    const running: Promise<void> = this.serve(call).then(() => void this.running.delete(running));
    this.running.add(running);
  }

  private async serve(call: ProduceCall): Promise<void> {
    const { produce, nested } = this.options;
    const { caller } = this.options.call;
    let end: (() => void) | undefined;
    try {
      end = nested.begin();
      // The client sends no request before it has seen `opened`.
      const sentAfterMs = performance.now();
      void this.responseQueue.add({ callId: call.id, content: { $case: 'opened', value: {} } });
      await produce(call, { caller: caller.meter ? { ...caller, meter: caller.meter.again() } : caller, sentAfterMs });
      this.finish(call.id, undefined);
    } catch (error) {
      if (error !== this.failure) this.finish(call.id, nested.failed(PRODUCE, undefined, error));
    } finally {
      this.calls.delete(call.id);
      call.end(CALL_ENDED);
      end?.();
    }
  }

  /**
   * Ends all calls before the stream fails. The stream's status may imply that unacknowledged batches were not
   * proposed, so calls with an unknown outcome must report it first.
   */
  private async abort(error: unknown): Promise<void> {
    this.failure = error;
    for (const call of this.calls.values()) this.options.nested.paced(() => call.end(error));
    await Promise.race([Promise.all(this.running), sleep(LIMITS.sessionSettleMs, undefined, { ref: false })]);
    const unknown = new FlotillaError('OUTCOME_UNKNOWN', 'the call ended before all of its batches were answered');
    for (const id of this.calls.keys()) this.finish(id, unknown);
  }

  private finish(callId: number, error: FlotillaError | undefined): void {
    void this.responseQueue.add({
      callId,
      content: { $case: 'ended', value: { failure: error && failureToProto(error) } },
    });
  }
}
