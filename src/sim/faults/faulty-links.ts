import type { ActorId, Random } from '../../base/index.ts';
import { between } from '../draws.ts';
import { Links, type LinksOptions, type Network } from '../runtime/links.ts';
import type { Host, NodeMessage } from '../runtime/process.ts';

/** The number of old messages that are kept for redelivery much later. */
const REMEMBERED_MESSAGES = 64;

/** A network that drops, duplicates, delays and reorders messages. */
class FaultyNetwork implements Network {
  /** Disables all faults. */
  calm = false;
  private readonly random: Random;
  private readonly lossRate: number;
  private readonly duplicateRate: number;
  private readonly remembered: NodeMessage[] = [];
  private sent = 0;

  constructor(random: Random) {
    this.random = random;
    this.lossRate = this.random() ** 3 * 0.3;
    this.duplicateRate = this.random() ** 2 * 0.3;
  }

  carry(envelope: NodeMessage, deliver: (envelope: NodeMessage, afterMs: number) => void): true {
    if (this.loses()) return true;
    deliver(envelope, this.delayMs());
    if (this.calm) return true;
    if (this.random() < this.duplicateRate) deliver(envelope, this.delayMs() * 5);
    // Occasionally redeliver an old message, possibly from an earlier term.
    const position = this.sent++ % REMEMBERED_MESSAGES;
    const old = this.remembered[position];
    if (old !== undefined && this.random() < this.duplicateRate * 0.1) deliver(old, this.delayMs());
    if (old === undefined || this.random() < 0.1) this.remembered[position] = envelope;
    return true;
  }

  loses(): boolean {
    return !this.calm && this.random() < this.lossRate;
  }

  /** Delays are heavy-tailed, so some messages are stale when they arrive. */
  delayMs(): number {
    if (this.calm) return 1 + this.random() * 4;
    return this.random() < 0.03 ? 20 + this.random() * 1000 : 1 + this.random() * 10;
  }
}

/** Links that can be cut and healed. Processes may be notified late or not at all. */
export class FaultyLinks extends Links {
  private readonly random: Random;
  private readonly network: FaultyNetwork;

  constructor(options: Omit<LinksOptions, 'network' | 'answerMs' | 'notifyDelayMs'> & { readonly random: Random }) {
    const { random } = options;
    const network = new FaultyNetwork(random);
    super({ ...options, network, answerMs: 800, notifyDelayMs: () => between(random, 1, 20) });
    this.random = random;
    this.network = network;
  }

  /** Stops injecting network faults. */
  calm(): void {
    this.network.calm = true;
  }

  /** Cuts the links that `cut` selects, and notifies some of the affected processes. */
  cutWhere(cut: (from: ActorId, to: ActorId) => boolean): void {
    for (const host of this.hosts.values()) {
      for (const peer of this.hosts.values()) {
        if (host === peer || !cut(host.actor, peer.actor)) continue;
        this.cut(host.actor, peer.actor);
        if (this.random() < 0.5) this.notify(host, peer, 'closed');
      }
    }
  }

  /** Notifies most peers that a host's process has ended. */
  notifyExit(host: Host): void {
    for (const peer of this.hosts.values())
      if (peer !== host && this.random() < 0.7) this.notify(peer, host, this.random() < 0.6 ? 'refused' : 'closed');
  }
}
