import { type ActorId, FlotillaError, LIMITS, type Member, type Voucher } from '../base/index.ts';
import { findVoucher, type NodeKey, type proto, type VersionRange, voucherFromProto } from '../codecs/index.ts';
import type { CallContext } from '../grpc-transport/index.ts';
import type { CopyDetector } from './copies.ts';
import { CalleeHandshake } from './handshake.ts';
import {
  type BootHistory,
  type BootRegistry,
  checkRecipient,
  foreign,
  type Hello,
  latestBoot,
  readHello,
  requireLaterBoot,
} from './hello.ts';
import type { MigratedKeys } from './migrated-keys.ts';

/** A gRPC stream that a peer has opened to this node. */
export class InboundPeerStream {
  /** The caller's claimed identity, which can be trusted only once the stream is authenticated. */
  readonly caller: Hello;
  readonly handshake: CalleeHandshake;
  /** The remote address of the call. */
  readonly origin: string;
  /** A newer stream replaces an older one with the same key. */
  readonly key: string;
  private readonly interrupted = Promise.withResolvers<never>();
  private state: 'greeted' | 'proved' | 'authenticated' | 'over' = 'greeted';

  /** Each link of a peer has at most one stream of each `kind`. */
  constructor(handshake: CalleeHandshake, origin: string, kind: string) {
    this.caller = handshake.hello;
    this.handshake = handshake;
    this.origin = origin;
    this.key = `${this.caller.actor}/${this.caller.link}/${kind}`;
    // Avoid an unhandled rejection if the stream is ended before anything awaits it.
    this.interrupted.promise.catch(() => undefined);
  }

  /** Whether the stream is authenticated and has not ended. Its messages may be processed only then. */
  get current(): boolean {
    return this.state === 'authenticated';
  }

  /** Lifts the caller's deadline, because the remaining checks depend on this node. */
  markProved(): void {
    if (this.state === 'greeted') this.state = 'proved';
  }

  markAuthenticated(): void {
    if (this.state === 'proved') this.state = 'authenticated';
  }

  /** Waits until the stream ends or {@link end} is called. Ends it if the caller does not authenticate in time. */
  async untilEnded(received: Promise<void>): Promise<void> {
    const { address, actor } = this.caller;
    setTimeout(() => {
      if (this.state === 'greeted') this.end(foreign(`${address} did not prove in time that it is actor ${actor}`));
    }, LIMITS.peerDialTimeoutMs).unref();
    try {
      await Promise.race([received, this.interrupted.promise]);
    } finally {
      this.state = 'over';
    }
  }

  end(error: unknown): void {
    this.state = 'over';
    this.interrupted.reject(error);
  }
}

/** The peer-related parts of this node's copy of the cluster state. */
export interface MembershipView {
  readonly migratedKeys?: MigratedKeys | undefined;
  versions(): VersionRange;
  vouchers(): readonly Voucher[];
  /** Resolves when the local copy has caught up with a majority. */
  confirmed(): Promise<unknown>;
}

export interface InboundStreamsOptions extends BootHistory {
  readonly clusterId: string;
  readonly self: Member;
  readonly key: NodeKey;
  readonly membership: MembershipView;
  /** The instances of former members, according to this node's log. */
  readonly former: Iterable<string>;
  readonly memory: BootRegistry;
}

/** A member that is not yet in this node's copy of the cluster state. */
interface Newcomer extends Member {
  /** The index of the voucher that proves its membership, or 0 if it was admitted without one during a migration. */
  readonly index: number;
}

/**
 * Authenticates and tracks the streams that peers open to this node. A newer stream replaces an older one of the same
 * kind, except for relayed calls, which run concurrently. The cluster state defines the members. A node that was
 * offline while members were added trusts vouchers (signed proofs of membership) from known members until its log
 * catches up.
 */
export class InboundStreams {
  private readonly options: InboundStreamsOptions;
  private readonly copyDetector: Pick<CopyDetector, 'requireOriginal'>;
  private readonly streams = new Map<string, InboundPeerStream>();
  private members = new Map<ActorId, Member>();
  private readonly newcomers = new Map<ActorId, Newcomer>();
  /** The instances of former members. */
  private readonly former: Set<string>;
  private relayedCount = 0;

  constructor(options: InboundStreamsOptions, copyDetector: Pick<CopyDetector, 'requireOriginal'>) {
    this.copyDetector = copyDetector;
    this.options = options;
    this.former = new Set(options.former);
  }

  /** Updates the members, and ends the streams of removed peers and of peers whose version is too old. */
  setMembers(members: readonly Member[]): void {
    for (const { instance } of this.members.values()) this.former.add(instance);
    for (const { instance } of members) this.former.delete(instance);
    this.members = new Map(members.map((member) => [member.actor, member]));
    // Forget the newcomers whose addition is now in the log, since the log is authoritative from here on.
    const unvouched = new Set<string>();
    for (const { actor, instance, index } of this.newcomers.values()) {
      if (index > this.vouchedThrough || this.options.membership.migratedKeys?.isBootstrapping) continue;
      this.newcomers.delete(actor);
      if (index === 0 && this.members.get(actor)?.instance !== instance) unvouched.add(instance);
    }
    const ours = this.options.membership.versions();
    for (const stream of this.streams.values()) {
      const { actor, instance, versions } = stream.caller;
      if (this.former.has(instance)) stream.end(foreign(`actor ${actor} is no longer a member`));
      if (unvouched.has(instance)) stream.end(new FlotillaError('CANCELLED', 'a voucher is required now: reconnect'));
      // The peer does not support the newly active version.
      if (versions.highest < ours.lowest)
        stream.end(new FlotillaError('UPGRADE_NEEDED', `version ${ours.lowest} is active now`));
    }
  }

  /** The members in this node's log, plus those added since, which may replace one with the same actor id. */
  get peers(): Member[] {
    return [...new Map([...this.members, ...this.newcomers]).values()];
  }

  /** Proves this node's identity to a caller. Throws FOREIGN_NODE or UPGRADE_NEEDED if the hello does not match. */
  greet(call: CallContext, method: string, isOneOfMany = false): InboundPeerStream {
    const hello = readHello(call);
    const { clusterId, self, membership } = this.options;
    checkRecipient(hello, { ...self, clusterId, versions: membership.versions() });
    const kind = isOneOfMany ? `${method}/${++this.relayedCount}` : method;
    return new InboundPeerStream(
      new CalleeHandshake(call, hello, this.options, method, membership.migratedKeys),
      call.peer,
      kind,
    );
  }

  /**
   * Authenticates the caller as a member. Throws FOREIGN_NODE if it is not one or is a copy of one, REMOVED if it was
   * removed, and ROLLED_BACK if its data is older than previously seen. A new boot is recorded durably first, so that a
   * later rollback of its votes or acknowledgements will be detected.
   */
  async authenticate(stream: InboundPeerStream, proof: proto.Proof | undefined): Promise<void> {
    const { handshake } = stream;
    const { hello } = handshake;
    const { vouchers } = handshake.requireProof(proof);
    stream.markProved();
    if (this.former.has(hello.instance)) await this.requireRemoval(hello);
    // This precedes the check for a rollback, because a copy must stop instead of resyncing.
    await this.copyDetector.requireOriginal(hello);
    this.check(hello, vouchers);
    await this.options.memory.recordBoot(hello.instance, latestBoot(hello));
    // Check again, because the members may have changed or a later boot of the caller may have connected.
    this.check(hello, vouchers);
  }

  /** Like {@link authenticate}, but also registers a long-lived stream. */
  async admit(stream: InboundPeerStream, proof: proto.Proof | undefined): Promise<void> {
    await this.authenticate(stream, proof);
    const { key } = stream;
    this.streams.get(key)?.end(new FlotillaError('CANCELLED', 'the same node has opened a newer stream'));
    this.streams.set(key, stream);
    stream.markAuthenticated();
  }

  /** Unregisters a stream that has ended. */
  forget(stream: InboundPeerStream): void {
    if (this.streams.get(stream.key) === stream) this.streams.delete(stream.key);
  }

  /** Throws REMOVED only after a majority confirms it, because the caller then stops serving. */
  private async requireRemoval({ actor, instance }: Hello): Promise<void> {
    await this.options.membership.confirmed();
    if (this.former.has(instance))
      throw new FlotillaError('REMOVED', `actor ${actor} was removed from cluster ${this.options.clusterId}`);
  }

  private check(hello: Hello, vouchers: readonly proto.Voucher[]): void {
    this.requireMember(hello, vouchers.map(voucherFromProto));
    const lastBoot = this.options.memory.lastBoot(hello.instance);
    if (lastBoot !== undefined && lastBoot.bootCounter > 0) requireLaterBoot(hello, lastBoot);
  }

  private requireMember({ actor, instance, address }: Hello, vouchers: readonly Voucher[]): void {
    const { clusterId, self, membership } = this.options;
    const { migratedKeys } = membership;
    if (this.former.has(instance))
      throw foreign(`actor ${actor} is no longer a member of cluster ${clusterId}: it was removed`);
    const newcomer = this.newcomers.get(actor);
    const holder = newcomer ?? this.members.get(actor);
    if (holder?.instance === instance) return;
    const trusted = [self, ...this.peers].map((each) => migratedKeys?.fingerprintOf(each.instance) ?? each.instance);
    const voucher =
      actor === self.actor ? undefined : findVoucher(vouchers, { actor, instance }, { clusterId, trusted });
    const isVouched = voucher !== undefined && voucher.index > Math.max(this.vouchedThrough, newcomer?.index ?? 0);
    if (!isVouched && (actor === self.actor || !migratedKeys?.isBootstrapping))
      throw foreign(
        holder === undefined
          ? `actor ${actor} is not a member of cluster ${clusterId} according to this node's ` +
              'log, and no known member vouches for it'
          : `actor ${actor} has the data directory ${instance}, but the member with that id has ` +
              `${holder.instance}; only the most recently added one can participate`,
      );
    if (newcomer === undefined && this.newcomers.size >= LIMITS.peerAddresses)
      throw foreign(`more than ${LIMITS.peerAddresses} nodes have joined while this node was offline`);
    this.newcomers.set(actor, { actor, instance, address, index: voucher?.index ?? 0 });
  }

  /** The index of the latest voucher in this node's log, which covers all members added up to it. */
  private get vouchedThrough(): number {
    return this.options.membership.vouchers().at(-1)?.index ?? 0;
  }

  /** Returns the hello of each connected peer, from its latest boot. */
  callers(): Hello[] {
    const callers = [...this.streams.values()].filter(({ current }) => current).map(({ caller }) => caller);
    callers.sort((a, b) => a.bootCounter - b.bootCounter);
    return [...new Map(callers.map((caller) => [caller.actor, caller])).values()];
  }

  endAll(error: FlotillaError): void {
    for (const stream of this.streams.values()) stream.end(error);
    this.streams.clear();
  }
}
