import { LIMITS } from '../../base/index.ts';
import type { ClusterPin } from '../../grpc-transport/index.ts';

/** The longest delay, as a share of the outage so far. */
const OUTAGE_SHARE = 1 / 6;

/** Failures that are further apart than one attempt and one delay belong to separate outages. */
const OUTAGE_GAP_MS = LIMITS.clientOverdueMsMax + LIMITS.clientOutageBackoffMs;

/**
 * Exponential backoff. Jitter keeps the clients of a failed node from all reconnecting at the same time. Delays stay
 * short during an election and grow in a longer outage, because most attempts cost a TLS handshake, and too many of
 * those keep a recovering node from serving its peers.
 */
export class BackOff {
  failuresInRow = 0;
  private firstFailureMs = 0;
  private lastFailureMs = 0;
  private readonly outageDelayMs: number;

  /** Delays grow only for attempts that reconnect to `cluster`, and not if it runs in this process. */
  constructor(cluster?: Pick<ClusterPin, 'security'>) {
    const isRemote = cluster !== undefined && cluster.security.route === undefined;
    this.outageDelayMs = isRemote ? LIMITS.clientOutageBackoffMs : 0;
  }

  /** Records a failure and returns the delay before the next attempt. `leftMs` is the call's remaining time. */
  nextMs(leftMs = Number.POSITIVE_INFINITY): number {
    const nowMs = performance.now();
    if (this.failuresInRow === 0 || nowMs - this.lastFailureMs > OUTAGE_GAP_MS) this.firstFailureMs = nowMs;
    this.lastFailureMs = nowMs;
    const lengthenedMs = Math.min((nowMs - this.firstFailureMs) * OUTAGE_SHARE, this.outageDelayMs, leftMs / 2);
    const usualMs = Math.min(
      LIMITS.clientBackoffMaxMs,
      LIMITS.clientBackoffMinMs * 2 ** Math.min(this.failuresInRow, 10),
    );
    this.failuresInRow++;
    const fullMs = usualMs < LIMITS.clientBackoffMaxMs ? usualMs : Math.max(usualMs, lengthenedMs);
    return fullMs * (0.5 + Math.random() / 2);
  }

  succeeded(): void {
    this.failuresInRow = 0;
  }
}
