import {
  type ActorId,
  type Caller,
  type ErrorRecord,
  errorFromRecord,
  errorToRecord,
  FlotillaError,
  invalidArgument,
  LIMITS,
  logIndex,
  present,
  term,
} from '../../base/index.js';
import { DEFAULT_STREAM } from '../../event/index.js';
import type { InboundRelay } from '../../peer/index.js';
import { type ConsumerHandle, ExpiredDeliveries, type Stream } from '../../stream/index.js';
import { namespacesFor, type Scope } from '../auth/authorize.js';
import {
  type AppendAdmission,
  arrivedBatch,
  countEvents,
  type Receipt,
  type RelayedBatch,
} from '../produce/append-admission.js';
import type { Calls } from '../routing/calls.js';
import { leaderElsewhere } from '../routing/leader-calls.js';
import { asRetryable, type OutboundCall } from '../routing/relayed-calls.js';
import { findStream, requireIncarnation, type Streams, withLeader, withLeaderHint } from '../streams/streams.js';
import { infoOf, requireOpenGroup } from './group-info.js';
import { requireAccess } from './group-scope.js';
import type { JoinRequest, MemberAnswer, MemberRequest, NumberedSettlement } from './member-messages.js';

/** A member of a group, as it asks and hears. */
export interface MemberStream {
  /** IP:PORT of the member. */
  readonly address: string;
  /** Calls `onRequest` for each request in turn, waiting for its promise, if any. Resolves behind the last. */
  receive(onRequest: (request: MemberRequest) => Promise<void> | undefined): Promise<void>;
  /** A promise where the member's pace has to be waited for; rejects with CANCELLED when it is gone. */
  answer(answer: MemberAnswer): Promise<void> | undefined;
}

export interface MemberSessionOptions {
  readonly streams: Streams;
  readonly intake: AppendAdmission;
  readonly calls: Pick<Calls, 'relayed' | 'elsewhere'>;
  readonly caller: Caller;
  readonly call: MemberStream;
}

/** What a member has joined: the group where it runs, or the way there. */
interface Joined {
  /** A promise where the way there has a pace that has to be waited for; never rejects. */
  say(request: MemberRequest): Promise<void> | undefined;
  leave(): void;
}

/** Between nodes. */
export const JOIN = 'groups.join';

/** What a member says and hears by way of another node: batches and errors are data there. */
interface PassedOnRequest {
  readonly settlement?: Omit<NumberedSettlement, 'batch'> & { readonly batch: RelayedBatch | undefined };
  readonly credit: number;
}
type PassedOnAnswer =
  | Exclude<MemberAnswer, { readonly kind: 'settled' }>
  | {
      readonly kind: 'settled';
      readonly requestId: string;
      readonly outcome: Receipt | ErrorRecord | undefined;
      readonly expired?: readonly number[];
    };

/** One member, on the node that it is connected to. */
export class MemberSession {
  private readonly options: MemberSessionOptions;
  private joined: Joined | undefined;
  private isOver = false;
  private isDismissed = false;
  /** Settlements that the member has no answer to yet. */
  private openSettlements = 0;
  private onAnswered: () => void = () => undefined;
  private endWith: (reason: unknown) => void = () => undefined;
  /** Rejects when the member is one no more, and never resolves. */
  private readonly over = new Promise<never>((_, reject) => {
    this.endWith = reject;
  });

  constructor(options: MemberSessionOptions) {
    this.options = options;
    // Where the member leaves by itself nobody waits for it.
    this.over.catch(() => undefined);
  }

  async run(): Promise<void> {
    try {
      await Promise.race([this.receive(), this.over]);
    } finally {
      this.isOver = true;
      this.onAnswered();
      this.joined?.leave();
    }
  }

  /** A message that is wrong ends the stream, and hides nothing: settlements before it are answered first. */
  private async receive(): Promise<void> {
    try {
      await this.options.call.receive((request) => this.onRequest(request));
      await this.answeredBut(0);
    } catch (error) {
      if (!(error instanceof FlotillaError && error.code === 'CANCELLED')) await this.answeredBut(0);
      throw error;
    }
  }

  /** Resolves when no more than so many settlements are open. */
  private async answeredBut(open: number): Promise<void> {
    while (this.openSettlements > open && !this.isOver)
      await new Promise<void>((resolve) => {
        this.onAnswered = resolve;
      });
  }

  /** The node stops. */
  stop(error: FlotillaError): void {
    this.isDismissed = true;
    this.endWith(error);
  }

  private onRequest(request: MemberRequest): Promise<void> | undefined {
    const { join, settlement, credit } = request;
    if (credit > LIMITS.groupMemberEvents)
      throw invalidArgument(`credit: ${credit} is more than ${LIMITS.groupMemberEvents}`);
    if (join !== undefined) return this.join(join).then(() => this.joined?.say({ credit }));
    if (this.joined === undefined) throw invalidArgument('join: must be the first message');
    if (settlement === undefined && credit === 0) throw invalidArgument('request: expected a settlement or credit');
    if (settlement !== undefined) this.openSettlements++;
    const said = this.joined.say(request);
    // A member that does not read its answers is not listened to either.
    return (
      said ?? (this.openSettlements > LIMITS.groupMemberEvents ? this.answeredBut(LIMITS.groupMemberEvents) : undefined)
    );
  }

  private async join(request: JoinRequest): Promise<void> {
    if (this.joined !== undefined) throw invalidArgument('join: this consumer has already joined');
    const { streams, caller, calls } = this.options;
    const scope = namespacesFor(caller, 'consume', request.stream, request.group);
    const here = async (): Promise<undefined> => {
      const stream = await findStream(streams, request.stream);
      await withLeaderHint(streams, stream, async () => {
        if (stream.group.role === 'leader') await this.joinHere(stream, request, scope);
        else this.joinElsewhere(leaderElsewhere(stream, caller), request, stream);
      });
    };
    // Not within `run`, which would take this node's refusal for one of the leader, and try again.
    const leader = await calls.elsewhere.run(caller, here, async (to) => to);
    if (leader !== undefined)
      await withLeaderHint(streams, { group: { leader } }, async () => this.joinElsewhere(leader, request));
  }

  private async joinHere(stream: Stream, request: JoinRequest, scope?: Scope): Promise<void> {
    const { stream: name, group, incarnation = '', tracksLeases = false } = request;
    requireIncarnation(stream, incarnation, 'join.incarnation');
    const seat = await stream.consumers.join(group, {
      address: this.options.call.address,
      ...(tracksLeases && {
        kind: 'tracking',
        expired: (ids) => void this.send({ kind: 'expired', ids }),
        changed: (ackTimeoutMs) => void this.send({ kind: 'changed', ackTimeoutMs }),
      }),
      deliver: (deliveries) => {
        if (scope === undefined || deliveries.every(({ event }) => scope.matches(event.namespace)))
          return this.send({ kind: 'deliveries', deliveries });
        // They were parked while the group had a wider filter, and are replayed.
        this.endWith(new FlotillaError('PERMISSION_DENIED', `group "${group}" has events that the caller may not see`));
        return undefined;
      },
      ended: (reason) => {
        const leader = this.options.streams.leaderAddress(stream);
        this.endWith(errorFromRecord({ ...errorToRecord(reason), leader }));
      },
    });
    // The member has left while its group was looked for.
    if (this.isOver) {
      seat.leave();
      return;
    }
    try {
      requireAccess(stream, group, { caller: this.options.caller, action: 'consume', stream: name, scope });
      requireOpenGroup(stream, group);
    } catch (error) {
      seat.leave();
      throw error;
    }
    this.joined = {
      say: ({ settlement, credit }) => {
        if (settlement !== undefined)
          void this.settled(settlement, () => this.settleHere({ stream, name, seat }, settlement));
        if (credit > 0) seat.grant(credit);
        return undefined;
      },
      leave: () => seat.leave(this.isDismissed),
    };
    await this.send({
      kind: 'joined',
      group: infoOf(stream, group),
      incarnation: stream.group.incarnation,
      tracksLeases,
    });
  }

  private async settleHere(
    { stream, name, seat }: { readonly stream: Stream; readonly name: string; readonly seat: ConsumerHandle },
    { requestId: _, batch, ...settlement }: NumberedSettlement,
  ): Promise<Receipt | undefined> {
    const { intake, caller } = this.options;
    if (batch === undefined) {
      await seat.settle(settlement);
      return undefined;
    }
    requireSameStream(name || DEFAULT_STREAM, batch.stream);
    // It is appended to the group's stream, whichever the empty name stands for elsewhere.
    return await intake.append(caller, { ...batch, stream: name }, stream, async (valid) => {
      const place = await seat.settle({ batch: { takenInBy: caller.via, ...valid }, ...settlement });
      return present(place, 'a settlement with a batch has no position');
    }).receipt;
  }

  /** The member is one of the leader's: this node passes on what both sides say. `stream`: where it is here, too. */
  private joinElsewhere(to: ActorId, request: JoinRequest, stream?: Stream): void {
    const { calls, caller } = this.options;
    if (request.leaderOnly === true)
      throw new FlotillaError('NOT_LEADER', "this node is not the stream's leader; join on the leader");
    const { address } = this.options.call;
    const call = { name: JOIN, request: { ...request, address } };
    const relay = calls.relayed.open(to, caller, call, { isLasting: true, probesOften: stream === undefined });
    const leaving = new AbortController();
    // That the way there is gone shows where answers are awaited.
    const send = (said: PassedOnRequest, bytes = 0): Promise<void> | undefined =>
      relay.send(said, bytes)?.catch(() => undefined);
    this.joined = {
      say: (request) => this.passOn(request, send),
      leave: () => {
        leaving.abort();
        relay.cancel();
      },
    };
    void this.follow(relay, stream);
    if (stream !== undefined) void this.endWithLeadership(stream, to, leaving.signal);
  }

  /** Passes on what the leader says, as long as it does. Never rejects. */
  private async follow(relay: OutboundCall, stream: Stream | undefined): Promise<void> {
    let reason: unknown = leaderLost();
    try {
      await relay.receive((answer) => this.hear(answer as PassedOnAnswer, stream));
    } catch (error) {
      reason = asRetryable(error);
    }
    this.endWith(stream === undefined ? reason : withLeader(reason, this.options.streams, stream));
  }

  /**
   * A leader that is silent may be one no more long before its connection breaks. And a replica that has moved away
   * hears of no commit, which receipts wait for.
   */
  private async endWithLeadership(stream: Stream, leader: number, signal: AbortSignal): Promise<void> {
    const { group } = stream;
    while (!signal.aborted && !group.members.isOut && (group.leader ?? leader) === leader)
      await group.roleChanged(signal);
    if (!signal.aborted) this.endWith(withLeader(leaderLost(), this.options.streams, stream));
  }

  /** The batch is checked and encoded here, where it comes in. */
  private passOn(
    { settlement, credit }: MemberRequest,
    send: (said: PassedOnRequest, bytes?: number) => Promise<void> | undefined,
  ): Promise<void> | undefined {
    const grant = (): Promise<void> | undefined => (credit === 0 ? undefined : send({ credit }));
    if (settlement === undefined) return grant();
    try {
      if (settlement.batch !== undefined) countEvents(this.options.caller, settlement.batch.content);
      const batch = settlement.batch && this.options.intake.passOn(settlement.batch);
      return send({ settlement: { ...settlement, batch }, credit }, batch?.content.packed.body.byteLength);
    } catch (error) {
      void this.settled(settlement, () => Promise.reject(error));
      return grant();
    }
  }

  /** A receipt leaves this node only once that can serve the events, where it has the stream. */
  private hear(answer: PassedOnAnswer, stream: Stream | undefined): Promise<void> | undefined {
    if (answer.kind !== 'settled') return this.send(answer);
    const { requestId, outcome, expired } = answer;
    if (expired !== undefined)
      return this.send({ kind: 'settled', requestId, outcome: new ExpiredDeliveries(expired) });
    if (outcome === undefined || 'code' in outcome)
      return this.send({ kind: 'settled', requestId, outcome: outcome && errorFromRecord(outcome) });
    void this.settled(answer, async () => {
      await stream?.group.observeCommit({ index: logIndex(outcome.logIndex), term: term(outcome.term) });
      return outcome;
    });
    return undefined;
  }

  /** Answers a settlement with what comes of it. Never rejects. */
  private async settled(
    { requestId }: Pick<NumberedSettlement, 'requestId'>,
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

  /** Never rejects: a member that is gone needs no answer. */
  private async send(answer: MemberAnswer): Promise<void> {
    try {
      await this.options.call.answer(answer);
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      this.endWith(error);
    }
    if (answer.kind !== 'settled') return;
    this.openSettlements--;
    this.onAnswered();
  }
}

/** A member as another node passes it on. */
export function relayedMember(relay: InboundRelay): MemberStream {
  const { address, ...request } = relay.call.request as JoinRequest & Pick<MemberStream, 'address'>;
  return {
    address,
    receive: async (onRequest) => {
      await onRequest({ join: request, credit: 0 });
      await relay.receive((said) => onRequest(arrivedRequest(said as PassedOnRequest, relay)));
    },
    answer: (answer) => relay.send(passedOnAnswer(answer)),
  };
}

function arrivedRequest({ settlement, credit }: PassedOnRequest, relay: InboundRelay): MemberRequest {
  const batch = settlement?.batch && arrivedBatch(settlement.batch, relay);
  return { settlement: settlement && { ...settlement, batch }, credit };
}

function passedOnAnswer(answer: MemberAnswer): PassedOnAnswer {
  if (answer.kind !== 'settled') return answer;
  const { outcome } = answer;
  if (outcome instanceof ExpiredDeliveries) return { ...answer, outcome: errorToRecord(outcome), expired: outcome.ids };
  return { ...answer, outcome: outcome instanceof FlotillaError ? errorToRecord(outcome) : outcome };
}

/** What answers events goes with their acknowledgements into one log. */
function requireSameStream(own: string, named: string): void {
  if (named === '' || named.toLowerCase() === own.toLowerCase()) return;
  const [group, other] = [own, named].map((name) => JSON.stringify(name));
  throw invalidArgument(`settlement.append.stream: must be the consumer group's stream ${group}, not ${other}`);
}

function leaderLost(): FlotillaError {
  return new FlotillaError('NOT_LEADER', "the stream's leader changed or is unreachable; join again");
}
