import { LIMITS } from '../../base/index.ts';
import type { FirstContact } from './first-contact.ts';
import type { Hosts } from './hosts.ts';

/**
 * How long to wait for a node's response before trying another node. Triples temporarily after as many consecutive
 * timeouts as there are hosts, because then the network or the whole cluster is slow.
 */
export class AdaptiveTimeout {
  private readonly hosts: Pick<Hosts, 'all'>;
  private readonly firstContact: Pick<FirstContact, 'minTimeoutMs'> | undefined;
  private consecutiveTimeouts = 0;
  private lengthenedMs: number = LIMITS.clientOverdueMs;
  private lengthenedUntilMs = 0;

  constructor(hosts: Pick<Hosts, 'all'>, firstContact?: Pick<FirstContact, 'minTimeoutMs'>) {
    this.hosts = hosts;
    this.firstContact = firstContact;
  }

  get ms(): number {
    const usualMs = this.isLengthened ? this.lengthenedMs : LIMITS.clientOverdueMs;
    return Math.max(usualMs, this.firstContact?.minTimeoutMs ?? 0);
  }

  private get isLengthened(): boolean {
    return this.lengthenedUntilMs > 0 && performance.now() < this.lengthenedUntilMs;
  }

  /** The timeout for responses that need a leader. It is long enough for a failed leader to be replaced. */
  get leaderMs(): number {
    return this.ms * 1.5;
  }

  /** Records a timely response, which shows that the network is not slow. */
  recordResponse(): void {
    if (!this.isLengthened) this.consecutiveTimeouts = 0;
  }

  /** Records that an attempt failed after `waitedMs` without a response. */
  recordTimeout(waitedMs: number): void {
    if (waitedMs < this.ms) return;
    this.consecutiveTimeouts++;
    if (this.consecutiveTimeouts < this.hosts.all.length) return;
    this.consecutiveTimeouts = 0;
    this.lengthenedMs = Math.min(this.ms * 3, LIMITS.clientOverdueMsMax);
    this.lengthenedUntilMs = performance.now() + LIMITS.clientOverdueMsMax;
  }
}
