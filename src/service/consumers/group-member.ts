import { isDeepStrictEqual } from 'node:util';
import {
  type ActorId,
  type Caller,
  clientOf,
  type ErrorRecord,
  errorFromRecord,
  errorToRecord,
  FlotillaError,
  hasControls,
  ignoreFailure,
  invalidArgument,
  isInProcess,
  LIMITS,
  logIndex,
  present,
  term,
} from '../../base/index.ts';
import { DEFAULT_STREAM, LEADING_DOT } from '../../event/index.ts';
import { OPERATIONS } from '../../operations/index.ts';
import type { InboundRelay } from '../../peer/index.ts';
import type { GroupSettings } from '../../state-machines/stream/index.ts';
import {
  type ConsumerHandle,
  type ConsumerPort,
  type Delivery,
  ExpiredDeliveries,
  type Stream,
} from '../../stream/index.ts';
import { authorizeCall, type Scope } from '../context/authorize.ts';
import { type Dispatcher, remoteLeader } from '../context/dispatcher.ts';
import { asRetryable, type OutboundCall } from '../context/relayed-calls.ts';
import {
  findStream,
  type NoLocalReplicaError,
  requireIncarnation,
  type Streams,
  withLeader,
  withLeaderHint,
} from '../context/streams.ts';
import {
  type AppendAdmission,
  arrivedBatch,
  countEvents,
  type Receipt,
  type RelayedBatch,
} from '../produce/append-admission.ts';
import { infoOf, requireOpenGroup } from './group-info.ts';
import { isVisible, requireAccess } from './group-scope.ts';
import type { JoinRequest, MemberAnswer, MemberRequest, NumberedSettlement } from './member-messages.ts';
import { respond } from './responses.ts';

/** The bidirectional call between a consumer and this node. */
export interface MemberStream {
  /** The consumer's address, as IP:PORT. */
  readonly address: string;
  /** Calls `onRequest` for one request at a time, awaiting any promise it returns. Resolves after the last request. */
  receive(onRequest: (request: MemberRequest) => Promise<void> | undefined): Promise<void>;
  /** Returns a promise if there is backpressure. It rejects with CANCELLED if the consumer disconnects. */
  answer(answer: MemberAnswer): Promise<void> | undefined;
}

export interface MemberSessionOptions {
  readonly streams: Streams;
  readonly admission: AppendAdmission;
  readonly dispatcher: Dispatcher;
  readonly caller: Caller;
  readonly call: MemberStream;
}

/** A handle to the joined consumer group, either local or relayed to the leader. */
interface Joined {
  /** Returns a promise if the relay applies backpressure. Never rejects. */
  submit(request: MemberRequest): Promise<void> | undefined;
  leave(): Promise<void> | undefined;
}

/** The relayed forms of a consumer's requests and responses, with batches and errors as plain data. */
interface RelayedRequest {
  readonly settlement?: Omit<NumberedSettlement, 'batch'> & { readonly batch: RelayedBatch | undefined };
  readonly credit: number;
}
type RelayedResponse =
  | Exclude<MemberAnswer, { readonly kind: 'settled' }>
  | {
      readonly kind: 'settled';
      readonly requestId: string;
      readonly outcome: Receipt | ErrorRecord | undefined;
      readonly expired?: readonly number[];
    };

/** Sent on behalf of a worker, which ignores the response because it has no request with this id. */
const CLAIMS_REQUEST: NumberedSettlement = {
  requestId: '0',
  acknowledged: [],
  refused: [],
  extended: [],
  batch: undefined,
  cancelsCredit: true,
  wantsClaims: true,
};

/** One consumer's session, on the node that it is connected to. */
export class MemberSession {
  private readonly options: MemberSessionOptions;
  private joined: Joined | undefined;
  /** Set if this node is the leader. */
  private handle: ConsumerHandle | undefined;
  private isOver = false;
  /** Set once the node is shutting down. */
  private dismissal: FlotillaError | undefined;
  private defersCommits = false;
  /** Whether the session is relayed for a worker whose young jobs have no claims yet. */
  private relaysLateWorker = false;
  /** The number of settlements that are awaiting a response. */
  private openSettlements = 0;
  private onAnswered: () => void = () => undefined;
  /** Rejects when the session is terminated. Never resolves. */
  private readonly over = Promise.withResolvers<never>();
  /** Set if the consumer joined while this node did not serve the stream. */
  private missingReplica: NoLocalReplicaError | undefined;

  constructor(options: MemberSessionOptions) {
    this.options = options;
    // Avoid an unhandled rejection if the consumer has already left.
    this.over.promise.catch(ignoreFailure);
  }

  async run(): Promise<void> {
    try {
      await Promise.race([this.receive(), this.over.promise]);
      // Otherwise a node that stops next would wait for this worker after its restart.
      await this.joined?.leave();
    } finally {
      this.isOver = true;
      this.onAnswered();
      void this.joined?.leave();
    }
  }

  /** Processes requests. An invalid message ends the call, but only after earlier settlements have their responses. */
  private async receive(): Promise<void> {
    try {
      await this.options.call.receive((request) => this.onRequest(request));
      await this.answeredBut(0);
    } catch (error) {
      if (!(error instanceof FlotillaError && error.code === 'CANCELLED')) await this.answeredBut(0);
      throw error;
    }
  }

  /** Resolves once at most `open` settlements are outstanding. */
  private async answeredBut(open: number): Promise<void> {
    while (this.openSettlements > open && !this.isOver)
      await new Promise<void>((resolve) => {
        this.onAnswered = resolve;
      });
  }

  /**
   * Ends the session because the node is shutting down. Deferred acknowledgements get their responses first, and a
   * relayed worker the claims with which it keeps its jobs.
   */
  stop(error: FlotillaError): void {
    if (this.relaysLateWorker) void this.onRequest({ settlement: CLAIMS_REQUEST, credit: 0 });
    this.dismissal = error;
    if (this.openSettlements === 0 || !(this.defersCommits || this.relaysLateWorker)) this.over.reject(error);
    else setTimeout(this.over.reject, this.relaysLateWorker ? LIMITS.closeMs : LIMITS.progressFlushMs, error).unref();
  }

  private onRequest(request: MemberRequest): Promise<void> | undefined {
    const { join, settlement, credit } = request;
    if (credit > LIMITS.groupMemberEvents)
      throw invalidArgument(`credit: ${credit} is more than ${LIMITS.groupMemberEvents}`);
    if (join !== undefined) return this.join(join).then(() => this.joined?.submit({ credit }));
    if (this.joined === undefined) throw invalidArgument('join: must be the first message');
    if (settlement === undefined && credit === 0) throw invalidArgument('request: expected a settlement or credit');
    if (settlement !== undefined) this.openSettlements++;
    return this.submit(request);
  }

  private submit(request: MemberRequest): Promise<void> | undefined {
    const { settlement } = request;
    this.defersCommits ||= settlement?.isDeferrable === true;
    const blocked = this.joined?.submit(
      this.dismissal === undefined
        ? request
        : { settlement: settlement && { ...settlement, isDeferrable: false }, credit: 0 },
    );
    // Stop reading from a consumer that does not read its responses.
    return (
      blocked ??
      (this.openSettlements > LIMITS.groupMemberEvents ? this.answeredBut(LIMITS.groupMemberEvents) : undefined)
    );
  }

  private async join(request: JoinRequest): Promise<void> {
    if (this.joined !== undefined) throw invalidArgument('join: this consumer has already joined');
    const { streams, caller, dispatcher } = this.options;
    const scope = authorizeCall(caller, OPERATIONS.consume, request);
    checkJoin(request);
    const here = async (): Promise<undefined> => {
      const stream = await findStream(streams, request.stream);
      await withLeaderHint(streams, stream, async () => {
        if (stream.group.role === 'leader') await this.joinHere(stream, request, scope);
        else this.joinRemote(remoteLeader(stream, caller), request, stream);
      });
    };
    // Join outside `run`, which would mistake this node's own rejection for the leader's and retry.
    const leader = await dispatcher.locator.run(caller, here, async (to, missing) => {
      this.missingReplica = missing;
      return to;
    });
    if (leader !== undefined)
      await withLeaderHint(streams, { group: { leader } }, async () => this.joinRemote(leader, request));
  }

  private async joinHere(stream: Stream, request: JoinRequest, scope?: Scope): Promise<void> {
    const { stream: name, group, incarnation = '', tracksLeases = false, followsChanges = false } = request;
    requireIncarnation(stream, incarnation, 'join.incarnation');
    const { caller } = this.options;
    const authorize = (): void => {
      requireAccess(stream, group, { caller, operation: OPERATIONS.consume, streamName: name, scope });
      requireOpenGroup(stream, group);
    };
    const given = request.worker ?? request.lateWorker;
    const worker = given && {
      id: `${caller.accountRef ?? ''} ${given.id}`,
      claims: given.claims,
      isLate: request.worker === undefined,
      isInProcess: isInProcess(caller),
      authorize,
    };
    const handle = await stream.consumers.join(group, this.portFor(stream, request, scope), worker);
    // The consumer left while the join was in progress.
    if (this.isOver) return await handle.leave();
    try {
      authorize();
    } catch (error) {
      void handle.leave();
      throw error;
    }
    this.handle = handle;
    const target = { stream, name, handle };
    this.joined = {
      submit: ({ settlement, credit }) => {
        if (settlement !== undefined) void this.settled(settlement, () => this.settleHere(target, settlement));
        if (credit > 0) handle.grant(credit);
        return undefined;
      },
      leave: () => handle.leave(this.dismissal !== undefined),
    };
    await this.send({
      kind: 'joined',
      group: infoOf(stream, group),
      incarnation: stream.group.incarnation,
      tracksLeases,
      followsChanges,
      defersCommits: true,
      ...(handle.worker && { worker: handle.worker }),
    });
  }

  private portFor(stream: Stream, request: JoinRequest, scope?: Scope): ConsumerPort {
    const { group, tracksLeases, followsChanges, consumerName } = request;
    const joined = stream.state.groups.get(group)?.settings;
    return {
      address: this.options.call.address,
      name: consumerName,
      isOf: (client) => client === clientOf(this.options.caller),
      follows: (settings) => {
        if (!followsChanges) return joined !== undefined && selectsAlike(joined, settings);
        if (!isVisible({ settings }, scope)) return false;
        void this.send({ kind: 'settings', settings });
        return true;
      },
      ...(tracksLeases && {
        kind: 'tracking',
        expired: (ids) => void this.send({ kind: 'expired', ids }),
        claims: (claims) => void this.send({ kind: 'claims', claims }),
        erased: (erasedIds) => void this.send({ kind: 'expired', ids: [], erasedIds }),
        cancelled: (id) => void this.send({ kind: 'expired', ids: [id], isCancelled: true }),
        changed: (ackTimeoutMs, warning) => void this.send({ kind: 'changed', ackTimeoutMs, ...warning }),
      }),
      deliver: (deliveries) => {
        const hidden = scope === undefined ? [] : deliveries.filter(({ event }) => !scope.matches(event.namespace));
        if (hidden.length === 0) return this.send({ kind: 'deliveries', deliveries });
        if (hidden.every(({ event }) => LEADING_DOT.test(event.namespace))) return this.sendExcept(deliveries, hidden);
        // The events outside the scope are replayed events that were parked while the consumer group had a wider
        // filter.
        this.over.reject(
          new FlotillaError('PERMISSION_DENIED', `group "${group}" has events that the caller may not see`),
        );
        return undefined;
      },
      ended: (reason) => {
        const leader = this.options.streams.leaderAddress(stream);
        this.over.reject(errorFromRecord({ ...errorToRecord(reason), leader }));
      },
    };
  }

  /** A filter matches leading dots, but a permission does not. Such jobs wait for a consumer that may see them. */
  private async sendExcept(deliveries: readonly Delivery[], hidden: readonly Delivery[]): Promise<void> {
    const visible = deliveries.filter((delivery) => !hidden.includes(delivery));
    await (visible.length > 0 ? this.send({ kind: 'deliveries', deliveries: visible }) : undefined);
    const error = "the consumer's permission does not cover a leading dot";
    const refused = hidden.map(({ id }) => ({ id, error, isReleased: true, isDeclined: true }));
    this.handle?.settle({ acknowledged: [], refused, extended: [] }).catch(ignoreFailure);
    if (this.dismissal === undefined) this.handle?.grant(hidden.length);
  }

  private async settleHere(
    { stream, name, handle }: { readonly stream: Stream; readonly name: string; readonly handle: ConsumerHandle },
    settlement: NumberedSettlement,
  ): Promise<Receipt | undefined> {
    const { admission, caller } = this.options;
    const { batch, response } = settlement;
    if (response !== undefined) return await respond({ admission, caller, stream, streamName: name, handle }, response);
    if (batch === undefined) {
      await handle.settle({ ...settlement, batch });
      return undefined;
    }
    requireSameStream(name || DEFAULT_STREAM, batch.stream);
    // An empty stream name here means the consumer group's stream, not the default stream.
    return await admission.append(caller, { ...batch, stream: name }, stream, async (valid) => {
      const place = await handle.settle({ ...settlement, batch: { receivedBy: caller.via, ...valid } });
      return present(place, 'a settlement with a batch has no position');
    }).receipt;
  }

  /** Joins on the leader and relays messages in both directions. `stream` is the local replica, if there is one. */
  private joinRemote(to: ActorId, request: JoinRequest, stream?: Stream): void {
    const { dispatcher, caller } = this.options;
    if (request.leaderOnly === true)
      throw new FlotillaError('NOT_LEADER', "this node is not the stream's leader; join on the leader");
    const { address } = this.options.call;
    const call = { name: OPERATIONS.consume.relayName, request: { ...request, address } };
    const relay = dispatcher.relayed.open(to, caller, call, { isLasting: true, probesOften: stream === undefined });
    const leaving = new AbortController();
    // Ignore send failures, because the receive loop reports a broken relay.
    const send = (message: RelayedRequest, bytes = 0): Promise<void> | undefined =>
      relay.send(message, bytes)?.catch(ignoreFailure);
    this.joined = {
      submit: (request) => this.forward(request, send),
      leave: () => {
        leaving.abort();
        relay.cancel();
        return undefined;
      },
    };
    this.relaysLateWorker = request.lateWorker !== undefined;
    void this.follow(relay, stream);
    if (stream !== undefined) void this.endWithLeadership(stream, to, leaving.signal);
  }

  /** Forwards the leader's responses until the relay ends. Never rejects. */
  private async follow(relay: OutboundCall, stream: Stream | undefined): Promise<void> {
    let reason: unknown = leaderLost();
    try {
      await relay.receive((answer) => this.onRelayedResponse(answer as RelayedResponse, stream));
    } catch (error) {
      reason = asRetryable(error);
    }
    this.over.reject(stream === undefined ? reason : withLeader(reason, this.options.streams, stream));
  }

  /**
   * Ends the session if the leader changes or the local replica is removed. An unresponsive leader can be deposed long
   * before its connection breaks, and a removed replica no longer sees the commits that receipts wait for.
   */
  private async endWithLeadership(stream: Stream, leader: number, signal: AbortSignal): Promise<void> {
    const { group } = stream;
    while (!signal.aborted && !group.members.isOut && (group.leader ?? leader) === leader)
      await group.roleChanged(signal);
    if (!signal.aborted) this.over.reject(withLeader(leaderLost(), this.options.streams, stream));
  }

  /** Forwards a request to the leader. Its batch is validated and encoded here, on the receiving node. */
  private forward(
    { settlement, credit }: MemberRequest,
    send: (message: RelayedRequest, bytes?: number) => Promise<void> | undefined,
  ): Promise<void> | undefined {
    const grant = (): Promise<void> | undefined => (credit === 0 ? undefined : send({ credit }));
    if (settlement === undefined) return grant();
    try {
      if (settlement.batch !== undefined) countEvents(this.options.caller, settlement.batch.content);
      const batch = settlement.batch && this.options.admission.toRelayed(settlement.batch);
      const response = settlement.response && ({ kind: 'events', events: settlement.response.events } as const);
      if (response !== undefined) countEvents(this.options.caller, response);
      const { body } = batch?.content.packed ?? (response && this.options.admission.check(response)) ?? {};
      return send({ settlement: { ...settlement, batch }, credit }, body?.byteLength);
    } catch (error) {
      void this.settled(settlement, () => Promise.reject(error));
      return grant();
    }
  }

  /** Handles a response from the leader. A receipt is held until the local replica, if any, can serve its events. */
  private onRelayedResponse(answer: RelayedResponse, stream: Stream | undefined): Promise<void> | undefined {
    if (answer.kind !== 'settled') return this.send(answer);
    const { outcome, expired, ...settled } = answer;
    if (expired !== undefined) return this.send({ ...settled, outcome: new ExpiredDeliveries(expired) });
    if (outcome === undefined || 'code' in outcome)
      return this.send({ ...settled, outcome: outcome && errorFromRecord(outcome) });
    void this.settled(answer, async () => {
      await stream?.group.observeCommit({ index: logIndex(outcome.logIndex), term: term(outcome.term) });
      await this.missingReplica?.observeWrite(outcome.logIndex);
      return outcome;
    });
    return undefined;
  }

  /** Runs a settlement and sends its result or error to the consumer. Never rejects. */
  private async settled(
    { requestId }: { readonly requestId: string },
    settle: () => Promise<Receipt | undefined>,
  ): Promise<void> {
    let outcome: Receipt | FlotillaError | undefined;
    try {
      outcome = await settle();
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      outcome = error;
    }
    await this.send({ kind: 'settled', requestId, outcome });
  }

  /** Never rejects, because a disconnected consumer needs no response. */
  private async send(answer: MemberAnswer): Promise<void> {
    try {
      await this.options.call.answer(answer);
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      this.over.reject(error);
    }
    if (answer.kind !== 'settled') return;
    if (--this.openSettlements === 0 && this.dismissal !== undefined) this.over.reject(this.dismissal);
    this.onAnswered();
  }
}

function checkJoin({ consumerName = '', tracksLeases, ...request }: JoinRequest): void {
  if (consumerName.length > LIMITS.consumerNameLength || hasControls(consumerName))
    throw invalidArgument(
      `join.consumer_name: must be at most ${LIMITS.consumerNameLength} characters, without control characters`,
    );
  const worker = request.worker ?? request.lateWorker;
  if (worker === undefined) return;
  if (request.worker && request.lateWorker) throw invalidArgument('join.late_worker: cannot be combined with worker');
  const field = request.worker === undefined ? 'join.late_worker' : 'join.worker';
  if (tracksLeases !== true) throw invalidArgument(`${field}: requires tracks_leases`);
  if (worker.id === '' || worker.id.length > LIMITS.workerIdLength)
    throw invalidArgument(`${field}.id: must have 1 to ${LIMITS.workerIdLength} characters`);
  if (worker.claims.length > LIMITS.groupMemberEvents)
    throw invalidArgument(`${field}.claims: exceeds the limit of ${LIMITS.groupMemberEvents} jobs per consumer`);
}

/** Adapts a call relayed by another node to a `MemberStream`. */
export function relayedMember(relay: InboundRelay): MemberStream {
  const { address, ...request } = relay.call.request as JoinRequest & Pick<MemberStream, 'address'>;
  return {
    address,
    receive: async (onRequest) => {
      await onRequest({ join: request, credit: 0 });
      await relay.receive((message) => onRequest(arrivedRequest(message as RelayedRequest, relay)));
    },
    answer: (answer) => relay.send(toRelayedResponse(answer)),
  };
}

function arrivedRequest({ settlement, credit }: RelayedRequest, relay: InboundRelay): MemberRequest {
  const batch = settlement?.batch && arrivedBatch(settlement.batch, relay);
  return { settlement: settlement && { ...settlement, batch }, credit };
}

function toRelayedResponse(answer: MemberAnswer): RelayedResponse {
  if (answer.kind !== 'settled') return answer;
  const { outcome } = answer;
  if (outcome instanceof ExpiredDeliveries) return { ...answer, outcome: errorToRecord(outcome), expired: outcome.ids };
  return { ...answer, outcome: outcome instanceof FlotillaError ? errorToRecord(outcome) : outcome };
}

/** Output events and acknowledgements are committed together, so they must go to the same stream. */
function requireSameStream(own: string, named: string): void {
  if (named === '' || named.toLowerCase() === own.toLowerCase()) return;
  const [group, other] = [own, named].map((name) => JSON.stringify(name));
  throw invalidArgument(`settlement.append.stream: must be the consumer group's stream ${group}, not ${other}`);
}

function leaderLost(): FlotillaError {
  return new FlotillaError('NOT_LEADER', "the stream's leader changed or is unreachable; join again");
}

/** Whether a consumer gets the same events in the same order per key. It need not know about priorities or fairness. */
function selectsAlike(one: GroupSettings, other: GroupSettings): boolean {
  return (['filter', 'order', 'orderBy', 'holdOnPark'] as const).every((name) =>
    isDeepStrictEqual(one[name], other[name]),
  );
}
