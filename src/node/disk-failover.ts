import { withTimeout } from '../async/index.ts';
import { type ActorId, FlotillaError, ignoreFailure, LIMITS } from '../base/index.ts';
import type { Clock, HostedGroup, Logger } from '../raft-group/index.ts';
import type { DiskMonitor } from '../storage/index.ts';

/** A peer's disk must be this many times as fast as this node's, so that equally slow nodes keep their roles. */
const FASTER_BY = 4;

interface DiskFailoverOptions {
  readonly diskMonitor: Pick<DiskMonitor, 'hang'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly peers: () => readonly ActorId[];
  readonly groups: () => Iterable<Pick<HostedGroup, 'isWithdrawn' | 'withdrawFor'>>;
  /** Has a peer test its disk. It must use an open link, because resolving a host name needs one of libuv's threads. */
  readonly checkDisk: (peer: ActorId, signal: AbortSignal) => Promise<boolean>;
  /** Called when replicas have withdrawn or returned. */
  readonly onChange: (hasWithdrawn: boolean) => void;
}

/**
 * While this node's disk hangs, withdraws its replicas from the Raft groups that have a healthy majority without it.
 * The other replicas wait for the disk. See docs/adr/0053-withdraw-from-a-hanging-disk.md.
 */
export class DiskFailover {
  private readonly options: DiskFailoverOptions;
  /** Undefined unless the peers have been asked during the current hang. */
  private healthyPeers: ReadonlySet<ActorId> | undefined;
  private isAsking = false;

  constructor(options: DiskFailoverOptions) {
    this.options = options;
  }

  /** Call this repeatedly during a hang, and once after it. */
  async check(): Promise<void> {
    const { diskMonitor, peers } = this.options;
    const { hang } = diskMonitor;
    if (hang === undefined) return this.follow(undefined);
    if (this.isAsking) return;
    this.isAsking = true;
    const limitMs = Math.min(hang.longestMs / FASTER_BY, LIMITS.diskHangMs);
    const answers = peers().map(async (peer) => {
      // One late answer from a busy peer must not bring clients back to this node.
      const timeoutMs = this.healthyPeers?.has(peer) ? LIMITS.diskHangMs : limitMs;
      return (await this.isHealthy(peer, timeoutMs)) ? [peer] : [];
    });
    const healthy = (await Promise.all(answers)).flat();
    this.isAsking = false;
    if (diskMonitor.hang === hang) this.follow(new Set(healthy));
  }

  private async isHealthy(peer: ActorId, timeoutMs: number): Promise<boolean> {
    const { checkDisk, clock } = this.options;
    const over = new AbortController();
    try {
      return (await withTimeout(timeoutMs, checkDisk(peer, over.signal), clock)) === true;
    } catch (error) {
      ignoreFailure(error);
      return false;
    } finally {
      over.abort();
    }
  }

  private follow(healthyPeers: ReadonlySet<ActorId> | undefined): void {
    const { groups, logger, onChange } = this.options;
    const isFirstAnswer = this.healthyPeers === undefined;
    this.healthyPeers = healthyPeers;
    const changed = [...groups()].filter((group) => {
      const wasWithdrawn = group.isWithdrawn;
      group.withdrawFor(healthyPeers ?? new Set());
      return group.isWithdrawn !== wasWithdrawn;
    });
    const hasWithdrawn = changed.some(({ isWithdrawn }) => isWithdrawn);
    if (changed.length > 0) onChange(hasWithdrawn);
    if (healthyPeers === undefined || (changed.length === 0 && !isFirstAnswer)) return;
    logger.warn(
      { healthyPeers: [...healthyPeers] },
      hasWithdrawn
        ? 'the disk hangs; the other nodes take over until it responds'
        : 'the disk hangs, and no healthy majority can take over; waiting for the disk',
    );
  }
}

/** The refusal of a request that needs a withdrawn replica. */
export function diskHanging(actor: ActorId): FlotillaError {
  const message = `the disk of node ${actor} hangs; nothing was done: use another node`;
  return new FlotillaError('NOT_READY', message, { reason: 'DISK_HANGING' });
}
