import { LIMITS } from '../../base/index.js';
import type { FirstContact } from './first-contact.js';
import type { Hosts } from './hosts.js';

/**
 * How long a node may take for an answer before another one is asked. Three times as long, for a while, after as many
 * in a row have taken longer as there are: then it is the network that is slow, or every node.
 */
export class AnswerTimeout {
  private readonly hosts: Pick<Hosts, 'all'>;
  private readonly firstContact: Pick<FirstContact, 'minTimeoutMs'> | undefined;
  private tooSlow = 0;
  private lengthenedMs: number = LIMITS.clientOverdueMs;
  private lengthenedUntilMs = 0;

  constructor(hosts: Pick<Hosts, 'all'>, firstContact?: Pick<FirstContact, 'minTimeoutMs'>) {
    this.hosts = hosts;
    this.firstContact = firstContact;
  }

  get ms(): number {
    const usualMs = performance.now() < this.lengthenedUntilMs ? this.lengthenedMs : LIMITS.clientOverdueMs;
    return Math.max(usualMs, this.firstContact?.minTimeoutMs ?? 0);
  }

  /** The same for what only a leader can say: where that is lost, there is another one by then. */
  get leaderMs(): number {
    return this.ms * 1.5;
  }

  /** A node has answered in time: it is not the network that is slow. */
  answered(): void {
    if (performance.now() >= this.lengthenedUntilMs) this.tooSlow = 0;
  }

  /** A node was given up after this time. */
  gaveUpAfter(waitedMs: number): void {
    if (waitedMs < this.ms) return;
    this.tooSlow++;
    if (this.tooSlow < this.hosts.all.length) return;
    this.tooSlow = 0;
    this.lengthenedMs = Math.min(this.ms * 3, LIMITS.clientOverdueMsMax);
    this.lengthenedUntilMs = performance.now() + LIMITS.clientOverdueMsMax;
  }
}
