import { LRUCache } from 'lru-cache';
import { FlotillaError, LIMITS, type Member, type NodeInstance } from '../base/index.ts';
import { type BootHistory, type BootRegistry, foreign, type Hello, includesBoot, latestBoot } from './hello.ts';
import type { ProbeAnswer } from './probe.ts';

/** The error that stops a copy. `original` has the address at which it answered. */
export function copyError({ actor, address }: Member): FlotillaError {
  return refusal(`the data directory of actor ${actor} is a copy: the original answered at ${address}`);
}

function refusal(message: string): FlotillaError {
  return new FlotillaError('FOREIGN_NODE', message, { reason: 'COPIED_DIRECTORY' });
}

export function isCopyError(error: unknown): boolean {
  return error instanceof FlotillaError && error.reason === 'COPIED_DIRECTORY';
}

export interface CopyDetectorOptions {
  readonly self: Member;
  readonly history: BootHistory;
  readonly memory: Pick<BootRegistry, 'lastBoot'>;
  /** The other members, each with the address under which it was last accepted, or else the recorded one. */
  readonly peers: () => readonly Member[];
  /** The address of this node's open link to a peer, if any. */
  readonly linkedAddress: (node: NodeInstance) => string | undefined;
  readonly probe: (member: Member) => Promise<ProbeAnswer | undefined>;
}

/**
 * Distinguishes a copy of a member from the restarted or moved member. Both have its key and a new boot, so the only
 * difference is whether the member is still running. See docs/internals/peer-protocol.md.
 */
export class CopyDetector {
  private readonly options: CopyDetectorOptions;
  /** Pending checks and refusals, by instance and boot id. A copy stays refused while its original restarts. */
  private readonly checks = new LRUCache<string, Promise<void>>({ max: LIMITS.peerAddresses });

  constructor(options: CopyDetectorOptions) {
    this.options = options;
  }

  /**
   * Rejects with the reason COPIED_DIRECTORY if the caller is a copy, and with another error if that cannot be
   * decided yet. The caller must have proved its identity.
   */
  async requireOriginal(caller: Hello): Promise<void> {
    const { bootId } = latestBoot(caller);
    if (this.options.memory.lastBoot(caller.instance)?.bootId === bootId) return;
    const key = `${caller.instance}/${bootId}`;
    const check = this.checks.get(key) ?? this.check(caller);
    this.checks.set(key, check);
    try {
      await check;
      this.checks.delete(key);
    } catch (error) {
      if (!isCopyError(error)) this.checks.delete(key);
      throw error;
    }
  }

  /** Rejects if the member that a resyncing node wants to replace is running. That node is then its copy. */
  async requireStopped(instance: string): Promise<void> {
    const { self, probe } = this.options;
    if (instance === self.instance) throw copyError(self);
    const member = this.peerWith(instance);
    if (member !== undefined && (await probe(member)) !== undefined) throw copyError(member);
  }

  private async check(caller: Hello): Promise<void> {
    const { memory, probe, linkedAddress } = this.options;
    const member = this.peerWith(caller.instance);
    if (member === undefined) return;
    const hasMoved = caller.address !== member.address;
    const isFirstContact = (memory.lastBoot(member.instance)?.bootCounter ?? 0) === 0;
    if (isFirstContact && !hasMoved) return;
    const answer = await probe(member);
    if (answer !== undefined && latestBoot(answer.history).bootId !== latestBoot(caller).bootId)
      throw copyError(member);
    if (answer === undefined && linkedAddress(member) === member.address) {
      // The keepalive closes the link within seconds if the process is gone.
      throw new FlotillaError('NOT_READY', `actor ${member.actor} may still be running at ${member.address}`);
    }
    // The caller may be a copy whose original is paused or restarting. Recording its boot would make the original
    // resync, and a member cannot take part before it is reachable anyway.
    if (answer === undefined && !hasMoved && linkedAddress(member) === undefined)
      throw foreign(
        `actor ${member.actor} does not answer at its address ${member.address}; check its --advertise and the network`,
      );
    if (hasMoved && this.isInMajorityWithout(member)) await this.requireNoCopiesSeen(caller);
  }

  /**
   * Refuses a copy whose original is down, if it has been linked with a copy of a running member. Its terms and records
   * come from another history, and it would report that member as rolled back.
   */
  private async requireNoCopiesSeen({ actor, seenBoots }: Hello): Promise<void> {
    const { self, history, memory, probe } = this.options;
    for (const member of [self, ...this.linkedPeers]) {
      const seen = seenBoots?.get(member.instance);
      if (seen === undefined || seen.bootId === memory.lastBoot(member.instance)?.bootId) continue;
      const running = member === self ? history : (await probe(member))?.history;
      if (running === undefined || includesBoot(running, seen)) continue;
      throw refusal(
        `the data directory of actor ${actor} is a copy: it has run in a cluster with a copy of actor ` +
          `${member.actor}, whose original answered at ${member.address}`,
      );
    }
  }

  /** Without a majority, this node may be the one whose history is wrong, because it was rolled back. */
  private isInMajorityWithout({ instance }: NodeInstance): boolean {
    const linked = this.linkedPeers.filter((peer) => peer.instance !== instance);
    return 2 * (linked.length + 1) > this.options.peers().length + 1;
  }

  private get linkedPeers(): Member[] {
    return this.options.peers().filter((peer) => this.options.linkedAddress(peer) !== undefined);
  }

  private peerWith(instance: string): Member | undefined {
    return this.options.peers().find((peer) => peer.instance === instance);
  }
}
