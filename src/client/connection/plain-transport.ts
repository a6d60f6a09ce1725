import { type FlotillaError, LIMITS, toFlotillaError } from '../../base/index.js';
import { FEATURES, OPERATIONS, requirementOf, versionHas } from '../../operations/index.js';
import {
  CARRIED,
  type ClusterPin,
  isUnknownMethod,
  type MethodNames,
  type RequestOf,
  type ResponseOf,
  RpcClient,
  type RpcService,
} from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import { type DuplexCall, type DuplexEvents, plainCall } from './duplex-call.js';
import { type LearnedVersion, requireNodeSupport } from './learned-version.js';
import {
  KEEPALIVE,
  type Lane,
  type Lanes,
  type PlainAttempt,
  type PlainContext,
  plainResponses,
  plainUnary,
  type Responses,
  type UnaryAttempt,
} from './plain-calls.js';
import { PlainReads } from './plain-reads.js';
import { linkSignals } from './signals.js';

interface Pool extends Lanes {
  readonly activeVersion: LearnedVersion;
  readonly isShared: boolean;
}

/**
 * Returns the result of a call in a session, or of `plain` if the node has no sessions. Such a node ignores
 * what the session has sent, so this cannot repeat a request.
 */
export function orPlain<Result>(inSession: Promise<Result> | undefined, plain: () => Promise<Result>): Promise<Result> {
  if (inSession === undefined) return plain();
  return inSession.catch((error: unknown) => {
    if (!isUnknownMethod(toFlotillaError(error))) throw error;
    return plain();
  });
}

/** Makes the calls of a session as plain gRPC calls, for a node that is too old to have sessions. */
export class PlainTransport {
  private readonly address: string;
  private readonly pool: Pool;
  private readonly cluster: ClusterPin;
  private readonly reads = new PlainReads();
  private neededUntilMs = 0;
  /** The number of calls that have been assigned to the `appends` lanes. */
  private sharedProduceCalls = 0;

  constructor(address: string, pool: Pool, cluster: ClusterPin) {
    this.address = address;
    this.pool = pool;
    this.cluster = cluster;
  }

  /** Whether the node has recently refused a session. It may be upgraded at any time. */
  get isNeeded(): boolean {
    return performance.now() < this.neededUntilMs;
  }

  sessionFailed(failure: FlotillaError): void {
    if (isUnknownMethod(failure)) this.neededUntilMs = performance.now() + LIMITS.sessionProbeMs;
  }

  unary<Service extends RpcService, Name extends MethodNames<Service, false, false>>(
    context: PlainContext,
    service: Service,
    name: Name,
    request: RequestOf<Service, Name>,
    attempt: UnaryAttempt,
  ): Promise<ResponseOf<Service, Name>> {
    const call = (): Promise<ResponseOf<Service, Name>> => plainUnary(context, service, name, request, attempt);
    if (service.methods[name] !== CARRIED.get.definition) return call();
    return this.reads.run((request as proto.GetRequest).stream, [context.closing, attempt.signal], call);
  }

  read(attempt: PlainAttempt, request: proto.ReadRequest, lane: Lane): Responses<proto.ReadResponse> {
    let responses: Responses<proto.ReadResponse> | undefined;
    const begin = async (): Promise<proto.ReadResponse | undefined> => {
      const supported = await this.supported(attempt, request);
      const options = { lane, beginsAtOnce: true, isTail: request.tail };
      responses = plainResponses(attempt, proto.EventServiceDefinition, 'read', supported, options);
      return await responses.next();
    };
    const signals = [attempt.context.closing, ...attempt.signals];
    return {
      next: () => responses?.next() ?? this.reads.run(request.stream, signals, begin),
      close: () => responses?.close(),
    };
  }

  produce(timeoutMs: number, events: DuplexEvents<proto.ProduceResponse>): DuplexCall<proto.ProduceRequest> {
    const { address, pool, cluster } = this;
    if (pool.isShared) {
      const shared = pool.connection(address, `appends ${this.sharedProduceCalls++ % LIMITS.plainProduceConnections}`);
      return plainCall(shared, shared.duplex('produce'), timeoutMs, events, () => pool.dropIfBroken(shared));
    }
    const own = new RpcClient(proto.EventServiceDefinition, address, { cluster, ...KEEPALIVE });
    return plainCall(own, own.duplex('produce'), timeoutMs, events);
  }

  consume(timeoutMs: number, events: DuplexEvents<proto.ConsumeResponse>): DuplexCall<proto.ConsumeRequest> {
    // The pings of grpc-js would time out while a handler blocks the process.
    const options = { keepaliveTimeMs: -1, cluster: this.cluster };
    const own = new RpcClient(proto.GroupServiceDefinition, this.address, options);
    return plainCall(own, own.duplex('consume'), timeoutMs, events);
  }

  /**
   * Checks that the node supports the request, because it would ignore `latest` or the new terms of a filter and return
   * too many events. A snapshot is optional, and came with the same release as `latest`.
   */
  private async supported(
    { context, beginTimeoutMs: timeoutMs, signals }: PlainAttempt,
    request: proto.ReadRequest,
  ): Promise<proto.ReadRequest> {
    const { address, pool } = this;
    const needed = requirementOf(OPERATIONS.read, request);
    const wanted = needed ?? (request.snapshotKey === '' ? undefined : FEATURES.latest);
    if (wanted === undefined || pool.activeVersion.has(wanted)) return request;
    const { signal, release } = linkSignals(signals);
    try {
      const attempt = { address, timeoutMs, signal };
      const versions = await plainUnary(context, proto.ClusterServiceDefinition, 'listMembers', {}, attempt);
      pool.activeVersion.learn(versions);
      if (needed !== undefined) requireNodeSupport(address, versions, needed);
      return versionHas(versions.highestVersion, wanted) ? request : { ...request, snapshotKey: '' };
    } finally {
      release();
    }
  }
}
