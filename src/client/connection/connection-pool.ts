import { setMaxListeners } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type FlotillaError, LIMITS, toFlotillaError } from '../../base/index.js';
import { type ClusterPin, isUnknownMethod, RpcClient } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import { connected } from './connected.js';
import { FirstContact } from './first-contact.js';
import type { Hosts } from './hosts.js';
import { LearnedVersion } from './learned-version.js';
import { refreshMembersDuring } from './member-discovery.js';
import { Multiplexer } from './multiplexer.js';
import { openDedicatedCall, type ProduceCall, type ProduceCallEvents } from './produce-call.js';
import { ProduceMultiplexer } from './produce-multiplexer.js';

/**
 * Each lane has one connection per node, so that bulk data does not queue in front of small responses. `calls`: gets
 * and other calls with one response. `reads`: reads that are probably small. `bulk`: tails, scans, listings, backups.
 * `appends`: multiplexed producers. `publishes`: non-durable events.
 */
export type Lane = 'calls' | 'reads' | 'bulk' | 'appends' | 'publishes';

export type Connection = RpcClient<typeof proto.MultiplexServiceDefinition>;

/** Keepalive settings, which determine how quickly a paused or disconnected node is detected. */
export const KEEPALIVE = {
  keepaliveTimeMs: LIMITS.clientKeepaliveTimeMs,
  keepaliveTimeoutMs: LIMITS.clientKeepaliveTimeoutMs,
} as const;

/** A healthy read can be silent for a long time, so only pings reveal that its node is gone. */
const READ_KEEPALIVE = {
  keepaliveTimeMs: LIMITS.clientReadKeepaliveTimeMs,
  keepaliveTimeoutMs: LIMITS.clientReadKeepaliveTimeoutMs,
} as const;

interface PoolContext {
  readonly hosts: Hosts;
  readonly cluster: ClusterPin;
  readonly closing: AbortSignal;
}

interface Slot {
  readonly connection: Connection;
  multiplexer?: Multiplexer;
  producers?: ProduceMultiplexer;
  /** Set if the node does not support multiplexing. Multiplexing is not tried again before this time. */
  plainUntilMs?: number;
}

/** The connections of one or more clients. They open on first use, and let the process exit when idle. */
export class ConnectionPool {
  readonly firstContact: FirstContact;
  readonly activeVersion = new LearnedVersion();
  private readonly context: PoolContext;
  private readonly lanes: Record<Lane, Map<string, Slot>> = {
    calls: new Map(),
    reads: new Map(),
    bulk: new Map(),
    appends: new Map(),
    publishes: new Map(),
  };
  /** Includes multiplexers that accept no new calls but still serve earlier ones. */
  private readonly multiplexers = new Set<Multiplexer | ProduceMultiplexer>();
  private readonly clients = new Set<object>();
  private readonly closing = new AbortController();

  constructor({ hosts, cluster }: Omit<PoolContext, 'closing'>) {
    setMaxListeners(0, this.closing.signal);
    this.context = { hosts, cluster, closing: this.closing.signal };
    this.firstContact = new FirstContact(this.context);
  }

  /** Keeps the pool open until the client has left. */
  join(client: object): void {
    this.clients.add(client);
  }

  connection(address: string, lane: Lane): Connection {
    return this.slot(address, lane).connection;
  }

  /** Returns false if the node was recently found not to support multiplexing. */
  mayMultiplex(address: string, lane: Lane): boolean {
    const untilMs = this.lanes[lane].get(address)?.plainUntilMs;
    return untilMs === undefined || performance.now() >= untilMs;
  }

  multiplexer(address: string, lane: Lane, connectTimeoutMs: number): Multiplexer {
    const slot = this.slot(address, lane);
    if (slot.multiplexer?.acceptsCalls === true) return slot.multiplexer;
    const { connection } = slot;
    const stream = connection.duplex('multiplex');
    const multiplexer = new Multiplexer(address, stream);
    slot.multiplexer = multiplexer;
    refreshMembersDuring(this.context, connection, stream);
    // The timeout starts on the next event loop turn, because the application may spend this one issuing thousands of
    // calls.
    const ready = nextTurn().then(() => connected(connection, stream, connectTimeoutMs));
    void this.supervise(slot, multiplexer, multiplexer.run(ready));
    return multiplexer;
  }

  /**
   * Opens a Produce call, which is multiplexed if the pool is shared or the caller sends many small batches, so that
   * they share messages. An older node gets one message per batch. Rejects with UNREACHABLE or the node's error.
   */
  async produce(
    address: string,
    timeoutMs: number,
    events: ProduceCallEvents,
    hasSmallBatches = false,
  ): Promise<ProduceCall> {
    if ((hasSmallBatches || this.clients.size > 1) && this.mayMultiplex(address, 'appends')) {
      try {
        return await this.produceMultiplexer(address).open(timeoutMs, events);
      } catch (error) {
        if (!isUnknownMethod(toFlotillaError(error))) throw error;
      }
    }
    return await openDedicatedCall(address, { cluster: this.context.cluster, ...KEEPALIVE }, timeoutMs, events);
  }

  /**
   * Call this after a failed call. Without it, grpc-js would redial a dead node forever and reject calls between two
   * dials.
   */
  dropIfBroken(connection: Connection): void {
    if (connection.isReady) return;
    for (const slots of Object.values(this.lanes))
      if (slots.get(connection.address)?.connection === connection) slots.delete(connection.address);
    connection.close();
  }

  /** When the last client leaves, all connections close and multiplexed calls fail with `reason`. */
  leave(client: object, reason: FlotillaError): void {
    this.clients.delete(client);
    if (this.clients.size > 0) return;
    this.closing.abort();
    for (const multiplexer of this.multiplexers) multiplexer.close(reason);
    for (const slots of Object.values(this.lanes)) {
      for (const { connection } of slots.values()) connection.close();
      slots.clear();
    }
  }

  private produceMultiplexer(address: string): ProduceMultiplexer {
    const slot = this.slot(address, 'appends');
    if (slot.producers?.acceptsCalls === true) return slot.producers;
    slot.producers = new ProduceMultiplexer(address, slot.connection.duplex('multiplexProduce'));
    void this.supervise(slot, slot.producers, slot.producers.run());
    return slot.producers;
  }

  private async supervise(
    slot: Slot,
    multiplexer: Multiplexer | ProduceMultiplexer,
    ended: Promise<FlotillaError>,
  ): Promise<void> {
    this.multiplexers.add(multiplexer);
    const failure = await ended;
    this.multiplexers.delete(multiplexer);
    if (isUnknownMethod(failure)) slot.plainUntilMs = performance.now() + LIMITS.multiplexProbeMs;
    else this.dropIfBroken(slot.connection);
    multiplexer.close(failure);
  }

  private slot(address: string, lane: Lane): Slot {
    const slots = this.lanes[lane];
    const known = slots.get(address);
    if (known !== undefined) return known;
    const { cluster, hosts, closing } = this.context;
    for (const [other, { connection }] of slots) {
      if (slots.size < LIMITS.clientHosts || hosts.all.includes(other)) continue;
      slots.delete(other);
      connection.close();
    }
    const { keepaliveTimeMs, keepaliveTimeoutMs } = lane === 'reads' || lane === 'bulk' ? READ_KEEPALIVE : KEEPALIVE;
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
    const slot = { connection: new RpcClient(proto.MultiplexServiceDefinition, address, options) };
    if (closing.aborted) slot.connection.close();
    else slots.set(address, slot);
    return slot;
  }
}
