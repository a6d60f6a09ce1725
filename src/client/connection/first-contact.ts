import { toFlotillaError } from '../../base/index.ts';
import { proto } from '../../codecs/index.ts';
import { type ClusterPin, RpcClient } from '../../grpc-transport/index.ts';
import type { Hosts } from './hosts.ts';
import { linkSignals } from './signals.ts';

interface FirstContactOptions {
  readonly hosts: Pick<Hosts, 'all'>;
  readonly cluster: ClusterPin;
  readonly closing: AbortSignal;
}

/** A failure that takes this long suggests a slow host, as opposed to a closed port. */
const SLOW_MS = 500;

/** How long a measured response time remains valid. */
const MEASURED_FOR_MS = 60_000;

/**
 * Determines whether hosts that have never responded are slow or down. Calls use a short timeout per host for fast
 * failover, so they would never reach a slow host. Probes run in parallel with the call and give every host all of the
 * call's remaining time.
 */
export class FirstContact {
  private readonly options: FirstContactOptions;
  private readonly probing = new Set<string>();
  private readonly responded = new AbortController();
  private measured = { tookMs: 0, untilMs: 0 };

  constructor(options: FirstContactOptions) {
    this.options = options;
  }

  /** Whether a probe got a response. */
  get hasResponded(): boolean {
    return this.responded.signal.aborted;
  }

  /** The shortest timeout that the probed host can be expected to meet, or 0. */
  get minTimeoutMs(): number {
    return this.hasResponded && performance.now() < this.measured.untilMs ? Math.ceil(2 * this.measured.tookMs) : 0;
  }

  /** Records an attempt that failed after `waitedMs`, and starts probes if needed. The call has `leftMs` remaining. */
  failedAfter(waitedMs: number, leftMs: number): void {
    const { hosts, cluster } = this.options;
    if (waitedMs < SLOW_MS || leftMs <= 1 || cluster.isPinned || this.hasResponded) return;
    for (const address of hosts.all) if (!this.probing.has(address)) void this.probe(address, Math.ceil(leftMs));
  }

  private async probe(address: string, timeoutMs: number): Promise<void> {
    const { cluster, closing } = this.options;
    const connection = new RpcClient(proto.ClusterServiceDefinition, address, {
      cluster,
      keepaliveTimeoutMs: timeoutMs,
    });
    const { signal, release } = linkSignals([closing, this.responded.signal]);
    const startMs = performance.now();
    this.probing.add(address);
    const isResponse = await connection.unary('listMembers', {}, { timeoutMs, signal }).then(() => true, isRejection);
    this.probing.delete(address);
    release();
    connection.close();
    if (!isResponse || this.hasResponded) return;
    const nowMs = performance.now();
    this.measured = { tookMs: nowMs - startMs, untilMs: nowMs + MEASURED_FOR_MS };
    this.responded.abort();
  }
}

/** Whether a node of this cluster sent the error. */
function isRejection(error: unknown): boolean {
  const { code, uncertain } = toFlotillaError(error);
  return !uncertain && code !== 'UNREACHABLE' && code !== 'FOREIGN_NODE';
}
