import { type FlotillaError, LIMITS, type Member, type NodeInstance, present } from '../base/index.ts';
import { isFromLeaderOrCandidate, type Message } from '../raft/index.ts';
import type { LinkState } from '../raft-group/index.ts';
import type { Hello, LinkKind } from './hello.ts';
import { type OutboundOptions, OutboundStreams } from './outbound-streams.ts';

/** The number of addresses kept per peer that only other nodes have reported. */
const REPORTED_ADDRESSES_MAX = 4;

/**
 * The candidate addresses of a peer. A node is identified by its actor id and instance, and an address may be stale or
 * lead to another node. All candidates are therefore tried in rotation, and the hello names the intended receiver.
 */
export class PeerAddresses {
  /** The address in the cluster state. */
  private known: string;
  /** The address that the peer itself has reported since this process started. */
  private advertised: string | undefined;
  /** Addresses that other nodes have reported, newest first. */
  private reported: string[] = [];

  constructor(known: string) {
    this.known = known;
  }

  /** All candidates, most likely first. */
  get all(): string[] {
    const preferred = this.advertised === undefined ? [] : [this.advertised];
    return [...new Set([...preferred, this.known, ...this.reported])];
  }

  /** Sets the address from the cluster state. */
  setRecorded(address: string): void {
    this.known = address;
  }

  /** Records an address that the peer itself reported. Returns true if it changed. */
  setAdvertised(address: string): boolean {
    if ((this.advertised ?? this.known) === address) return false;
    this.advertised = address;
    return true;
  }

  /** Records an address that another node reported. Returns true if it is new. */
  addReported(address: string): boolean {
    if (this.all.includes(address)) return false;
    this.reported = [address, ...this.reported].slice(0, REPORTED_ADDRESSES_MAX);
    return true;
  }
}

interface ConnectionOptions extends Omit<OutboundOptions, 'onAccepted' | 'onEnd'> {
  /** Returns at least one candidate address, most likely first. Called before each attempt. */
  readonly addresses: () => readonly string[];
  /** Returns the current hello. Called before each attempt. */
  readonly hello: () => Hello;
  readonly onState: (state: LinkState) => void;
  /** Called when an attempt fails or an established connection is lost. */
  readonly onFailure: (failure: FlotillaError | undefined, address: string) => void;
}

/** One connection attempt, from dialing until the connection is lost. */
interface Attempt {
  readonly address: string;
  /**
   * Whether the attempt uses the most likely address. ECONNREFUSED from any other address does not show that the peer
   * is down.
   */
  readonly isPreferredAddress: boolean;
  readonly streams: OutboundStreams;
  /** When the peer accepted the handshake. */
  openedAtMs: number | undefined;
}

/** An outgoing connection to a peer, which reconnects until it is closed. */
export class PeerConnection {
  private readonly options: ConnectionOptions;
  private attempt: Attempt | undefined;
  private timer: NodeJS.Timeout | undefined;
  private backoffMs = 0;
  /** The number of consecutive failed attempts, which selects the next address. */
  private failures = 0;
  private dialTimeoutMs: number = LIMITS.peerDialTimeoutMs;
  private state: LinkState = 'closed';
  private ended = false;

  constructor(options: ConnectionOptions) {
    this.options = options;
  }

  get linkState(): LinkState {
    return this.state;
  }

  /** Undefined unless the connection is open. */
  get streams(): OutboundStreams | undefined {
    return this.state === 'open' ? this.attempt?.streams : undefined;
  }

  /** Undefined unless the connection is open. */
  get address(): string | undefined {
    return this.state === 'open' ? this.attempt?.address : undefined;
  }

  /** Dials immediately instead of waiting for the backoff, because the peer appears to be up. */
  dialNow(): void {
    if (this.ended || this.attempt !== undefined) return;
    this.backoffMs = 0;
    this.dial();
  }

  /** Reconnects after the peer's address has changed. */
  readdress(): void {
    const [preferred] = this.options.addresses();
    this.failures = 0;
    if (this.attempt !== undefined && this.attempt.address !== preferred) this.lost(this.attempt, undefined);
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
      onAccepted: () => this.established(attempt),
      onEnd: (failure) => this.lost(attempt, failure),
    });
    const attempt: Attempt = { address, isPreferredAddress: position === 0, streams, openedAtMs: undefined };
    this.attempt = attempt;
    this.timer = setTimeout(() => this.overdue(attempt), this.dialTimeoutMs).unref();
  }

  /**
   * Extends the timeout once connected. The handshake takes several round trips, so with a busy or distant peer it
   * would never complete if it were restarted on every timeout.
   */
  private overdue(attempt: Attempt): void {
    this.dialTimeoutMs = LIMITS.peerRedialTimeoutMs;
    const giveUp = (): void => this.lost(attempt, undefined);
    if (attempt.streams.isConnected) this.timer = setTimeout(giveUp, LIMITS.peerHandshakeGraceMs).unref();
    else giveUp();
  }

  private established(attempt: Attempt): void {
    if (this.attempt !== attempt) return;
    clearTimeout(this.timer);
    this.failures = 0;
    this.dialTimeoutMs = LIMITS.peerDialTimeoutMs;
    attempt.openedAtMs = performance.now();
    this.enter('open');
  }

  private lost(attempt: Attempt, failure: FlotillaError | undefined): void {
    if (this.attempt !== attempt) return;
    const { address, isPreferredAddress, openedAtMs } = attempt;
    this.discard();
    this.options.onFailure(failure, address);
    // The callback may have closed this connection.
    if (this.ended) return;
    if (openedAtMs === undefined) this.failures++;
    // Keep the backoff after a short-lived connection, or it would be redialed in a tight loop.
    else if (performance.now() - openedAtMs >= LIMITS.reconnectBackoffMsMax) this.backoffMs = 0;
    this.timer = setTimeout(() => this.dial(), this.backoffMs * (0.75 + Math.random() / 2)).unref();
    this.backoffMs = Math.min(Math.max(this.backoffMs * 2, LIMITS.reconnectBackoffMs), LIMITS.reconnectBackoffMsMax);
    // Unlike packet loss or a pause, a refused connection shows that the process is down.
    if (openedAtMs !== undefined || isPreferredAddress)
      this.enter(failure?.reason === 'CONNECTION_REFUSED' ? 'refused' : 'closed');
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

/** Another member, and the two connections that this node opens to it. */
export class Peer {
  readonly member: Member;
  readonly addresses: PeerAddresses;
  readonly control: PeerConnection;
  readonly bulk: PeerConnection;
  private awaited: PromiseWithResolvers<void> | undefined = Promise.withResolvers();

  constructor(member: Member, connect: (link: LinkKind, peer: Peer) => PeerConnection) {
    this.member = member;
    this.addresses = new PeerAddresses(member.address);
    this.control = connect('control', this);
    this.bulk = connect('bulk', this);
  }

  /**
   * A promise that resolves when the peer first accepts this process's hello, or undefined after that. The peer's
   * messages wait until then, because it may be about to report that this node was rolled back, in which case this node
   * must not vote or acknowledge anything. Responses could not be sent any earlier anyway.
   */
  get acceptance(): Promise<void> | undefined {
    return this.awaited?.promise;
  }

  accepted(): void {
    this.awaited?.resolve();
    this.awaited = undefined;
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
 * An actor id can be reassigned to a new node, and each Raft group's log reflects that at a different time. While a
 * group's log still lists the old node, the group accepts only leader and candidate messages from the new one, and only
 * sends it responses. Otherwise its votes and acknowledgements would be credited to the old node, whose earlier
 * promises it does not know.
 */

/**
 * Whether a Raft group may send this message to the peer. `configured` is the node that its log lists for the peer's
 * actor id.
 */
export function maySend(message: Message, peer: NodeInstance, configured: NodeInstance | undefined): boolean {
  return !isFromLeaderOrCandidate(message) || !isReplacement(peer, configured);
}

/** Whether a Raft group may accept this message from the peer. See {@link maySend} for `configured`. */
export function mayReceive(message: Message, peer: NodeInstance, configured: NodeInstance | undefined): boolean {
  return isFromLeaderOrCandidate(message) || !isReplacement(peer, configured);
}

function isReplacement({ instance }: NodeInstance, configured: NodeInstance | undefined): boolean {
  return configured !== undefined && configured.instance !== instance;
}
