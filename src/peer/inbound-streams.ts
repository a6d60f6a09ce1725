import { type ActorId, FlotillaError, LIMITS, type Member, type Voucher } from '../base/index.js';
import type { CallContext } from '../rpc/index.js';
import { findVoucher, type NodeKey, type proto, type VersionRange, voucherFromProto } from '../wire/index.js';
import { CalleeHandshake } from './handshake.js';
import { type Boot, checkAddressee, foreign, type Hello, readHello, requireLaterBoot } from './hello.js';
import type { MigratedKeys } from './migrated-keys.js';

/** A stream that a peer has opened here. */
export class InboundStream {
  /** What the caller says that it is; to be believed once the stream is let in. */
  readonly caller: Hello;
  readonly handshake: CalleeHandshake;
  /** The address that the call came from. */
  readonly origin: string;
  /** Of two streams with the same key only the newer one stands. */
  readonly key: string;
  private readonly interrupted: Promise<never>;
  private interrupt: (error: unknown) => void = () => undefined;
  private state: 'greeted' | 'let in' | 'over' = 'greeted';

  /** `kind`: of which each link of a peer has one. */
  constructor(handshake: CalleeHandshake, origin: string, kind: string) {
    this.caller = handshake.hello;
    this.handshake = handshake;
    this.origin = origin;
    this.key = `${this.caller.actor}/${this.caller.link}/${kind}`;
    this.interrupted = new Promise((_resolve, reject) => {
      this.interrupt = reject;
    });
    // A stream that is ended before anything waits for it must not end the process.
    this.interrupted.catch(() => undefined);
  }

  /** Nothing that comes by this stream counts before, or from its end on. */
  get current(): boolean {
    return this.state === 'let in';
  }

  letIn(): void {
    if (this.state === 'greeted') this.state = 'let in';
  }

  /** Waits for the stream's end, or for {@link end}. A caller that proves nothing in time is not waited for. */
  async lasting(received: Promise<void>): Promise<void> {
    const { address, actor } = this.caller;
    setTimeout(() => {
      if (this.state === 'greeted') this.end(foreign(`${address} did not prove in time that it is actor ${actor}`));
    }, LIMITS.peerDialTimeoutMs).unref();
    try {
      await Promise.race([received, this.interrupted]);
    } finally {
      this.state = 'over';
    }
  }

  end(error: unknown): void {
    this.state = 'over';
    this.interrupt(error);
  }
}

/** Knows durably which starts of other nodes were seen. */
export interface BootMemory {
  /** The latest; undefined before the first. */
  lastBoot(instance: string): Boot | undefined;
  /** Durable when it resolves. */
  saw(instance: string, boot: Boot): Promise<void>;
}

/** What the cluster's state, as this node has it, says of peers. */
export interface MembershipView {
  readonly migratedKeys?: MigratedKeys | undefined;
  versions(): VersionRange;
  vouchers(): readonly Voucher[];
  /** Resolves when it is as a majority has it. */
  confirmed(): Promise<unknown>;
}

export interface InboundStreamsOptions {
  readonly clusterId: string;
  readonly self: Member;
  readonly key: NodeKey;
  readonly membership: MembershipView;
  /** Instances that were members once, as far as this node's log tells. */
  readonly former: Iterable<string>;
  readonly memory: BootMemory;
}

/** A member that the cluster's state, as this node has it, does not name yet. */
interface Newcomer extends Member {
  /** The index of its voucher; 0 if it was admitted without one, during a migration. */
  readonly index: number;
}

/**
 * The streams that peers have opened here, each stream of a peer once: a newer one takes the place of the older. Only
 * the calls that a peer passes on stand side by side. The cluster's state names the members. A node that was away while
 * others were taken in believes the vouchers of those it knows, until its log tells.
 */
export class InboundStreams {
  private readonly options: InboundStreamsOptions;
  private readonly streams = new Map<string, InboundStream>();
  private members = new Map<ActorId, Member>();
  private readonly newcomers = new Map<ActorId, Newcomer>();
  /** Instances that were members once. */
  private readonly former: Set<string>;
  private passedOn = 0;

  constructor(options: InboundStreamsOptions) {
    this.options = options;
    this.former = new Set(options.former);
  }

  /** Ends the streams of peers that are members no longer, or speak too old a version. */
  setMembers(members: readonly Member[]): void {
    for (const { instance } of this.members.values()) this.former.add(instance);
    for (const { instance } of members) this.former.delete(instance);
    this.members = new Map(members.map((member) => [member.actor, member]));
    // The log has come to where they were taken in: from here on it tells of them.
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
      // It is too old for the version that is active now.
      if (versions.highest < ours.lowest)
        stream.end(new FlotillaError('UPGRADE_NEEDED', `version ${ours.lowest} is active now`));
    }
  }

  /** The members by this node's log, with those that were taken in since, some in the place of a member. */
  get peers(): Member[] {
    return [...new Map([...this.members, ...this.newcomers]).values()];
  }

  /** Proves this node's identity to a caller. Throws FOREIGN_NODE or UPGRADE_NEEDED where it looks for another node. */
  greet(call: CallContext, method: string, isOneOfMany = false): InboundStream {
    const hello = readHello(call);
    const { clusterId, self, membership, key } = this.options;
    checkAddressee(hello, { ...self, clusterId, versions: membership.versions() });
    const kind = isOneOfMany ? `${method}/${++this.passedOn}` : method;
    return new InboundStream(new CalleeHandshake(call, hello, key, method, membership.migratedKeys), call.peer, kind);
  }

  /**
   * Lets the caller in as a member. Throws FOREIGN_NODE where it does not prove to be one, REMOVED where it was one,
   * and ROLLED_BACK where its data is older than it was. A start that was not seen before is noted durably before the
   * caller is let in: whatever it promises from then on, it will be known to have promised.
   */
  async recognise({ handshake }: InboundStream, proof: proto.Proof | undefined): Promise<void> {
    const { hello } = handshake;
    const { vouchers } = handshake.requireProof(proof);
    if (this.former.has(hello.instance)) await this.requireRemoval(hello);
    this.check(hello, vouchers);
    const { instance, bootCounter, boots } = hello;
    await this.options.memory.saw(instance, { bootCounter, bootId: boots.at(-1) ?? '' });
    // Meanwhile the members may have changed, or a later start of the caller may have called.
    this.check(hello, vouchers);
  }

  /** As {@link recognise}, for a stream that lasts. */
  async admit(stream: InboundStream, proof: proto.Proof | undefined): Promise<void> {
    await this.recognise(stream, proof);
    const { key } = stream;
    this.streams.get(key)?.end(new FlotillaError('CANCELLED', 'the same node has opened a newer stream'));
    this.streams.set(key, stream);
    stream.letIn();
  }

  /** The stream is over. */
  forget(stream: InboundStream): void {
    if (this.streams.get(stream.key) === stream) this.streams.delete(stream.key);
  }

  /** The caller gives up its place on this word, so a node that may be behind does not say it. */
  private async requireRemoval({ actor, instance }: Hello): Promise<void> {
    await this.options.membership.confirmed();
    if (this.former.has(instance))
      throw new FlotillaError('REMOVED', `actor ${actor} was removed from cluster ${this.options.clusterId}`);
  }

  private check(hello: Hello, vouchers: readonly proto.Voucher[]): void {
    this.requireSeat(hello, vouchers.map(voucherFromProto));
    const lastBoot = this.options.memory.lastBoot(hello.instance);
    if (lastBoot !== undefined && lastBoot.bootCounter > 0) requireLaterBoot(hello, lastBoot);
  }

  private requireSeat({ actor, instance, address }: Hello, vouchers: readonly Voucher[]): void {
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

  /** This node's log tells of all nodes that were taken in up to here. */
  private get vouchedThrough(): number {
    return this.options.membership.vouchers().at(-1)?.index ?? 0;
  }

  /** The callers whose streams stand, each once, as it was last started. */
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
