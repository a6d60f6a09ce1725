import { SerialQueue } from '../async/index.ts';
import { type ErrorCode, FlotillaError, groupId, LIMITS, logIndex, type Member } from '../base/index.ts';
import {
  clockMessageFromProto,
  conditionsFromProto,
  failureToProto,
  isAllClocks,
  keyFromProto,
  type PackedBody,
  type PeerMessage,
  peerMessageFromProto,
  type proto,
  requestsOf,
  stampFromPeer,
  voucherToProto,
} from '../codecs/index.ts';
import { compileConditions } from '../event/index.ts';
import type { CallContext, ChannelSecurity, DuplexStream } from '../grpc-transport/index.ts';
import { noteDroppedBuffers } from '../platform/index.ts';
import type { Logger } from '../raft-group/index.ts';
import type { Proposed } from '../state-machines/index.ts';
import type { PeerEvents } from '../stream/index.ts';
import type { CopyDetector } from './copies.ts';
import { memberToProto, requireReachable } from './discovery.ts';
import type { Founded } from './founding.ts';
import { type CalleeHandshake, firstRequestOf } from './handshake.ts';
import { foreign, type Hello } from './hello.ts';
import type { InboundPeerStream, InboundStreams } from './inbound-streams.ts';
import { answerFetch } from './index-channel.ts';
import { mayReceive } from './peer.ts';
import { type RelayHandler, serveRelayed } from './relay.ts';

export interface PeerServerOptions {
  readonly clusterId: string;
  readonly self: Member;
  readonly events: PeerEvents;
  /**
   * Validates a batch body as for a client. Throws INVALID_ARGUMENT or MESSAGE_TOO_LARGE. Returns a promise if the
   * check takes several event loop iterations.
   */
  readonly checkBody: (body: PackedBody) => Promise<void> | void;
  /**
   * Called on a fatal error: a peer sent data that needs a newer version, or reported that this node was rolled back,
   * was removed or is a copy.
   */
  readonly onFatal: (error: FlotillaError) => void;
  readonly logger: Logger;
  /** The TLS settings for peer connections. If absent, they are unencrypted. */
  readonly security?: ChannelSecurity | undefined;
}

type ForwardOutcome = NonNullable<proto.ForwardResponse['outcome']>;

interface PeerServerParts extends PeerServerOptions {
  readonly streams: InboundStreams;
  readonly copyDetector: CopyDetector;
  readonly logRefusal: LogRejection;
  /** Returns undefined if the caller has accepted this node's hello, or a promise to await. See `Peer.acceptance`. */
  acceptanceBy(caller: Hello): Promise<void> | undefined;
  /** Called when a caller has been authenticated. */
  onAdmitted(caller: Hello): void;
}

/** The server side of the peer service, which handles the streams that other nodes open to this one. */
export class PeerServer {
  private readonly frameCounts = new Map<number, number>();
  /** See `sendOrRepeat`. */
  private readonly repeats = new SerialQueue();
  private readonly options: PeerServerParts;
  private isOpen = false;

  constructor(options: PeerServerParts) {
    this.options = options;
  }

  open(): void {
    this.isOpen = true;
  }

  close(): void {
    this.isOpen = false;
    this.options.streams.endAll(new FlotillaError('SHUTTING_DOWN', 'the node is stopping'));
  }

  /** Runs until the caller's stream ends or a newer one replaces it. */
  async deliver(stream: DuplexStream<proto.DeliverRequest, proto.DeliverResponse>, call: CallContext): Promise<void> {
    const inbound = await this.greet(call, 'Deliver');
    const received = stream.receive((frame) => {
      if (!inbound.current) {
        const proof = frame.message?.$case === 'proof' ? frame.message.value : undefined;
        return this.authenticatePeer(inbound, proof, () => stream.send({}));
      }
      const acceptance = this.options.acceptanceBy(inbound.caller);
      return acceptance === undefined ? this.take(inbound, frame) : acceptance.then(() => this.take(inbound, frame));
    });
    await this.untilEnded(inbound, received);
  }

  /** The number of frames received from a peer. It grows only while that peer's process runs. */
  framesFrom(actor: number): number {
    return this.frameCounts.get(actor) ?? 0;
  }

  private take({ current, caller }: InboundPeerStream, frame: proto.DeliverRequest): void {
    if (!current) return;
    const { events } = this.options;
    this.frameCounts.set(caller.actor, this.framesFrom(caller.actor) + 1);
    // Clock checks do not count as heartbeats.
    if (!isAllClocks(frame)) events.onHeard(caller.actor);
    for (const request of requestsOf(frame)) {
      const clock = clockMessageFromProto(request);
      if (clock !== undefined) {
        events.onClock(caller.actor, clock);
        continue;
      }
      const { group, message, records } = this.read(request);
      const isHeard = mayReceive(message, caller, events.configuredNode(group, caller.actor));
      if (isHeard) events.onMessage(caller.actor, group, message, records);
    }
  }

  /**
   * Decodes a message. A message that needs a newer version is fatal, because skipping it would make this log diverge.
   */
  private read(request: proto.DeliverRequest): PeerMessage {
    try {
      return peerMessageFromProto(request);
    } catch (error) {
      if (error instanceof FlotillaError && error.code === 'UPGRADE_NEEDED') this.options.onFatal(error);
      throw error;
    }
  }

  async forward(stream: DuplexStream<proto.ForwardRequest, proto.ForwardResponse>, call: CallContext): Promise<void> {
    const inbound = await this.greet(call, 'Forward');
    let inFlight = 0;
    const received = stream.receive((request) => {
      if (!inbound.current)
        return this.authenticatePeer(inbound, request.proof, () => stream.send({ requestId: 0, outcome: undefined }));
      if (inFlight >= LIMITS.pendingProposals)
        throw new FlotillaError('TOO_MANY_REQUESTS', 'too many forwarded batches are in flight');
      inFlight++;
      const answer = (proposed: Promise<Proposed>): void =>
        void outcomeOf(proposed).then(
          (outcome) => {
            inFlight--;
            void stream.send({ requestId: request.requestId, outcome });
          },
          (error: unknown) => inbound.end(error),
        );
      return this.propose(inbound, request, answer);
    });
    await this.untilEnded(inbound, received);
  }

  /** Returns a promise while a large batch is validated, so that later batches wait and keep their order. */
  private propose(
    inbound: InboundPeerStream,
    { group, packed, producer, conditions, key, job, client }: proto.ForwardRequest,
    answer: (proposed: Promise<Proposed>) => void,
  ): Promise<void> | undefined {
    const refuse = (error: unknown): void => answer(Promise.reject(error));
    try {
      if (packed === undefined) throw new FlotillaError('INVALID_ARGUMENT', 'packed: is missing');
      const batch = {
        body: packed,
        stamp: stampFromPeer(producer),
        key: key && keyFromProto(key),
        ...(job && { job }),
        ...(client !== '' && { client }),
        conditions: compileConditions(conditionsFromProto(conditions, 'peer')),
      };
      const propose = (): void => {
        // The batch must not be proposed after batches from the stream that replaced this one.
        if (!inbound.current) throw new FlotillaError('NO_LEADER', 'the link has ended; nothing was proposed');
        answer(this.options.events.onForward(inbound.caller.actor, groupId(group), batch));
      };
      // The forwarding node has validated it too, but log entries are permanent, so do not rely on that.
      const checking = this.options.checkBody(packed);
      if (checking instanceof Promise) return checking.then(propose).catch(refuse);
      propose();
    } catch (error) {
      refuse(error);
    }
    return undefined;
  }

  /** Handles a client's call that a peer has relayed. Such streams do not replace each other. */
  async relay(
    stream: DuplexStream<proto.RelayRequest, proto.RelayResponse>,
    call: CallContext,
    answer: RelayHandler,
  ): Promise<void> {
    const inbound = await this.greet(call, 'Relay', true);
    try {
      await serveRelayed(
        stream,
        { inbound, sentAfterMs: call.sentAfterMs, repeats: this.repeats },
        (proof) => this.authenticatePeer(inbound, proof, () => undefined),
        answer,
      );
    } finally {
      this.options.streams.forget(inbound);
    }
  }

  async fetchRecords(
    stream: DuplexStream<proto.FetchRecordsRequest, proto.FetchRecordsResponse>,
    call: CallContext,
  ): Promise<void> {
    const inbound = await this.greet(call, 'FetchRecords');
    const { fromIndex, toIndex, erasureIndex, inBulk, proof, ...request } = await firstRequestOf(stream);
    await this.withRejectionLog(call.peer, () => this.options.streams.authenticate(inbound, proof));
    const { events } = this.options;
    const group = groupId(request.group);
    const through = logIndex(toIndex);
    const nothing = { records: [], blocks: undefined, checkpoint: undefined };
    if (!inBulk) {
      const records = await events.onFetch(group, logIndex(fromIndex), through, logIndex(erasureIndex));
      return await stream.send({ ...nothing, records: records.map(({ bytes }) => bytes) });
    }
    for await (const part of events.onCopy({ group, after: logIndex(fromIndex - 1), through })) {
      await stream.send(
        part.kind === 'blocks'
          ? { ...nothing, blocks: { ...part, sizes: [...part.sizes] } }
          : { ...nothing, checkpoint: part },
      );
      noteDroppedBuffers(part.data.byteLength);
    }
  }

  /** Serves the files of indexes until the caller ends the stream, or is no longer a member. */
  async fetchIndex(
    stream: DuplexStream<proto.FetchIndexRequest, proto.FetchIndexResponse>,
    call: CallContext,
  ): Promise<void> {
    const inbound = await this.greet(call, 'FetchIndex');
    const received = stream.receive((request) =>
      inbound.current
        ? answerFetch(stream, request, this.options.events)
        : this.authenticatePeer(inbound, request.proof, () => undefined),
    );
    await inbound.untilEnded(received).finally(() => this.options.streams.forget(inbound));
  }

  /**
   * Handles a join request. `addMember` is called once the joining node has proved its identity and is reachable, along
   * with the instance that it wants to replace, if any.
   */
  async join(
    stream: DuplexStream<proto.JoinRequest, proto.JoinResponse>,
    call: CallContext,
    addMember: (joiner: Member, predecessor: string | undefined) => Promise<Pick<Founded, 'members' | 'vouchers'>>,
  ): Promise<void> {
    const { handshake } = await this.greet(call, 'Join');
    const request = await firstRequestOf(stream);
    const { clusterId, self } = this.options;
    const { members, vouchers } = await this.withRejectionLog(call.peer, async () => {
      const { actor, instance, address } = handshake.hello;
      handshake.requireProof(request.proof);
      const predecessor = predecessorIn(request, handshake);
      if (predecessor !== undefined) await this.options.copyDetector.requireStopped(predecessor);
      await requireReachable({ actor, instance, address }, self, this.options.security);
      return await addMember({ actor, instance, address }, predecessor);
    });
    await stream.send({ clusterId, members: members.map(memberToProto), vouchers: vouchers.map(voucherToProto) });
  }

  private async greet(call: CallContext, method: string, isOneOfMany = false): Promise<InboundPeerStream> {
    return await this.withRejectionLog(call.peer, async () => this.options.streams.greet(call, method, isOneOfMany));
  }

  private async withRejectionLog<Result>(origin: string, recognise: () => Promise<Result>): Promise<Result> {
    try {
      if (!this.isOpen) throw new FlotillaError('NOT_READY', 'the node is not currently participating in the cluster');
      return await recognise();
    } catch (error) {
      if (error instanceof FlotillaError) this.options.logRefusal(`${origin} was refused`, error);
      throw error;
    }
  }

  /** Authenticates a stream. `acknowledge` sends the first response, which tells the caller that the link is open. */
  private async authenticatePeer(
    inbound: InboundPeerStream,
    proof: proto.Proof | undefined,
    acknowledge: () => unknown,
  ): Promise<void> {
    await this.withRejectionLog(inbound.origin, () => this.options.streams.admit(inbound, proof));
    acknowledge();
    this.options.onAdmitted(inbound.caller);
  }

  private async untilEnded(inbound: InboundPeerStream, received: Promise<void>): Promise<void> {
    try {
      await inbound.untilEnded(received);
    } catch (error) {
      const expected = error instanceof FlotillaError && (error.code === 'CANCELLED' || error.code === 'SHUTTING_DOWN');
      if (!expected) this.options.logger.warn({ peer: inbound.caller.actor, error }, 'a stream from a peer was ended');
      throw error;
    }
  }
}

/** Converts a forwarded batch's outcome to a response. Rejects only on a bug, which ends the stream. */
async function outcomeOf(proposed: Promise<Proposed>): Promise<ForwardOutcome> {
  try {
    const { firstCounter, actor, index, term, isDuplicate = false } = await proposed;
    return { $case: 'proposed', value: { firstCounter, logIndex: index, term, actorId: actor, isDuplicate } };
  } catch (error) {
    if (!(error instanceof FlotillaError)) throw error;
    return { $case: 'failure', value: failureToProto(error) };
  }
}

/** Returns the instance that the caller wants to replace. Throws FOREIGN_NODE unless it also has that key. */
function predecessorIn(request: proto.JoinRequest, handshake: CalleeHandshake): string | undefined {
  const { predecessorInstance: instance, predecessorKey: publicKey, predecessorSignature: signature } = request;
  if (instance === '') return undefined;
  if (handshake.isProvedBy({ instance, publicKey, signature })) return instance;
  const { actor } = handshake.hello;
  throw foreign(`actor ${actor} failed to prove that it is the successor of the data directory ${instance}`);
}

/** The error codes with which a handshake is rejected. */
const REJECTION_CODES: ReadonlySet<ErrorCode> = new Set(['FOREIGN_NODE', 'REMOVED', 'ROLLED_BACK', 'UPGRADE_NEEDED']);

/** The number of distinct rejections remembered to avoid duplicate log lines. */
const REMEMBERED = 256;

/** Logs `error` if it is a handshake rejection, and returns whether it is. */
export type LogRejection = (what: string, error: FlotillaError) => boolean;

/** Logs each rejection only once, because a rejected node retries several times per second. */
export function rejectionLogger(logger: Logger): LogRejection {
  const seen = new Set<string>();
  return (what, error) => {
    if (!REJECTION_CODES.has(error.code)) return false;
    if (!seen.has(error.message) && seen.size < REMEMBERED) {
      seen.add(error.message);
      logger.error({ error }, what);
    }
    return true;
  };
}
