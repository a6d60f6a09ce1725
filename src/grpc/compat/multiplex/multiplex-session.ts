import { setImmediate as nextTurn } from 'node:timers/promises';
import { SerialQueue } from '../../../async/index.js';
import { type Caller, FlotillaError, ignoreFailure, LIMITS } from '../../../base/index.js';
import type { Handlers, NestedCalls } from '../../../rpc/index.js';
import { encodeMessage, failureToProto, proto } from '../../../wire/index.js';
import type { ProduceHandler, ReadContext, ReadHandlers } from '../../event-handlers.js';
import { columnsUnknownTo, readWithout } from '../older-readers.js';
import { checkCommandCount, checkNewCallId } from './commands.js';
import { CreditedCall } from './credited-call.js';
import { MultiplexProduceSession } from './multiplex-produce-session.js';
import { ResponseQueue } from './response-queue.js';

type Start = Extract<proto.CallCommand['action'], { $case: 'get' | 'read' }>;

/** The audit log records a multiplexed call under the name of the equivalent plain method. */
const METHODS = { get: '/flotilla.v1.EventService/Get', read: '/flotilla.v1.EventService/Read' } as const;

/**
 * The number of reads and gets that start at once. Reads that start together also finish together, so staggering
 * them lets the client and the node work in parallel.
 */
const READS_PER_ITERATION = 32;

/** An upper estimate of the encoded size of a `CallAnswer`, excluding its response and error message. */
const RESPONSE_OVERHEAD_BYTES = 32;

const NO_RESPONSE = new Uint8Array(0);

/** Implements proto/flotilla/v1/multiplex_service.proto for clients that predate sessions. */
export function multiplexHandlers(
  handlers: ReadHandlers,
  produce: ProduceHandler,
): Handlers<typeof proto.MultiplexServiceDefinition> {
  return {
    multiplex: (stream, call, nested) =>
      new Promise((resolve, reject) => {
        const unknown = columnsUnknownTo(call);
        const read: ReadHandlers['read'] = (request, out, each) =>
          handlers.read(request, readWithout(unknown, out), each);
        const session = new MultiplexSession(
          unknown === undefined ? handlers : { ...handlers, read },
          call.caller,
          nested(),
          reject,
        );
        stream
          .receive(({ commands }) => session.execute(commands))
          .finally(() => session.close())
          .then(resolve, reject);
      }),
    multiplexProduce: (stream, call, nested) =>
      new MultiplexProduceSession({ produce, stream, call, nested: nested() }).run(),
  };
}

/** Runs the calls of one Multiplex stream. */
class MultiplexSession {
  private readonly handlers: ReadHandlers;
  private readonly caller: Caller;
  private readonly nested: NestedCalls<proto.MultiplexResponse>;
  private readonly responseQueue: ResponseQueue<proto.CallAnswer>;
  private readonly calls = new Map<number, CreditedCall>();
  /**
   * Controllers of calls that succeeded, kept for reuse. Creating an AbortSignal is a large part of the cost of a get.
   */
  private readonly spareControllers: AbortController[] = [];
  private readonly repeats = new SerialQueue();
  private lastId = 0;
  private commandsSinceYield = 0;
  private isClosed = false;

  constructor(
    handlers: ReadHandlers,
    caller: Caller,
    nested: NestedCalls<proto.MultiplexResponse>,
    onBroken: (error: unknown) => void,
  ) {
    this.handlers = handlers;
    this.caller = caller;
    this.nested = nested;
    this.responseQueue = new ResponseQueue(nested.responses, sizeOf, (error) => {
      this.close();
      onBroken(error);
    });
  }

  /**
   * Never waits for the client to read responses. A revocation is processed in order with the requests, so a client
   * that stopped reading could otherwise postpone it.
   */
  execute(commands: readonly proto.CallCommand[]): Promise<void> | undefined {
    if (this.isClosed) return undefined;
    checkCommandCount(commands);
    if (this.responseQueue.length > LIMITS.sessionQueuedResponses)
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many unread answers; read them before sending more commands');
    return this.executeStaggered(commands);
  }

  private executeStaggered(commands: readonly proto.CallCommand[]): Promise<void> | undefined {
    let reads = 0;
    for (const [at, { callId, action, creditBytes }] of commands.entries()) {
      if (this.isClosed) return undefined;
      if ((action?.$case === 'read' || action?.$case === 'get') && ++reads > READS_PER_ITERATION)
        return afterResponses().then(() => this.executeStaggered(commands.slice(at)));
      if (action === undefined) this.calls.get(callId)?.addCredit(creditBytes);
      else if (action.$case === 'cancel') this.calls.get(callId)?.cancel();
      else this.start(callId, action, creditBytes);
    }
    this.commandsSinceYield += commands.length;
    if (this.commandsSinceYield < LIMITS.multiplexCommands) return undefined;
    this.commandsSinceYield = 0;
    return nextTurn();
  }

  close(): void {
    this.isClosed = true;
    this.responseQueue.close();
    for (const call of this.calls.values()) this.nested.paced(() => call.cancel());
    this.calls.clear();
  }

  private start(id: number, action: Start, creditBytes: number): void {
    checkNewCallId(id, this.lastId);
    this.lastId = id;
    const call = new CreditedCall(id, this.responseQueue, this.spareControllers.pop() ?? new AbortController());
    call.addCredit(creditBytes);
    this.calls.set(id, call);
    void this.run(call, action);
  }

  private async run(call: CreditedCall, action: Start): Promise<void> {
    const { caller, responseQueue } = this;
    const { signal } = call.controller;
    let end: (() => void) | undefined;
    try {
      end = this.nested.begin();
      const open = responseQueue.whenOpen();
      if (open !== undefined) await open;
      const context = { caller: caller.meter ? { ...caller, meter: caller.meter.again() } : caller, signal };
      if (action.$case === 'read') {
        await this.handlers.read(action.value, call, context);
        this.finish(call, NO_RESPONSE);
      } else if (!(await this.tryGet(call, action.value, context))) await this.repeatGet(call, action.value, context);
      if (!signal.aborted && this.spareControllers.length < LIMITS.multiplexCommands)
        this.spareControllers.push(call.controller);
    } catch (error) {
      this.finish(call, NO_RESPONSE, failureToProto(this.nested.failed(METHODS[action.$case], action.value, error)));
    }
    // The call counts against the limits while its response is queued.
    if (responseQueue.blocked !== undefined) await responseQueue.blocked;
    end?.();
  }

  /** Returns false, and drops the event, if it is too large to wait in memory for a slow client. */
  private async tryGet(call: CreditedCall, request: proto.GetRequest, context: ReadContext): Promise<boolean> {
    const response = await this.handlers.get(request, context);
    const isLarge = (response.event?.data.byteLength ?? 0) > LIMITS.sessionQueuedEventBytes;
    const open = isLarge ? this.responseQueue.whenOpen() : undefined;
    open?.catch(ignoreFailure);
    if (open === undefined) this.finish(call, encodeMessage(proto.GetResponse, response));
    return open === undefined;
  }

  /**
   * Retries a get whose event was dropped. Such gets are retried one at a time, or most would be dropped again. The
   * rate limit counts each call once.
   */
  private repeatGet(call: CreditedCall, request: proto.GetRequest, context: ReadContext): Promise<void> {
    return this.repeats.run(async () => {
      do {
        await this.responseQueue.whenOpen();
        context.signal.throwIfAborted();
      } while (!this.isClosed && !(await this.tryGet(call, request, context)));
    });
  }

  private finish({ id }: CreditedCall, response: Uint8Array, failure?: proto.Failure): void {
    this.calls.delete(id);
    void this.responseQueue.add({ callId: id, response, done: true, failure });
  }
}

/** Responses are packed into a message in the next turn, and Node.js writes that to the socket in the turn after. */
async function afterResponses(): Promise<void> {
  await nextTurn();
  await nextTurn();
}

function sizeOf({ response, failure }: proto.CallAnswer): number {
  return RESPONSE_OVERHEAD_BYTES + response.byteLength + (failure?.message.length ?? 0);
}
