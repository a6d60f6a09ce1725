import { actorId, FlotillaError, invalidArgument, LIMITS, type Member, messageOf } from '../base/index.ts';
import { type NodeKey, proto } from '../codecs/index.ts';
import { type ChannelSecurity, RpcClient } from '../grpc-transport/index.ts';
import type { Clock, Logger, Timer } from '../raft-group/index.ts';
import type { Introduction } from './founding.ts';
import { CallerHandshake, callAfterHandshake } from './handshake.ts';
import { type Hello, isAddress } from './hello.ts';
import type { MigratedKeys } from './migrated-keys.ts';

/** The timeout of one `Introduce` call. */
const INTRODUCE_TIMEOUT_MS = 1000;

/** The leader responds only after the membership change is committed. */
const JOIN_TIMEOUT_MS = LIMITS.memberChangeMs + 1000;

const NOTHING = new Uint8Array(0);

/** The identity and keys with which a node requests to join. */
export interface JoinCredentials {
  /** The hello, without the intended receiver. */
  readonly hello: Omit<Hello, 'wanted'>;
  readonly key: NodeKey;
  readonly migratedKeys?: MigratedKeys | undefined;
  /** The key of the member that this node wants to replace. */
  readonly predecessor?: NodeKey | undefined;
  /** The instance id of the member to replace. Default: the fingerprint of its key. */
  readonly predecessorInstance?: string | undefined;
}

/** The part of the discovery client that tests replace. */
export type DiscoveryClient = Pick<RpcDiscoveryClient, 'introduce' | 'join' | 'keep'>;

/** Calls `Introduce` and `Join`, keeping one connection per address between rounds. */
export class RpcDiscoveryClient {
  private readonly clients = new Map<string, RpcClient<typeof proto.PeerServiceDefinition>>();
  private readonly security: ChannelSecurity | undefined;

  constructor(security: ChannelSecurity | undefined) {
    this.security = security;
  }

  /** Rejects if no node responds. */
  async introduce(address: string, request: proto.IntroduceRequest): Promise<proto.IntroduceResponse> {
    return await this.clientOf(address).unary('introduce', request, { timeoutMs: INTRODUCE_TIMEOUT_MS });
  }

  /**
   * Asks `member` at `address` to add this node. Rejects with NOT_LEADER and the leader's address if it is not the
   * leader, and with UNREACHABLE if the responder does not prove that it is `member`.
   */
  async join(address: string, member: Member, application: JoinCredentials): Promise<proto.JoinResponse> {
    const { hello, key, predecessor, predecessorInstance, migratedKeys } = application;
    const handshake = new CallerHandshake({ ...hello, wanted: member }, key, 'Join', migratedKeys);
    const options = { metadata: handshake.metadata, timeoutMs: JOIN_TIMEOUT_MS };
    try {
      return await callAfterHandshake(this.clientOf(address).duplex('join', options), handshake, () => ({
        proof: handshake.proof(),
        predecessorInstance: predecessor === undefined ? '' : (predecessorInstance ?? predecessor.instance),
        predecessorKey: predecessor?.publicKey ?? NOTHING,
        predecessorSignature: predecessor === undefined ? NOTHING : handshake.signature(predecessor),
      }));
    } catch (cause) {
      // An unauthenticated peer must not be able to cause a fatal error on this node.
      if (handshake.isProved) throw cause;
      const why = `it failed to prove that it is actor ${member.actor}: ${messageOf(cause)}`;
      throw new FlotillaError('UNREACHABLE', why, { cause });
    }
  }

  private clientOf(address: string): RpcClient<typeof proto.PeerServiceDefinition> {
    const { security } = this;
    return this.clients.getOrInsertComputed(
      address,
      () => new RpcClient(proto.PeerServiceDefinition, address, { security }),
    );
  }

  /** Closes the connections to all other addresses. */
  keep(addresses: ReadonlySet<string>): void {
    for (const [address, client] of this.clients) {
      if (addresses.has(address)) continue;
      client.close();
      this.clients.delete(address);
    }
  }
}

/** Throws NOT_READY unless this node can reach `joiner` at its advertised address. */
export async function requireReachable(
  joiner: Member,
  self: Member,
  security: ChannelSecurity | undefined,
): Promise<void> {
  try {
    const met = await identify(joiner.address, self, security);
    if (met.instance === joiner.instance) return;
    throw new FlotillaError('UNREACHABLE', 'another node listens there');
  } catch (cause) {
    const why =
      `actor ${joiner.actor} can't be reached at ${joiner.address} from ${self.address} (${messageOf(cause)}), ` +
      'so it was not added; check its --advertise and the network';
    throw new FlotillaError('NOT_READY', why, { cause });
  }
}

/** Returns the node at `address` as it describes itself, without proof. */
async function identify(address: string, self: Member, security: ChannelSecurity | undefined): Promise<Member> {
  const discovery = new RpcDiscoveryClient(security);
  try {
    return (await fetchIntroduction(discovery, address, self)).self;
  } finally {
    discovery.keep(new Set());
  }
}

/** Calls `Introduce` on `address` and validates the response. Throws INVALID_ARGUMENT if it is malformed. */
export async function fetchIntroduction(
  client: DiscoveryClient,
  address: string,
  self: Member,
  clusterId = '',
): Promise<Introduction> {
  const answer = await client.introduce(address, { self: memberToProto(self), clusterId });
  const { peerAddresses, withoutAddresses, protocolVersion: lowest, highestVersion, migratedKeys } = answer;
  if ([peerAddresses, withoutAddresses, migratedKeys].some(({ length }) => length > LIMITS.peerAddresses))
    throw invalidArgument(`it names more than ${LIMITS.peerAddresses} peers`);
  return {
    self: memberFromProto(answer.self),
    clusterId: answer.clusterId,
    clusterMembers: membersFromProto(answer.clusterMembers),
    peerAddresses,
    known: membersFromProto(answer.known),
    promised: membersFromProto(answer.promised),
    without: withoutAddresses,
    ...(migratedKeys.length > 0 && {
      migratedKeys: Object.fromEntries(migratedKeys.map(({ instanceId, fingerprint }) => [instanceId, fingerprint])),
    }),
    // A node that supports only one version omits `highestVersion`.
    versions: { lowest, highest: Math.max(lowest, highestVersion) },
  };
}

export function memberToProto({ actor, instance, address }: Member): proto.Member {
  return { actorId: actor, instanceId: instance, address };
}

/** Throws INVALID_ARGUMENT if the member is missing or invalid. */
export function memberFromProto(member: proto.Member | undefined): Member {
  if (member === undefined) throw invalidArgument('self: the sender is missing');
  const { actorId: actor, instanceId: instance, address } = member;
  const valid = actor >= 1 && actor <= LIMITS.actorIdMax && /^[0-9a-f]{32}$/.test(instance) && isAddress(address);
  if (!valid) throw invalidArgument(`invalid node: actor ${actor} at ${JSON.stringify(address)}`);
  return { actor: actorId(actor), instance, address };
}

function membersFromProto(members: readonly proto.Member[]): Member[] {
  if (members.length > LIMITS.peerAddresses) throw invalidArgument(`it names more than ${LIMITS.peerAddresses} nodes`);
  return members.map(memberFromProto);
}

export interface PeerDiscoveryOptions {
  readonly self: Member;
  readonly clusterId: string;
  /** Returns the members that are currently unreachable. */
  readonly missing: () => readonly Member[];
  /** Returns the HOST:PORT of each connected member. */
  readonly linked: () => readonly string[];
  /** The addresses from --peer-addr, as HOST:PORT. */
  readonly peerAddresses: readonly string[];
  /** Called with each discovered node and its reported address. */
  readonly onFound: (node: Member) => void;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The TLS settings for peer connections. If absent, they are unencrypted. */
  readonly security?: ChannelSecurity | undefined;
  /** The client that contacts other nodes, which tests replace. Default: gRPC. */
  readonly discovery?: DiscoveryClient;
}

/**
 * Searches for members that are unreachable at their recorded address, since they may have moved while this node was
 * offline. It asks connected members and the --peer-addr nodes for their own identity and the addresses of the other
 * members.
 */
export class PeerDiscovery {
  private readonly options: PeerDiscoveryOptions;
  private readonly discovery: DiscoveryClient;
  private timer: Timer | undefined;
  private readonly foreign = new Set<string>();
  private stopped = false;

  constructor(options: PeerDiscoveryOptions) {
    this.options = options;
    this.discovery = options.discovery ?? new RpcDiscoveryClient(options.security);
  }

  start(): void {
    const pauseMs = this.options.missing().length > 0 ? LIMITS.memberSearchMs : LIMITS.memberCheckMs;
    this.timer = this.options.clock.after(pauseMs, () => void this.searchRound());
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
    this.discovery.keep(new Set());
  }

  private async searchRound(): Promise<void> {
    const { missing, linked, peerAddresses } = this.options;
    const addresses = new Set(missing().length === 0 ? [] : [...peerAddresses, ...linked()]);
    this.discovery.keep(addresses);
    await Promise.all([...addresses].map((address) => this.ask(address)));
    if (!this.stopped) this.start();
  }

  private async ask(address: string): Promise<void> {
    const { self, clusterId, onFound, logger } = this.options;
    try {
      const answer = await fetchIntroduction(this.discovery, address, self, clusterId);
      if (this.stopped) return;
      if (answer.clusterId !== '' && answer.clusterId !== clusterId) {
        if (this.foreign.has(address)) return;
        this.foreign.add(address);
        const found = { address, itsCluster: answer.clusterId, ownCluster: clusterId };
        logger.warn(found, 'ignoring a --peer-addr node that belongs to another cluster');
        return;
      }
      for (const node of [...answer.clusterMembers, answer.self]) onFound(node);
    } catch (error) {
      if (!(error instanceof FlotillaError)) throw error;
      // No node responded usefully at this address. The next round retries.
      logger.debug({ address, reason: error.message }, 'could not discover the addresses of the missing members');
    }
  }
}
