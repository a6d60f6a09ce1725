import { FlotillaError, LIMITS, present, toFlotillaError } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import type { RpcClient, RpcService } from '../../grpc-transport/index.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { ClientClock, Timer } from '../connection/clock.ts';
import { tryRefreshMembers } from '../connection/member-discovery.ts';

const TICK_MS = 200;
const PROBE_TICKS = 2;
const SUSPECT_TICKS = 4;
const LIMIT_TICKS = (LIMITS.clientKeepaliveTimeMs + LIMITS.clientKeepaliveTimeoutMs) / TICK_MS;

type Connection = Pick<RpcClient<RpcService>, 'address' | 'unaryOf'>;

export interface WatchedConsumer {
  readonly context: ClientContext;
  /** Sends a message that the node must respond to. Returns false if the consumer cannot send one now. */
  readonly probe: () => boolean;
  /** Called at each check of the node. */
  readonly onTick: () => void;
  readonly onLost: (reason: FlotillaError) => void;
}

/** By connection and event stream. Each stream has its own leader, to which the node may relay. */
const DETECTORS = new WeakMap<Connection, Map<string, FailureDetector>>();

/**
 * Detects that the node of some consumers has stopped responding. Disconnecting ends all of their leases, so after a
 * short silence the detector fails over only if another node can reach a working leader. The consumers of a stream on
 * one connection share a detector, so that the probes do not grow with their number.
 */
export class FailureDetector {
  private readonly connection: Connection;
  private readonly consumers = new Set<WatchedConsumer>();
  private readonly timer: Timer;
  private silence = { ticks: 0, limit: LIMIT_TICKS };

  private constructor(connection: Connection, clock: ClientClock) {
    this.connection = connection;
    this.timer = clock.every(TICK_MS, () => this.tick());
  }

  static watching(connection: Connection, consumer: WatchedConsumer): FailureDetector {
    const { stream, clock } = consumer.context;
    const ofConnection = DETECTORS.getOrInsert(connection, new Map());
    const detector = ofConnection.getOrInsertComputed(stream, () => new FailureDetector(connection, clock));
    detector.consumers.add(consumer);
    return detector;
  }

  recordResponse(): void {
    if (this.silence.ticks > 0) this.silence = { ticks: 0, limit: LIMIT_TICKS };
  }

  remove(consumer: WatchedConsumer): void {
    if (!this.consumers.delete(consumer) || this.consumers.size > 0) return;
    this.timer.clear();
    DETECTORS.get(this.connection)?.delete(consumer.context.stream);
  }

  private tick(): void {
    const { connection, consumers } = this;
    const { context } = present(consumers.values().next().value, 'a detector has no consumer');
    for (const { onTick } of consumers) onTick();
    const ticks = ++this.silence.ticks;
    if (ticks === PROBE_TICKS) this.probe();
    // The response to the probe may be queued behind a large event. A separate call bypasses that queue.
    if (ticks === PROBE_TICKS + 1)
      void tryRefreshMembers(context, connection).then((isAlive) => isAlive && this.recordResponse());
    if (ticks >= this.silence.limit) {
      const evidence = ticks < LIMIT_TICKS ? ', and another node has a leader' : '';
      const reason = new FlotillaError('UNREACHABLE', `${connection.address} is not responding${evidence}`);
      for (const { onLost } of consumers) onLost(reason);
    } else if (ticks >= SUSPECT_TICKS) void this.probeAnotherNode(context);
  }

  private probe(): void {
    for (const { probe } of this.consumers) if (probe()) return;
  }

  private async probeAnotherNode({ hosts, pool, stream, closing: signal }: ClientContext): Promise<void> {
    const { silence } = this;
    const others = hosts.all.filter((address) => address !== this.connection.address);
    const address = others[silence.ticks % others.length];
    if (address === undefined) return;
    const connection = pool.connection(address, 'calls');
    try {
      // Ask for a consumer group that does not exist. Only a confirmed leader returns NOT_FOUND, and the call is cheap
      // because there is no backlog to count.
      const call = { timeoutMs: SUSPECT_TICKS * TICK_MS, signal };
      await connection.unaryOf(proto.GroupServiceDefinition, 'getGroup', { stream, name: '' }, call);
    } catch (error) {
      const { code } = toFlotillaError(error);
      // A leader is working. If that leader is the silent node and has just recovered, its response arrives within one
      // full tick.
      if (code === 'NOT_FOUND') silence.limit = Math.min(silence.limit, silence.ticks + 2);
      if (code === 'UNREACHABLE') pool.dropIfBroken(connection);
    }
  }
}
