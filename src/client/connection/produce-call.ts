import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.ts';
import { failureFromProto, failureToProto, type proto } from '../../codecs/index.ts';
import { MESSAGE_BYTES_MAX } from '../../grpc-transport/index.ts';
import type { ClientClock, Timer } from './clock.ts';
import { type DuplexCall, type DuplexEvents, isUnserved } from './duplex-call.ts';

export type ProduceCallEvents = DuplexEvents<proto.ProduceResponse>;

export interface ProduceCallOptions {
  readonly clock: ClientClock;
  readonly events: ProduceCallEvents;
  /** Whether the node must receive the batches in the order in which they were sent. */
  readonly isOrdered: boolean;
  /** The number of producers that await responses from this node. Shared by all of them. */
  readonly crowd: { busy: number };
  /** Called if the node is not in a state to take a batch, or the producer stops waiting for it. */
  readonly onUnserved: () => void;
  /** Opens a separate call for large batches. */
  readonly openBulk: (events: ProduceCallEvents) => DuplexCall<proto.ProduceRequest>;
}

interface Route {
  readonly call: DuplexCall<proto.ProduceRequest>;
  isOpen: boolean;
  inFlight: number;
  /** The largest batch since the route was last idle. */
  largestBytes: number;
  /** Detects a silent node, unless the main session does that. A proxy may send each route to another node. */
  readonly silence: Timer | undefined;
}

interface HeldBatch {
  readonly request: proto.ProduceRequest;
  readonly written: () => void;
  readonly sinceMs: number;
}

/** An oversized message would end a shared session for all of its calls. */
const BODY_BYTES_MAX = MESSAGE_BYTES_MAX - LIMITS.messageSlackBytes;

/** An ordered producer keeps to the bulk route for this long after a large batch, because each change drains it. */
const BULK_LINGER_MS = 1000;

/**
 * A producer's calls to one node, which act as one. Small batches use the session, and large ones a separate connection
 * that opens on demand. An ordered producer changes between them only when it has nothing in flight.
 */
export class ProduceCall {
  private readonly options: ProduceCallOptions;
  private readonly main: Route;
  private bulk: Route | undefined;
  /** Batches that wait for their route. The caller limits their number. */
  private readonly held: HeldBatch[] = [];
  private bulkUntilMs = 0;
  /** A route on which the node rejects all further batches to preserve their order. They must not get around that. */
  private refusing: Route | undefined;
  /** Set once a route has ended. It is reported after the responses on the other route. */
  private ending: { readonly failure: FlotillaError | undefined } | undefined;
  private isBusy = false;
  private isClosed = false;

  constructor(open: (events: ProduceCallEvents) => DuplexCall<proto.ProduceRequest>, options: ProduceCallOptions) {
    this.options = options;
    this.main = this.routeOver(open, false);
    this.main.isOpen = true;
  }

  /** Nothing may be sent before this resolves. */
  get opened(): Promise<void> {
    return this.main.call.opened;
  }

  /** Whether many other producers are waiting for responses from the same node. */
  get isCrowded(): boolean {
    return this.options.crowd.busy >= LIMITS.sessionCrowdedCalls;
  }

  /** `written` runs when the response timeout should start. The caller limits the number of requests in flight. */
  send(request: proto.ProduceRequest, written: () => void): void {
    const route = this.options.isOrdered && this.held.length > 0 ? undefined : this.routeFor(request);
    if (route === undefined) this.held.push({ request, written, sinceMs: this.options.clock.nowMs() });
    else this.sendOn(route, request, written);
  }

  /** Ends the call. Nothing is reported afterwards. */
  close(): void {
    if (!this.isClosed && this.inFlight > 0) this.options.onUnserved();
    this.isClosed = true;
    this.setBusy(false);
    for (const route of [this.main, this.bulk]) {
      route?.silence?.clear();
      route?.call.close();
    }
  }

  private get inFlight(): number {
    return this.main.inFlight + (this.bulk?.inFlight ?? 0);
  }

  /** Returns undefined if the batch must wait. */
  private routeFor({ packed }: proto.ProduceRequest): Route | undefined {
    const { clock, isOrdered, openBulk } = this.options;
    if (this.ending !== undefined || this.isClosed) return undefined;
    if (this.refusing !== undefined) return this.refusing;
    const isLarge = (packed?.body.byteLength ?? 0) > LIMITS.sessionBatchBytes;
    if (isLarge) this.bulk ??= this.openBulk(openBulk);
    const { main, bulk } = this;
    if (bulk === undefined) return main;
    if (isLarge) this.bulkUntilMs = clock.nowMs() + BULK_LINGER_MS;
    else if (!isOrdered || (bulk.inFlight === 0 && clock.nowMs() >= this.bulkUntilMs)) return main;
    return bulk.isOpen && !(isOrdered && main.inFlight > 0) ? bulk : undefined;
  }

  private sendOn(route: Route, request: proto.ProduceRequest, written: () => void): void {
    route.inFlight++;
    this.setBusy(true);
    const bytes = request.packed?.body.byteLength ?? 0;
    if (bytes <= BODY_BYTES_MAX) {
      route.largestBytes = Math.max(bytes, route.inFlight > 1 ? route.largestBytes : 0);
      if (route.silence?.isSet === false) awaitResponse(route);
      route.call.send(request, written);
      return;
    }
    const message = `the batch of ${bytes} bytes exceeds the limit of ${BODY_BYTES_MAX}`;
    const outcome = {
      $case: 'failure',
      value: failureToProto(new FlotillaError('MESSAGE_TOO_LARGE', message)),
    } as const;
    queueMicrotask(() => this.isClosed || this.answered(route, { requestId: request.requestId, outcome }));
  }

  private sendHeld(): void {
    for (let next = this.held[0]; next !== undefined; next = this.held[0]) {
      const route = this.routeFor(next.request);
      if (route === undefined) return;
      this.held.shift();
      this.sendOn(route, aged(next, this.options.clock.nowMs()), next.written);
    }
  }

  private openBulk(open: ProduceCallOptions['openBulk']): Route {
    const route = this.routeOver(open, true);
    route.call.opened.then(
      () => {
        route.isOpen = true;
        this.sendHeld();
      },
      (error: unknown) => this.ended(route, toFlotillaError(error)),
    );
    return route;
  }

  private routeOver(open: ProduceCallOptions['openBulk'], isTimed: boolean): Route {
    const call = open({
      onResponse: (response) => this.answered(route, response),
      onEnd: (failure) => this.ended(route, failure),
    });
    const onSilent = (): void =>
      this.ended(route, new FlotillaError('OUTCOME_UNKNOWN', `${call.connection.address} is not responding`));
    const silence = isTimed ? this.options.clock.timer('running', onSilent) : undefined;
    const route: Route = { call, isOpen: false, inFlight: 0, largestBytes: 0, silence };
    return route;
  }

  private answered(route: Route, response: proto.ProduceResponse): void {
    const { outcome } = response;
    if (outcome?.$case !== 'leader') route.inFlight--;
    if (route.inFlight > 0) awaitResponse(route);
    else route.silence?.clear();
    if (outcome?.$case === 'failure') {
      const failure = failureFromProto(outcome.value);
      if (this.options.isOrdered && (failure.retryable || failure.uncertain)) this.refusing = route;
      if (isUnserved(failure)) this.options.onUnserved();
    }
    this.setBusy(this.inFlight > 0);
    this.options.events.onResponse(response);
    if (this.ending === undefined) this.sendHeld();
    else this.endIfDrained();
  }

  private ended(route: Route, failure: FlotillaError | undefined): void {
    const earlier = this.ending?.failure;
    // The failure of one route says nothing about the batches that the other has lost.
    const isAmbiguous =
      this.ending !== undefined && (earlier?.code !== failure?.code || earlier?.reason !== failure?.reason);
    const why = 'the connections to the node ended before all batches were answered';
    this.ending = { failure: isAmbiguous ? new FlotillaError('OUTCOME_UNKNOWN', why, { cause: failure }) : failure };
    route.inFlight = 0;
    route.silence?.clear();
    // The connection is lost or silent, so the other route is not worth waiting for.
    if (failure?.uncertain === true) for (const each of [this.main, this.bulk]) if (each) each.inFlight = 0;
    this.endIfDrained();
  }

  private endIfDrained(): void {
    if (this.isClosed || this.inFlight > 0) return;
    this.close();
    this.options.events.onEnd(this.ending?.failure);
  }

  private setBusy(isBusy: boolean): void {
    this.options.crowd.busy += Number(isBusy) - Number(this.isBusy);
    this.isBusy = isBusy;
  }
}

function awaitResponse({ silence, largestBytes }: Route): void {
  silence?.set(LIMITS.clientSilenceMs + uploadMsOf(largestBytes));
}

/** How long a batch may take to arrive over a slow link. */
export function uploadMsOf(bytes: number): number {
  return bytes > LIMITS.sessionBatchBytes ? bytes / LIMITS.clientUploadBytesPerMs : 0;
}

/** The node subtracts the age of a resent batch from the time at which its call opened, so the wait must be added. */
function aged({ request, sinceMs }: HeldBatch, nowMs: number): proto.ProduceRequest {
  const { producer } = request;
  if (producer === undefined || producer.firstSentMsAgo === 0) return request;
  const firstSentMsAgo = producer.firstSentMsAgo + Math.ceil(nowMs - sinceMs);
  return { ...request, producer: { ...producer, firstSentMsAgo } };
}
