import { setMaxListeners } from 'node:events';
import { LIMITS } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { CARRIED, type CarriedMethod, type ClusterPin, RpcClient } from '../../grpc-transport/index.ts';
import { CallQueues } from './call-queues.ts';
import type { ClientClock } from './clock.ts';
import { type DuplexCall, type DuplexEvents, plainCall } from './duplex-call.ts';
import { FirstContact } from './first-contact.ts';
import type { Hosts } from './hosts.ts';
import { MEMBER_REFRESH_MS, tryRefreshMembers } from './member-discovery.ts';
import { NodeRecords } from './node-records.ts';
import { type Connection, KEEPALIVE, type Lane } from './plain-calls.ts';
import { ProduceCall, type ProduceCallEvents } from './produce-call.ts';
import { ClientSession } from './session/client-session.ts';
import { SessionDuplex } from './session/session-duplex.ts';
import { clientClosed } from './signals.ts';
import { VersionCheck } from './version-check.ts';

/**
 * Each kind of session has one connection per node, so that bulk data does not queue in front of small messages.
 * `main`: all steady work. `scans`: reads that are probably large. `batches`: the large appends of a shared pool.
 */
export type SessionKind = 'main' | 'scans' | 'batches';

/** A healthy read can be silent for a long time, so only pings reveal that its node is gone. */
const READ_KEEPALIVE = {
  keepaliveTimeMs: LIMITS.clientReadKeepaliveTimeMs,
  keepaliveTimeoutMs: LIMITS.clientReadKeepaliveTimeoutMs,
} as const;

interface PoolContext {
  readonly hosts: Hosts;
  readonly cluster: ClusterPin;
  readonly clock: ClientClock;
  readonly closing: AbortSignal;
}

/** What the pool has for one address. */
interface NodeLinks {
  readonly sessions: Partial<Record<SessionKind, ClientSession>>;
  readonly lanes: Map<Lane, Connection>;
  readonly crowd: { busy: number };
}

/** The connections of one or more clients. They open on first use, and let the process exit when idle. */
export class ConnectionPool {
  readonly firstContact: FirstContact;
  readonly nodes = new NodeRecords();
  readonly versionCheck = new VersionCheck();
  readonly queues = new CallQueues();
  private readonly context: PoolContext;
  private readonly links = new Map<string, NodeLinks>();
  /** Includes sessions that accept no new calls but still serve earlier ones. */
  private readonly sessions = new Set<ClientSession>();
  private readonly clients = new Set<AbortSignal>();
  private readonly closing = new AbortController();

  constructor({ hosts, cluster, clock }: Omit<PoolContext, 'closing'>) {
    setMaxListeners(0, this.closing.signal);
    this.context = { hosts, cluster, clock, closing: this.closing.signal };
    this.firstContact = new FirstContact(this.context);
  }

  /** Keeps the pool open until the client has left. `closing` cancels the client's reads and unary calls. */
  join(closing: AbortSignal): void {
    this.clients.add(closing);
    closing.addEventListener('abort', () => {
      for (const session of this.sessions) session.cancelCallsOf(closing);
    });
  }

  /** When the last client leaves, each connection closes after its remaining calls. */
  leave(closing: AbortSignal): void {
    this.clients.delete(closing);
    if (this.clients.size > 0) return;
    this.closing.abort();
    for (const [address, node] of this.links) this.forget(address, node);
    this.context.clock.close();
  }

  /** A connection for plain calls. */
  connection(address: string, lane: Lane): Connection {
    const { lanes } = this.nodeAt(address);
    const connection = lanes.get(lane) ?? this.connect(address, lane);
    if (this.closing.signal.aborted) connection.close();
    else lanes.set(lane, connection);
    return connection;
  }

  private get isShared(): boolean {
    return this.clients.size > 1;
  }

  /** Returns a session, on which the caller must start a call at once. Throws if the pool is closed. */
  session(address: string, kind: SessionKind = 'main'): ClientSession {
    const node = this.nodeAt(address);
    const known = node.sessions[kind];
    if (known?.acceptsCalls === true) return known;
    if (this.closing.signal.aborted) throw clientClosed();
    const refresh = (): void => void (session.isReading && tryRefreshMembers(this.context, session));
    const timer = setInterval(refresh, MEMBER_REFRESH_MS).unref();
    const session: ClientSession = new ClientSession(address, {
      cluster: this.context.cluster,
      clock: this.context.clock,
      isBulk: kind !== 'main',
      minTimeoutMs: () => Math.min(this.firstContact.minTimeoutMs, LIMITS.clientOverdueMsMax),
      versionCheck: this.versionCheck,
      onClosed: () => {
        clearInterval(timer);
        this.sessions.delete(session);
      },
    });
    node.sessions[kind] = session;
    this.sessions.add(session);
    return session;
  }

  /** Returns a session that the client already has with the node, for a call that is not worth opening one. */
  existingSession(address: string): ClientSession | undefined {
    const { main, scans } = this.nodeAt(address).sessions;
    return [main, scans].find((session) => session?.acceptsCalls);
  }

  /** Opens a Produce call. Rejects with UNREACHABLE or the node's error. */
  async produce(
    address: string,
    timeoutMs: number,
    events: ProduceCallEvents,
    isOrdered: boolean,
  ): Promise<ProduceCall> {
    const session = this.session(address);
    const call = new ProduceCall((to) => duplexIn(session, CARRIED.produce, timeoutMs, to), {
      clock: this.context.clock,
      events,
      isOrdered,
      onUnserved: () => session.recordUnserved(),
      crowd: this.isShared ? this.nodeAt(address).crowd : { busy: 0 },
      openBulk: (to) => this.produceBulk(address, timeoutMs, to),
    });
    await call.opened;
    return call;
  }

  /** Starts a Consume call. */
  consume(
    address: string,
    timeoutMs: number,
    events: DuplexEvents<proto.ConsumeResponse>,
  ): DuplexCall<proto.ConsumeRequest> {
    return duplexIn(this.session(address), CARRIED.consume, timeoutMs, events);
  }

  /** Starts a WaitForJobs call. */
  waitForJobs(
    address: string,
    timeoutMs: number,
    events: DuplexEvents<proto.WaitForJobsResponse>,
  ): DuplexCall<proto.WaitForJobsRequest> {
    return duplexIn(this.session(address), CARRIED.waitForJobs, timeoutMs, events);
  }

  /**
   * Call this after a failed plain call. Without it, grpc-js would redial a dead node forever and reject calls between
   * two dials.
   */
  dropIfBroken(connection: Connection): void {
    if (connection.isReady) return;
    const { lanes } = this.nodeAt(connection.address);
    for (const [lane, known] of lanes) if (known === connection) lanes.delete(lane);
    connection.close();
  }

  private produceBulk(address: string, timeoutMs: number, events: ProduceCallEvents): DuplexCall<proto.ProduceRequest> {
    // A plain call needs one copy less, but the clients of many streams must not need a connection each.
    if (this.isShared) return duplexIn(this.session(address, 'batches'), CARRIED.produce, timeoutMs, events);
    // A ping would wait behind the upload. `ProduceCall` detects a silent node instead.
    const options = { cluster: this.context.cluster, keepaliveTimeMs: -1 };
    const own = new RpcClient(proto.EventServiceDefinition, address, options);
    return plainCall(own, own.duplex('produce'), timeoutMs, events);
  }

  private nodeAt(address: string): NodeLinks {
    const known = this.links.get(address);
    if (known !== undefined) return known;
    for (const [other, node] of this.links)
      if (this.links.size >= LIMITS.clientHosts && !this.context.hosts.all.includes(other)) this.forget(other, node);
    const node: NodeLinks = {
      sessions: {},
      lanes: new Map(),
      crowd: { busy: 0 },
    };
    this.links.set(address, node);
    return node;
  }

  private forget(address: string, { sessions, lanes }: NodeLinks): void {
    this.links.delete(address);
    for (const session of Object.values(sessions)) session.retire();
    for (const connection of lanes.values()) connection.close();
  }

  private connect(address: string, lane: Lane): Connection {
    const { cluster } = this.context;
    const { keepaliveTimeMs, keepaliveTimeoutMs } = lane === 'bulk' ? READ_KEEPALIVE : KEEPALIVE;
    const options = {
      keepaliveTimeMs,
      // A ping that times out within one round trip would end every read.
      keepaliveTimeoutMs: Math.max(
        keepaliveTimeoutMs,
        Math.min(this.firstContact.minTimeoutMs, LIMITS.clientOverdueMsMax),
      ),
      // A publish is neither probed nor retried once it is sent, so a dead node must be noticed beforehand.
      pingsWhenIdle: lane === 'publishes',
      cluster,
    };
    return new RpcClient(proto.EventServiceDefinition, address, options);
  }
}

function duplexIn<Request, Response>(
  session: ClientSession,
  method: CarriedMethod,
  timeoutMs: number,
  events: DuplexEvents<Response>,
): DuplexCall<Request> {
  const terms = { method, connectTimeoutMs: timeoutMs, timeoutMs, closing: undefined };
  return session.start(new SessionDuplex<Request, Response>(session, terms, events));
}
