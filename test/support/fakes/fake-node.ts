import { EventEmitter } from 'node:events';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { FlotillaError, VERSION_11 } from '../../../src/base/index.ts';
import {
  checkPackedBody,
  compileFilter,
  eventsOf,
  eventToProto,
  type Filter,
  type PackedBody,
  proto,
  selectEvents,
} from '../../../src/codecs/index.ts';
import { parseEventId, type StoredBatch } from '../../../src/event/index.ts';
import { sessionHandlers } from '../../../src/grpc/session/server-session.ts';
import type { CallContext, DuplexStream, Handlers, ServerStream } from '../../../src/grpc-transport/index.ts';
import { RpcServer } from '../../../src/grpc-transport/server.ts';
import { freePort } from '../processes/free-ports.ts';
import type { FakeLog } from './fake-log.ts';

/**
 * How the node handles a batch: append and acknowledge it, append it without responding, ignore it, respond with a
 * failure, end the gRPC stream with an error, or crash. `onBatch` can return a promise to delay the response.
 */
export type Verdict =
  'append' | 'append-silently' | 'ignore' | { failure: Partial<proto.Failure> } | { end: FlotillaError } | 'kill';

/** An in-process node that speaks the real protocol on a real port and can be scripted to misbehave. */
export class FakeNode {
  readonly actor: number;
  readonly log: FakeLog;
  port = 0;
  clusterId = 'c'.repeat(32);
  /** Every batch that arrived, in order. */
  readonly received: { count: number; bytes: number; stamp: proto.ProducerStamp }[] = [];
  /** Emits 'batch' for each batch received. */
  readonly arrivals = new EventEmitter();
  readonly reads: proto.ReadRequest[] = [];
  onBatch: (packed: PackedBody, position: number) => Verdict | Promise<Verdict> = () => 'append';
  onRead: (request: proto.ReadRequest, position: number) => void = () => undefined;
  onGet: (id: string) => void = () => undefined;
  /** The maximum number of batches in one read response. */
  batchesPerMessage = 64;
  /** Kills the node after a read has sent this many messages. */
  breakReadAfterMessages = Number.POSITIVE_INFINITY;
  confirmed = true;
  /** The replicas to report to a read that asks for them. */
  targets: proto.ReadTargets | undefined;
  /** If set, reads with local consistency use this log, as on a lagging node. */
  staleLog: FakeLog | undefined;
  /** The number of connections that have made a call, including closed ones. */
  connections = 0;
  leader: Omit<proto.LeaderNotice, 'isThisNode'> | undefined;
  nodes: Partial<proto.NodeStatus>[] = [];
  activeVersion = VERSION_11;
  highestVersion = VERSION_11;
  onListMembers: () => void = () => undefined;
  onRemove: (actor: number) => Promise<proto.RemoveMemberResponse> = () =>
    Promise.reject(new FlotillaError('INTERNAL', 'not in this test'));
  onTransfer: (actor: number) => Promise<proto.TransferLeadershipResponse> = () =>
    Promise.reject(new FlotillaError('INTERNAL', 'not in this test'));
  openStreams = 0;
  sentMessages = 0;
  private server: RpcServer | undefined;
  private readonly producing = new Set<DuplexStream<proto.ProduceRequest, proto.ProduceResponse>>();

  constructor(actor: number, log: FakeLog) {
    this.actor = actor;
    this.log = log;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  async start(port = this.port): Promise<this> {
    const server = new RpcServer({
      clusterId: () => this.clusterId,
      onConnected: () => {
        this.connections++;
        return () => undefined;
      },
      onInternalError: (error) => process.emitWarning(String(error)),
    });
    const reads: Pick<Handlers<typeof proto.EventServiceDefinition>, 'read' | 'get'> = {
      read: (request, stream, call) => this.read(request, stream, call),
      get: (request) => this.get(request),
    };
    const listMembers = async () => {
      this.onListMembers();
      return {
        members: this.nodes.map(({ actorId = 0, address = '' }) => ({ actorId, address })),
        highestVersion: this.highestVersion,
        activeVersion: this.activeVersion,
      };
    };
    server.add(
      proto.SessionServiceDefinition,
      sessionHandlers({ ...reads, listMembers, produce: (stream) => this.produce(stream) }),
    );
    server.add(proto.EventServiceDefinition, {
      append: () => Promise.reject(new FlotillaError('INTERNAL', 'the fake has no append')),
      publish: () => Promise.reject(new FlotillaError('INTERNAL', 'the fake does not support listeners')),
      produce: (stream, call) => this.produce(stream, call),
      ...reads,
      findReceipt: () => Promise.reject(new FlotillaError('INTERNAL', 'the fake remembers no keys')),
      openProducer: () => Promise.reject(new FlotillaError('INTERNAL', 'the fake remembers no producers')),
    });
    server.add(proto.ClusterServiceDefinition, {
      formCluster: () => Promise.reject(new FlotillaError('INVALID_ARGUMENT', 'the fake cluster has already formed')),
      removeMember: (request) => this.onRemove(request.actorId),
      transferLeadership: (request) => this.onTransfer(request.actorId),
      drainMember: () => Promise.reject(new FlotillaError('INTERNAL', 'the fake has no drain')),
      balanceStreams: () => Promise.reject(new FlotillaError('INTERNAL', 'the fake has no other members')),
      listMembers,
      getStatus: () =>
        Promise.resolve({
          clusterId: this.clusterId,
          actorId: this.actor,
          activeVersion: 1,
          nodes: this.nodes.map((node) => ({ ...NO_STATUS, ...node })),
        }),
    });
    server.add(proto.ImportServiceDefinition, NO_IMPORTS);
    this.port = await server.listen('127.0.0.1', port || (await freePort()));
    server.setServing(true);
    this.server = server;
    return this;
  }

  /** Drops all connections without notice, like SIGKILL. */
  async kill(): Promise<void> {
    const server = this.server;
    this.server = undefined;
    await server?.close(0);
  }

  /** Sends a leader notice to all connected producers. */
  announce(leader: NonNullable<FakeNode['leader']>): void {
    this.leader = leader;
    for (const stream of this.producing) this.sendLeaderNotice(stream, leader);
  }

  private sendLeaderNotice(stream: ServerStream<proto.ProduceResponse>, leader: NonNullable<FakeNode['leader']>): void {
    const value = { ...leader, isThisNode: leader.actorId === this.actor };
    void stream.send({ requestId: '0', outcome: { $case: 'leader', value } });
  }

  private async produce(
    stream: DuplexStream<proto.ProduceRequest, proto.ProduceResponse>,
    call?: CallContext,
  ): Promise<void> {
    this.openStreams++;
    this.producing.add(stream);
    call?.sendHeaders();
    if (this.leader !== undefined) this.sendLeaderNotice(stream, this.leader);
    const answers: Promise<void>[] = [];
    // To preserve order, a NO_LEADER rejection also applies to all later batches on this gRPC stream.
    let refusal: Verdict | undefined;
    try {
      await stream.receive((request) => {
        const { packed, producer: stamp } = request;
        if (packed === undefined || stamp === undefined)
          throw new FlotillaError('INVALID_ARGUMENT', 'the fake accepts only packed bodies with stamps');
        checkPackedBody(packed, { eventDataBytes: 32 * 1024 * 1024 });
        const position = this.received.length;
        this.received.push({ count: packed.count, bytes: packed.body.byteLength, stamp });
        const verdict = refusal ?? this.onBatch(packed, position);
        this.arrivals.emit('batch');
        if (typeof verdict === 'object' && 'failure' in verdict && verdict.failure.code === 'NO_LEADER')
          refusal = verdict;
        if (verdict instanceof Promise) {
          answers.push(verdict.then((later) => this.respond(stream, request, later)));
          return undefined;
        }
        return this.respond(stream, request, verdict);
      });
      await Promise.all(answers);
    } finally {
      this.openStreams--;
      this.producing.delete(stream);
    }
  }

  private respond(
    stream: ServerStream<proto.ProduceResponse>,
    { requestId, packed, producer }: proto.ProduceRequest,
    verdict: Verdict,
  ): Promise<void> | undefined {
    if (verdict === 'ignore') return undefined;
    if (verdict === 'kill') return this.kill();
    const fail = (failure: Partial<proto.Failure>): Promise<void> | undefined => {
      const value = {
        code: 'INTERNAL',
        message: 'rejected by the test',
        leader: '',
        retryAfterMs: 0,
        hadNoEffect: false,
        reason: '',
        ...failure,
      };
      return stream.send({ requestId, outcome: { $case: 'failure', value } });
    };
    if (typeof verdict === 'object') {
      if ('end' in verdict) throw verdict.end;
      return fail(verdict.failure);
    }
    if (packed === undefined || producer === undefined) return undefined;
    try {
      const receipt = this.log.appendStamped(packed, this.actor, producer);
      if (verdict === 'append-silently') return undefined;
      return stream.send({ requestId, outcome: { $case: 'receipt', value: receipt } });
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      return fail({ code: error.code, message: error.message });
    }
  }

  private async get({ id }: proto.GetRequest): Promise<proto.GetResponse> {
    this.onGet(id);
    const events = this.log.batches.flatMap((batch) => eventsOf(batch)).map(eventToProto);
    const event = events.find((each) => each.id === id);
    if (event === undefined) throw new FlotillaError('NOT_FOUND', `id: the stream has no event ${id}`);
    return { event };
  }

  private async read(
    request: proto.ReadRequest,
    stream: ServerStream<proto.ReadResponse>,
    call: Pick<CallContext, 'signal'>,
  ): Promise<void> {
    this.reads.push(request);
    this.onRead(request, this.reads.length - 1);
    const filter = compileFilter(request.filter ?? {});
    let after = request.startAfter === '' ? 0 : parseEventId(request.startAfter, 'start_after').counter;
    const before =
      request.endBefore === '' ? Number.POSITIVE_INFINITY : parseEventId(request.endBefore, 'end_before').counter;
    const atMost = request.endAt === '' ? Number.POSITIVE_INFINITY : parseEventId(request.endAt, 'end_at').counter;
    const { backwards } = request;
    const log = request.consistency === proto.Consistency.LOCAL ? (this.staleLog ?? this.log) : this.log;
    // A backwards read only sees the batches that exist when it starts.
    const batches = backwards ? log.batches.toReversed() : log.batches;
    let left = request.limit === 0 ? Number.POSITIVE_INFINITY : request.limit;
    let messages = 0;
    await stream.send({
      content: {
        $case: 'started',
        value: {
          snapshot: undefined,
          maySaveSnapshot: false,
          snapshotGeneration: 0,
          erasureGeneration: 0,
          incarnation: this.log.incarnation,
          endId: log.lastId,
          confirmed: this.confirmed,
          firstCounter: 1,
          targets: request.listTargets ? this.targets : undefined,
        },
      },
    });
    let next = 0;
    for (;;) {
      while (next < batches.length && left > 0) {
        const group = batches.slice(next, next + this.batchesPerMessage);
        next += group.length;
        for (const content of contentsOf(group, {
          filter,
          after,
          before: Math.min(before, atMost + 1),
          backwards,
          limit: left,
        })) {
          if (messages >= this.breakReadAfterMessages) {
            // Flush the queued responses first.
            await sleep(10);
            await nextTurn();
            await nextTurn();
            await this.kill();
            return;
          }
          messages++;
          this.sentMessages++;
          left -= content.count;
          await stream.send({ content: content.content });
        }
        if (!backwards)
          after = Math.max(after, (group.at(-1)?.header.baseCounter ?? 1) + (group.at(-1)?.header.count ?? 0) - 1);
      }
      if (!request.tail || left <= 0) return;
      if (next >= this.log.batches.length) await this.log.changed(call.signal);
      if (call.signal.aborted) return;
    }
  }
}

type Content = Extract<proto.ReadResponse['content'], { $case: 'events' | 'batches' }>;

/** Builds read responses in order: whole batches stay packed, and partial batches become plain events. */
function contentsOf(
  batches: readonly StoredBatch[],
  {
    filter,
    after,
    before,
    backwards,
    limit,
  }: { filter: Filter; after: number; before: number; backwards: boolean; limit: number },
): { content: Content; count: number }[] {
  const contents: { content: Content; count: number }[] = [];
  let left = limit;
  for (const batch of batches) {
    if (left <= 0) break;
    const selection = selectEvents(batch, filter, after, before);
    if (selection === 'none') continue;
    if (selection === 'all' && batch.header.count <= left) {
      const last = contents.at(-1);
      if (last?.content.$case === 'batches') {
        last.content.value.batches.push(batch.bytes);
        last.count += batch.header.count;
      } else {
        contents.push({ content: { $case: 'batches', value: { batches: [batch.bytes] } }, count: batch.header.count });
      }
      left -= batch.header.count;
    } else {
      const selected = eventsOf(batch, selection);
      const events = (backwards ? selected.reverse() : selected).slice(0, left).map(eventToProto);
      contents.push({ content: { $case: 'events', value: { events } }, count: events.length });
      left -= events.length;
    }
  }
  return contents;
}

const refuseImport = () => Promise.reject(new FlotillaError('INTERNAL', 'the fake has no named imports'));

const NO_IMPORTS: Handlers<typeof proto.ImportServiceDefinition> = {
  listImports: async () => ({
    imports: [],
    incarnation: '',
    receiverCount: 0,
    outlook: { receivers: [], hasDefinitions: false },
  }),
  appendToImport: refuseImport,
  listImportRanges: refuseImport,
  deleteImport: refuseImport,
};

const NO_STATUS: proto.NodeStatus = {
  actorId: 0,
  address: '',
  role: proto.NodeRole.UNSPECIFIED,
  term: 0,
  commitIndex: 0,
  lastIndex: 0,
  lag: 0,
  reachable: false,
  version: '',
  streams: 0,
  ledStreams: 0,
  leaderlessStreams: 0,
  quarantinedReplicas: [],
  storedBytes: 0,
  drained: false,
  away: false,
};
