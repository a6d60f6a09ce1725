import { setImmediate as nextTurn } from 'node:timers/promises';
import { SerialQueue, withTimeout } from '../../async/index.ts';
import { callerGone, FlotillaError, invalidArgument, LIMITS } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import {
  CARRIED,
  type CallContext,
  type DuplexStream,
  type Handlers,
  type NestedCalls,
  SESSION_HEADER,
} from '../../grpc-transport/index.ts';
import { CarriedCall, type Carrier, type Route } from './carried-call.ts';
import { SessionResponses } from './session-responses.ts';

export type CarriedHandlers = Pick<
  Handlers<typeof proto.EventServiceDefinition> &
    Handlers<typeof proto.GroupServiceDefinition> &
    Handlers<typeof proto.ProjectionServiceDefinition> &
    Handlers<typeof proto.AggregateServiceDefinition> &
    Handlers<typeof proto.ClusterServiceDefinition>,
  keyof typeof CARRIED
>;

type Routes = ReadonlyMap<proto.SessionMethod, Route>;

/**
 * The number of calls that start at once. Reads that start together also finish together, so staggering them lets the
 * client and the node work in parallel.
 */
const STARTS_PER_ITERATION = 32;

/** Implements proto/flotilla/v1/session_service.proto with the handlers of the plain calls. */
export function sessionHandlers(handlers: Partial<CarriedHandlers>): Handlers<typeof proto.SessionServiceDefinition> {
  const routes = new Map<proto.SessionMethod, Route>();
  for (const [name, method] of Object.entries(CARRIED)) {
    const handler = handlers[name as keyof CarriedHandlers] as Route['handler'] | undefined;
    if (handler !== undefined) routes.set(method.id, { method, handler });
  }
  return { session: (stream, call, nested) => new ServerSession(routes, call, nested()).run(stream) };
}

/** Runs the calls of one session. */
class ServerSession implements Carrier {
  readonly context: CallContext;
  readonly nested: NestedCalls<proto.SessionResponse>;
  readonly responses: SessionResponses;
  readonly spareControllers: AbortController[] = [];
  readonly repeats = new SerialQueue();
  failure: unknown;
  private readonly routes: Routes;
  private readonly calls = new Map<number, CarriedCall>();
  private highestId = -1;
  private consumers = 0;
  private heldBytes = 0;
  private onIdle: (() => void) | undefined;

  constructor(routes: Routes, context: CallContext, nested: NestedCalls<proto.SessionResponse>) {
    this.routes = routes;
    this.context = context;
    this.nested = nested;
    this.responses = new SessionResponses(nested, {
      isBulk: context.metadata(SESSION_HEADER) === 'bulk',
      // Consumer groups deliver in a later callback than the commit that also completes appends and wakes tails.
      expectsMore: () => this.consumers > 0 || this.calls.size > LIMITS.sessionFewCalls,
    });
  }

  async run(stream: DuplexStream<proto.SessionRequest, unknown>): Promise<void> {
    this.context.sendHeaders();
    // The client waits for the headers, which nginx forwards only together with a message.
    this.nested.write({ frames: [] }, () => undefined);
    let stopWatching = (): void => undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        // A stopping server waits for its gRPC streams, and an idle client would not end this one.
        stopWatching = this.nested.onClosing(() =>
          this.whenIdle(() => {
            this.failure ??= new FlotillaError('SHUTTING_DOWN', 'the node is shutting down; use another node');
            reject(this.failure);
          }),
        );
        stream.receive(({ frames }) => this.execute(frames)).then(resolve, reject);
      }).finally(stopWatching);
      await this.abort(callerGone());
    } catch (error) {
      await this.abort(error);
      throw error;
    }
  }

  hold(bytes: number): boolean {
    if (this.heldBytes >= LIMITS.sessionQueuedRequestBytes) return false;
    this.heldBytes += bytes;
    const fits = this.nested.inbound.take(bytes);
    if (!fits) this.release(bytes);
    return fits;
  }

  release(bytes: number): void {
    this.heldBytes -= bytes;
    this.nested.inbound.release(bytes);
  }

  ended(call: CarriedCall): void {
    this.calls.delete(call.id);
    if (call.method === CARRIED.consume) this.consumers--;
    if (this.calls.size === 0) this.onIdle?.();
  }

  /**
   * Never waits for the client to read responses. A revocation is processed in order with the requests, so a client
   * that stopped reading could otherwise postpone it.
   */
  private execute(frames: readonly proto.SessionFrame[]): Promise<void> | undefined {
    if (frames.length > LIMITS.sessionFrames)
      throw invalidArgument(`frames: ${frames.length} exceeds the limit of ${LIMITS.sessionFrames} per message`);
    let done = 0;
    let starts = 0;
    let bytes = 0;
    for (const frame of frames) {
      if (this.failure !== undefined) return undefined;
      const isStart = frame.method !== proto.SessionMethod.UNSPECIFIED;
      if ((isStart && ++starts > STARTS_PER_ITERATION) || bytes > LIMITS.inlineBodyBytes)
        return afterResponses().then(() => this.execute(frames.slice(done)));
      done++;
      bytes += frame.payload.byteLength;
      if (isStart) this.start(frame);
      // A client may cancel a call whose first frame was still in its queue.
      else if (frame.callId > this.highestId && frame.kind !== proto.FrameKind.ABORT)
        throw invalidArgument(`call_id: ${frame.callId} has not started; set method in the first frame of a call`);
      this.calls.get(frame.callId)?.take(frame, frames.length === 1);
    }
    return starts < STARTS_PER_ITERATION ? undefined : nextTurn();
  }

  private start({ callId, method }: proto.SessionFrame): void {
    const route = this.routes.get(method);
    if (route === undefined) throw invalidArgument(`method: a session cannot carry ${method}; use the plain call`);
    if (this.calls.has(callId)) throw invalidArgument(`call_id: ${callId} is in use; give each call a new id`);
    if (this.responses.outbox.waitingCalls > LIMITS.sessionQueuedResponses)
      throw new FlotillaError('TOO_MANY_REQUESTS', 'too many unread responses; read them before starting more calls');
    const call = new CarriedCall(callId, route, this);
    this.calls.set(callId, call);
    this.highestId = Math.max(this.highestId, callId);
    if (call.method === CARRIED.consume) this.consumers++;
    call.begin();
  }

  /**
   * Ends all calls before the session ends. Its status may imply that unanswered requests had no effect, so calls with
   * an unknown outcome must report that first.
   */
  private async abort(error: unknown): Promise<void> {
    this.failure = error;
    const isGone = error instanceof FlotillaError && error.code === 'CANCELLED';
    for (const call of this.calls.values())
      this.nested.paced(() => (isGone ? call.cancel(error) : call.interrupt(error)));
    if (!isGone) {
      await withTimeout(LIMITS.sessionSettleMs, new Promise<void>((resolve) => this.whenIdle(resolve)));
      for (const call of this.calls.values()) call.abandon();
    }
    this.responses.end();
  }

  private whenIdle(action: () => void): void {
    if (this.calls.size === 0) action();
    else this.onIdle = action;
  }
}

/** Responses are packed into a message in the next turn, and Node.js writes that to the socket in the turn after. */
async function afterResponses(): Promise<void> {
  await nextTurn();
  await nextTurn();
}
