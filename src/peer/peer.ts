import { type FlotillaError, LIMITS, type Member, present, type Seat } from '../base/index.js';
import { isFromLeaderOrCandidate, type Message } from '../raft/index.js';
import type { LinkState } from '../raft-group/index.js';
import type { Hello, LinkKind } from './hello.js';
import { type OutboundOptions, OutboundStreams } from './outbound-streams.js';

/** So many addresses of one node that others have told of are kept at once. */
const HEARSAY_MAX = 4;

/**
 * The addresses at which a node may be dialled. A node is its actor and instance; an address is only a way to it, and
 * may lead to another node or to none by now. So all that are known of are tried in turn, and the hello says which node
 * is meant.
 */
export class PeerAddresses {
  /** By the cluster's state. */
  private known: string;
  /** By the node's own word, since this process has started. */
  private heard: string | undefined;
  /** By the word of other nodes, the latest first. */
  private hearsay: string[] = [];

  constructor(known: string) {
    this.known = known;
  }

  /** The likeliest first. */
  get all(): string[] {
    const likeliest = this.heard === undefined ? [] : [this.heard];
    return [...new Set([...likeliest, this.known, ...this.hearsay])];
  }

  /** The cluster's state says that the node is there. */
  know(address: string): void {
    this.known = address;
  }

  /** The node has said that it is there itself. True where that is news. */
  hear(address: string): boolean {
    if ((this.heard ?? this.known) === address) return false;
    this.heard = address;
    return true;
  }

  /** Another node says that it is there. True where that is news. */
  hearOf(address: string): boolean {
    if (this.all.includes(address)) return false;
    this.hearsay = [address, ...this.hearsay].slice(0, HEARSAY_MAX);
    return true;
  }
}

interface ConnectionOptions extends Omit<OutboundOptions, 'onLetIn' | 'onEnd'> {
  /** The addresses at which the peer may be, the likeliest first; at least one. Asked before each attempt. */
  readonly addresses: () => readonly string[];
  /** As it is at the time of an attempt. */
  readonly hello: () => Hello;
  readonly onState: (state: LinkState) => void;
  /** Why an attempt, or a connection that stood, came to its end. */
  readonly onFailure: (failure: FlotillaError | undefined, address: string) => void;
}

/** From the dialling until it is lost. */
interface Attempt {
  readonly address: string;
  /** It goes to the likeliest address: elsewhere, a refusal says nothing of the peer. */
  readonly isLikeliest: boolean;
  readonly streams: OutboundStreams;
  /** Since when the peer has let this node in. */
  openedAtMs: number | undefined;
}

/** One connection that this node dials to a peer, and dials again for as long as it is wanted. */
export class PeerConnection {
  private readonly options: ConnectionOptions;
  private attempt: Attempt | undefined;
  private timer: NodeJS.Timeout | undefined;
  private backoffMs = 0;
  /** Attempts in a row that came to nothing: each goes to the next address. */
  private failures = 0;
  private state: LinkState = 'closed';
  private ended = false;

  constructor(options: ConnectionOptions) {
    this.options = options;
  }

  get linkState(): LinkState {
    return this.state;
  }

  /** Undefined where the connection does not stand. */
  get streams(): OutboundStreams | undefined {
    return this.state === 'open' ? this.attempt?.streams : undefined;
  }

  /** Dials now instead of after the wait that is running: the peer was heard of. */
  dialNow(): void {
    if (this.ended || this.attempt !== undefined) return;
    this.backoffMs = 0;
    this.dial();
  }

  /** The peer is at another address than before. */
  readdress(): void {
    const [likeliest] = this.options.addresses();
    this.failures = 0;
    if (this.attempt !== undefined && this.attempt.address !== likeliest) this.lost(this.attempt, undefined);
    this.dialNow();
  }

  close(): void {
    this.ended = true;
    this.discard();
  }

  private dial(): void {
    clearTimeout(this.timer);
    const addresses = this.options.addresses();
    const position = this.failures % addresses.length;
    const address = present(addresses[position], 'the peer has no address');
    const streams = new OutboundStreams(address, this.options.hello(), {
      ...this.options,
      onLetIn: () => this.stands(attempt),
      onEnd: (failure) => this.lost(attempt, failure),
    });
    const attempt: Attempt = { address, isLikeliest: position === 0, streams, openedAtMs: undefined };
    this.attempt = attempt;
    this.timer = setTimeout(() => this.overdue(attempt), LIMITS.peerDialTimeoutMs).unref();
  }

  /** The handshake takes several round trips. Restarting it with a busy or distant peer would never complete one. */
  private overdue(attempt: Attempt): void {
    const giveUp = (): void => this.lost(attempt, undefined);
    if (attempt.streams.isConnected) this.timer = setTimeout(giveUp, LIMITS.peerHandshakeGraceMs).unref();
    else giveUp();
  }

  private stands(attempt: Attempt): void {
    if (this.attempt !== attempt) return;
    clearTimeout(this.timer);
    this.failures = 0;
    attempt.openedAtMs = performance.now();
    this.enter('open');
  }

  private lost(attempt: Attempt, failure: FlotillaError | undefined): void {
    if (this.attempt !== attempt) return;
    const { address, isLikeliest, openedAtMs } = attempt;
    this.discard();
    this.options.onFailure(failure, address);
    // Whoever was told may have closed it.
    if (this.ended) return;
    if (openedAtMs === undefined) this.failures++;
    // One that is let in and thrown out at once would be dialled without end.
    else if (performance.now() - openedAtMs >= LIMITS.reconnectBackoffMsMax) this.backoffMs = 0;
    this.timer = setTimeout(() => this.dial(), this.backoffMs * (0.75 + Math.random() / 2)).unref();
    this.backoffMs = Math.min(Math.max(this.backoffMs * 2, LIMITS.reconnectBackoffMs), LIMITS.reconnectBackoffMsMax);
    if (openedAtMs !== undefined || isLikeliest) this.enter(wasRefused(failure) ? 'refused' : 'closed');
  }

  private discard(): void {
    const { attempt } = this;
    this.attempt = undefined;
    clearTimeout(this.timer);
    attempt?.streams.close();
  }

  private enter(state: LinkState): void {
    if (this.state === state) return;
    this.state = state;
    this.options.onState(state);
  }
}

/** Whether the peer's machine said that nothing listens there; a lost packet or a pause says nothing. */
function wasRefused(failure: FlotillaError | undefined): boolean {
  return failure?.code === 'UNREACHABLE' && failure.message.includes('ECONNREFUSED');
}

/** Another member, and the two connections that this node dials to it. */
export class Peer {
  readonly member: Member;
  readonly addresses: PeerAddresses;
  readonly control: PeerConnection;
  readonly bulk: PeerConnection;
  private letIn: () => void = () => undefined;
  private awaited: Promise<void> | undefined = new Promise((resolve) => {
    this.letIn = resolve;
  });

  constructor(member: Member, connect: (link: LinkKind, peer: Peer) => PeerConnection) {
    this.member = member;
    this.addresses = new PeerAddresses(member.address);
    this.control = connect('control', this);
    this.bulk = connect('bulk', this);
  }

  /**
   * Undefined once the peer has let this node in since that was started, else a promise of it. Until then what the peer
   * says waits: it may be about to answer that this node's disk was rolled back, and then nothing must come of its
   * messages, no vote and no acknowledgement. The answers to them could not have left before, either.
   */
  get acceptance(): Promise<void> | undefined {
    return this.awaited;
  }

  accepted(): void {
    this.awaited = undefined;
    this.letIn();
  }

  dial(): void {
    this.control.dialNow();
    this.bulk.dialNow();
  }

  readdress(): void {
    this.control.readdress();
    this.bulk.readdress();
  }

  close(): void {
    this.control.close();
    this.bulk.close();
  }
}

/*
 * An actor id may be given to another node than before, and the log of each group comes to that at its own time. A peer
 * that stands in for the node which a group's log still names is listened to as a leader or candidate and answered, and
 * nothing else: by this node's configuration its vote and what it holds would count for the node before it, which may
 * have promised, or acknowledged, what this one knows nothing of.
 */

/** Whether a group may send this to the peer. `seat`: the node that the group's log means by the peer's actor id. */
export function mayTell(message: Message, peer: Seat, seat: Seat | undefined): boolean {
  return !isFromLeaderOrCandidate(message) || !isStandIn(peer, seat);
}

/** Whether a group may take this from the peer; `seat` as for {@link mayTell}. */
export function mayHear(message: Message, peer: Seat, seat: Seat | undefined): boolean {
  return isFromLeaderOrCandidate(message) || !isStandIn(peer, seat);
}

function isStandIn({ instance }: Seat, seat: Seat | undefined): boolean {
  return seat !== undefined && seat.instance !== instance;
}
