import { FlotillaError, LIMITS, toFlotillaError } from '../../base/index.js';
import type { RpcClient, RpcService } from '../../rpc/index.js';
import { proto } from '../../wire/index.js';
import { tryRefreshMembers } from '../connection/member-discovery.js';
import type { ClientContext } from '../connection/retry-state.js';

const TICK_MS = 200;
/**
 * Silence is measured in timer ticks, so that time during which a handler blocks this process does not count against
 * the node.
 */
const PROBE_TICKS = 2;
const SUSPECT_TICKS = 4;
const LIMIT_TICKS = (LIMITS.clientKeepaliveTimeMs + LIMITS.clientKeepaliveTimeoutMs) / TICK_MS;

export interface FailureDetectorOptions {
  readonly context: ClientContext;
  readonly connection: Pick<RpcClient<RpcService>, 'address' | 'unaryOf'>;
  /** Sends a message that the node must respond to. */
  readonly probe: () => void;
  /** Called whenever {@link FailureDetector.runningMs} advances. */
  readonly onTick: () => void;
  readonly onLost: (reason: FlotillaError) => void;
}

/**
 * Detects that a consumer's node has stopped responding. Disconnecting ends all of the consumer's leases, so after a
 * short silence the detector fails over only if another node can reach a working leader.
 */
export class FailureDetector {
  /** The time since the start, excluding time during which this process was blocked. */
  runningMs = 0;
  private readonly options: FailureDetectorOptions;
  private readonly timer = setInterval(() => this.tick(), TICK_MS).unref();
  private silence = { ticks: 0, limit: LIMIT_TICKS };
  private tickMs = performance.now();
  private wasLate = false;

  constructor(options: FailureDetectorOptions) {
    this.options = options;
  }

  /** Whether the event loop was recently blocked, so that a message may have been read late. */
  get wasBlocked(): boolean {
    return this.wasLate || this.isLate;
  }

  recordResponse(): void {
    if (this.silence.ticks > 0) this.silence = { ticks: 0, limit: LIMIT_TICKS };
  }

  stop(): void {
    clearInterval(this.timer);
  }

  private get isLate(): boolean {
    return performance.now() - this.tickMs > 2 * TICK_MS;
  }

  private tick(): void {
    const { context, connection, probe, onTick, onLost } = this.options;
    this.runningMs += TICK_MS;
    onTick();
    this.wasLate = this.isLate;
    this.tickMs = performance.now();
    const ticks = ++this.silence.ticks;
    if (ticks === PROBE_TICKS) probe();
    // The response to the probe may be queued behind a large event. A separate call bypasses that queue.
    if (ticks === PROBE_TICKS + 1)
      void tryRefreshMembers(context, connection).then((isAlive) => isAlive && this.recordResponse());
    if (ticks >= this.silence.limit) {
      const evidence = ticks < LIMIT_TICKS ? ', and another node has a leader' : '';
      onLost(new FlotillaError('UNREACHABLE', `${connection.address} is not responding${evidence}`));
    } else if (ticks >= SUSPECT_TICKS) void this.probeAnotherNode();
  }

  private async probeAnotherNode(): Promise<void> {
    const { silence } = this;
    const { hosts, pool, stream, closing: signal } = this.options.context;
    const others = hosts.all.filter((address) => address !== this.options.connection.address);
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
