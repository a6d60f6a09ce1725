import { setMaxListeners } from 'node:events';
import {
  type ActorId,
  assert,
  FlotillaError,
  type GroupId,
  LIMITS,
  type LogIndex,
  type Member,
  type NodeInstance,
} from '../base/index.ts';
import {
  type ClockMessage,
  clockMessageToProto,
  type LogRecord,
  nodeHeartbeat,
  openRecord,
  peerMessageToProto,
  proto,
  voucherToProto,
} from '../codecs/index.ts';
import { type OnMessage, RpcClient } from '../grpc-transport/index.ts';
import type { Message } from '../raft/index.ts';
import type { GroupsTransport, LinkState, LogPart, RecordSource, RoundRequest } from '../raft-group/index.ts';
import type { Proposed } from '../state-machines/index.ts';
import type { IndexRequest, IndexResponse, IndexTransport, SubmittedBatch } from '../stream/index.ts';
import { CopyDetector } from './copies.ts';
import { CallerHandshake, receiveAfterHandshake } from './handshake.ts';
import type { Boot, Hello, LinkKind } from './hello.ts';
import { InboundStreams, type InboundStreamsOptions } from './inbound-streams.ts';
import { IndexChannel } from './index-channel.ts';
import { isFatalRejection } from './outbound-streams.ts';
import { maySend, Peer, PeerConnection } from './peer.ts';
import { type LogRejection, PeerServer, type PeerServerOptions, rejectionLogger } from './peer-server.ts';
import { probe } from './probe.ts';
import type { OutboundRelay, RelayedCall, RelayOptions } from './relay.ts';

export interface PeerLinksOptions extends InboundStreamsOptions, PeerServerOptions {
  /** The cluster's members, including this node. */
  readonly members: readonly Member[];
  /** Called when a peer has connected to this node and thereby reported its identity and address. */
  readonly onCaller: () => void;
}

/** A generous estimate of a message's size without records, for the queue limit. */
const MESSAGE_BYTES = 64;

/** How long a peer is unreachable before a warning. An ordinary restart takes less. */
const OUTAGE_WARNING_MS = 10_000;

/**
 * Manages the links to all other members. A node sends on the connections that it opened and receives on those that its
 * peers opened, so each direction fails and reconnects independently. See docs/internals/peer-protocol.md.
 */
export class PeerLinks implements GroupsTransport, RecordSource, IndexTransport {
  private readonly options: PeerLinksOptions;
  readonly server: PeerServer;
  private readonly streams: InboundStreams;
  private readonly peers = new Map<ActorId, Peer>();
  private readonly indexChannels = new Map<ActorId, IndexChannel>();
  private readonly logRefusal: LogRejection;
  private readonly closing = new AbortController();
  private state: 'new' | 'started' | 'closed' = 'new';

  constructor(options: PeerLinksOptions) {
    this.options = options;
    // Each pending probe listens, and all members may restart at once.
    setMaxListeners(0, this.closing.signal);
    const copyDetector = this.copyDetector();
    this.streams = new InboundStreams(options, copyDetector);
    this.logRefusal = rejectionLogger(options.logger);
    this.server = new PeerServer({
      ...options,
      streams: this.streams,
      copyDetector,
      logRefusal: this.logRefusal,
      // Messages from a node that has been replaced are never processed.
      acceptanceBy: (caller) => {
        const peer = this.peerAt(caller);
        return peer === undefined ? new Promise(() => undefined) : peer.acceptance;
      },
      onAdmitted: (caller) => this.admitted(caller),
    });
    this.setMembers(options.members);
  }

  start(): void {
    assert(this.state === 'new', 'peer links can only be started once');
    this.state = 'started';
    this.server.open();
    this.redial();
  }

  /** Dials every disconnected peer now, without waiting for its backoff. */
  redial(): void {
    for (const peer of this.peers.values()) peer.dial();
  }

  /** Updates the links to match the membership. A removed member is no longer dialed or accepted. */
  setMembers(members: readonly Member[]): void {
    this.streams.setMembers(members);
    this.follow(this.streams.peers);
  }

  /** Keeps links to exactly these peers, excluding this node. */
  private follow(peers: readonly Member[]): void {
    const others = new Map(peers.map((member) => [member.actor, member]));
    others.delete(this.options.self.actor);
    for (const [actor, peer] of this.peers) {
      if (peer.member.instance === others.get(actor)?.instance) continue;
      peer.close();
      this.peers.delete(actor);
    }
    for (const member of others.values()) {
      const known = this.peers.get(member.actor);
      known?.addresses.setRecorded(member.address);
      if (known !== undefined) continue;
      const peer = new Peer(member, (link, to) => this.connection(link, to));
      this.peers.set(member.actor, peer);
      if (this.state === 'started') peer.dial();
    }
  }

  /** Returns the peer only if both its actor id and its instance match. */
  private peerAt({ actor, instance }: NodeInstance): Peer | undefined {
    const peer = this.peers.get(actor);
    return peer?.member.instance === instance ? peer : undefined;
  }

  /** Returns the peers that are connected to this node, with their advertised addresses. */
  callers(): Hello[] {
    return this.streams.callers();
  }

  /** Returns the unreachable peers, with the addresses recorded when their links were created. */
  missing(): Member[] {
    return [...this.peers.values()].filter(({ control }) => control.linkState !== 'open').map(({ member }) => member);
  }

  /** Adds an address reported by another node for a peer that is unreachable, and dials it. */
  addReportedAddress(node: Member): void {
    const peer = this.peerAt(node);
    if (peer === undefined || peer.control.linkState === 'open') return;
    if (peer.addresses.addReported(node.address) && this.state === 'started') peer.dial();
  }

  /** Returns the member with its most likely address, preferring the one that it reported itself. */
  located(member: Member): Member {
    const [address = member.address] = this.peerAt(member)?.addresses.all ?? [];
    return { ...member, address };
  }

  /** Returns the state of the control connection to each peer. */
  states(): ReadonlyMap<ActorId, LinkState> {
    return new Map([...this.peers].map(([actor, { control }]) => [actor, control.linkState]));
  }

  /** Whether the control connection to this exact instance is open. */
  isLinkedWith(node: NodeInstance): boolean {
    return this.peerAt(node)?.control.linkState === 'open';
  }

  canForwardTo(actor: ActorId): boolean {
    return this.peers.get(actor)?.bulk.linkState === 'open';
  }

  send(to: ActorId, group: GroupId, message: Message, records: readonly LogRecord[]): boolean {
    const peer = this.peers.get(to);
    if (peer === undefined || !maySend(message, peer.member, this.options.events.configuredNode(group, to)))
      return false;
    let bytes = MESSAGE_BYTES;
    for (const record of records) bytes += record.bytes.byteLength;
    if (message.type === 'snapshot') bytes += message.data.byteLength;
    const { streams } = message.type === 'append' || message.type === 'snapshot' ? peer.bulk : peer.control;
    return streams?.deliver(peerMessageToProto({ group, message, records }), bytes) ?? false;
  }

  heartbeat(to: ActorId): void {
    this.peers.get(to)?.control.streams?.deliver(nodeHeartbeat(), MESSAGE_BYTES);
  }

  sendClock(to: ActorId, message: ClockMessage): void {
    this.peers.get(to)?.control.streams?.deliver(clockMessageToProto(message), MESSAGE_BYTES);
  }

  /** Forwards a batch to the leader. Rejects like `CommandTransport.forward`. */
  async forward(to: ActorId, group: GroupId, batch: SubmittedBatch): Promise<Proposed> {
    const proposed = this.peers.get(to)?.bulk.streams?.forward(group, batch);
    if (proposed !== undefined) return await proposed;
    const why = `the link to the leader, actor ${to}, is down; nothing was proposed: try again`;
    throw new FlotillaError('NO_LEADER', why);
  }

  /** Relays a client's call to the leader of its stream. Throws NO_LEADER if the link to it is down. */
  relay(to: ActorId, call: RelayedCall, options: RelayOptions): OutboundRelay {
    const relay = this.peers.get(to)?.bulk.streams?.relay(call, options);
    if (relay !== undefined) return relay;
    throw new FlotillaError('NO_LEADER', `the link to the leader, actor ${to}, is down; nothing was done: try again`);
  }

  /** Ends all streams and closes all links. Forwarded batches without a response fail with OUTCOME_UNKNOWN. */
  async close(): Promise<void> {
    this.state = 'closed';
    this.closing.abort();
    for (const peer of this.peers.values()) peer.close();
    this.peers.clear();
    for (const channel of this.indexChannels.values()) channel.close();
    this.server.close();
  }

  get isAlone(): boolean {
    return this.peers.size === 0;
  }

  /** Fetches records from the first connected member that has them. */
  async fetch(group: GroupId, from: LogIndex, to: LogIndex, erasureIndex?: LogIndex): Promise<readonly LogRecord[]> {
    for (const [peer, { control }] of this.peers) {
      if (control.linkState !== 'open') continue;
      try {
        const records = await this.fetchFrom(peer, group, { from, to, erasureIndex });
        if (records.length > 0) return records;
      } catch (error) {
        if (!(error instanceof FlotillaError)) throw error;
        const fields = { peer, group, from, reason: error.message };
        this.options.logger.debug(fields, 'failed to fetch records from a peer to repair corruption');
      }
    }
    return [];
  }

  /**
   * Fetches committed records from one member. Returns no records if the member lacks them, and throws if it is
   * unreachable.
   */
  async fetchFrom(
    actor: ActorId,
    group: GroupId,
    range: { from: LogIndex; to: LogIndex; erasureIndex?: LogIndex | undefined },
  ): Promise<LogRecord[]> {
    const request = { group, fromIndex: range.from, toIndex: range.to, erasureIndex: range.erasureIndex ?? 0 };
    const records: LogRecord[] = [];
    await this.callFetch(actor, { ...request, inBulk: false }, { timeoutMs: LIMITS.repairFetchMs }, (response) => {
      for (const bytes of response.records) records.push(openRecord(bytes));
    });
    return records;
  }

  copyLog(
    from: ActorId,
    { group, after, through }: RoundRequest,
    take: (part: LogPart) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const request = { group, fromIndex: after + 1, toIndex: through, erasureIndex: 0, inBulk: true };
    return this.callFetch(from, request, { signal }, ({ blocks, checkpoint }) => {
      if (blocks !== undefined) return take({ kind: 'blocks', ...blocks });
      return checkpoint && take({ kind: 'checkpoint', ...checkpoint });
    });
  }

  /** Uses a dedicated connection, so that the responses do not delay new appends. */
  private async callFetch(
    actor: ActorId,
    request: Omit<proto.FetchRecordsRequest, 'proof'>,
    limits: { readonly timeoutMs?: number; readonly signal?: AbortSignal },
    onResponse: OnMessage<proto.FetchRecordsResponse>,
  ): Promise<void> {
    const peer = this.peers.get(actor);
    if (peer === undefined) throw new FlotillaError('UNREACHABLE', `actor ${actor} is not a peer of this node`);
    const { security, key, membership } = this.options;
    using client = new RpcClient(proto.PeerServiceDefinition, this.located(peer.member).address, { security });
    const handshake = new CallerHandshake(
      this.helloTo(peer.member, 'bulk'),
      key,
      'FetchRecords',
      membership.migratedKeys,
    );
    const call = client.duplex('fetchRecords', { metadata: handshake.metadata, ...limits });
    const proved = (): proto.FetchRecordsRequest => ({ ...request, proof: handshake.proof(this.ownVouchers()) });
    await receiveAfterHandshake(call, handshake, proved, onResponse).finally(() => call.cancel());
  }

  async fetchIndex(from: ActorId, request: IndexRequest, signal: AbortSignal): Promise<IndexResponse> {
    const peer = this.peers.get(from);
    if (peer?.control.linkState !== 'open') throw new FlotillaError('UNREACHABLE', `the link to actor ${from} is down`);
    let channel = this.indexChannels.get(from);
    if (channel === undefined || channel.failure !== undefined) {
      const { security, key, membership } = this.options;
      channel = new IndexChannel({
        client: new RpcClient(proto.PeerServiceDefinition, this.located(peer.member).address, { security }),
        handshake: new CallerHandshake(this.helloTo(peer.member, 'bulk'), key, 'FetchIndex', membership.migratedKeys),
        vouchers: () => this.ownVouchers(),
      });
      this.indexChannels.set(from, channel);
    }
    return await channel.fetch(request, signal);
  }

  private admitted(caller: Hello): void {
    this.follow(this.streams.peers);
    // The caller is evidently up, so dial it now at the address that it advertises.
    const peer = this.peers.get(caller.actor);
    if (peer?.addresses.setAdvertised(caller.address) === true) peer.readdress();
    else peer?.dial();
    this.options.onCaller();
  }

  private connection(link: LinkKind, peer: Peer): PeerConnection {
    const { key, membership, security, events, logger, onFatal } = this.options;
    const { actor } = peer.member;
    // Undefined until an outage starts, and infinite once it has been logged.
    let warnAtMs: number | undefined;
    return new PeerConnection({
      addresses: () => peer.addresses.all,
      hello: () => this.helloTo(peer.member, link),
      key,
      migratedKeys: membership.migratedKeys,
      security,
      vouchers: () => this.ownVouchers(),
      queueBytes: link === 'control' ? LIMITS.peerControlBytes : LIMITS.peerBulkBytes,
      onState: (state) => {
        logger.debug({ peer: actor, link, state }, 'a peer link changed state');
        if (state === 'open') peer.accepted();
        if (link !== 'control') return;
        if (state === 'open') warnAtMs = undefined;
        const [address] = peer.addresses.all;
        logger.info({ peer: actor, address, state }, `the link to a peer is ${state}`);
        events.onLink(actor, state);
      },
      onFailure: (failure, address) => {
        if (failure !== undefined && isFatalRejection(failure)) onFatal(failure);
        if (failure !== undefined && this.logRefusal(`actor ${actor} at ${address} rejected this node`, failure))
          return;
        const reason = failure?.message ?? 'no answer';
        logger.debug({ peer: actor, link, failure: reason }, 'a link was lost or could not be opened');
        if (link !== 'control') return;
        warnAtMs ??= performance.now() + OUTAGE_WARNING_MS;
        if (performance.now() < warnAtMs) return;
        warnAtMs = Number.POSITIVE_INFINITY;
        const outage = `actor ${actor} at ${address} has been unreachable for ${OUTAGE_WARNING_MS / 1000} s`;
        logger.warn({ peer: actor, address, reason }, `${outage}; check its process and the network`);
      },
    });
  }

  private copyDetector(): CopyDetector {
    const { self, bootCounter, boots, memory, key, membership, security } = this.options;
    const credentials = { key, migratedKeys: membership.migratedKeys, security, signal: this.closing.signal };
    return new CopyDetector({
      self,
      history: { bootCounter, boots },
      memory,
      peers: () => [...this.peers.values()].map(({ member }) => this.located(member)),
      linkedAddress: (node) => this.peerAt(node)?.control.address,
      probe: (member) => probe(member.address, this.helloTo(member, 'control'), credentials),
    });
  }

  private seenBoots(): Map<string, Boot> {
    const seen = new Map<string, Boot>();
    for (const { member } of this.peers.values()) {
      const boot = this.options.memory.lastBoot(member.instance);
      if (boot !== undefined && boot.bootCounter > 0) seen.set(member.instance, boot);
    }
    return seen;
  }

  private ownVouchers(): proto.Voucher[] {
    return this.options.membership.vouchers().map(voucherToProto);
  }

  private helloTo(wanted: Member, link: LinkKind): Hello {
    const { clusterId, self, bootCounter, boots, membership } = this.options;
    const seenBoots = this.seenBoots();
    return { clusterId, ...self, bootCounter, boots, seenBoots, versions: membership.versions(), link, wanted };
  }
}
