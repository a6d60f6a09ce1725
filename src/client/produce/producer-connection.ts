import { type FlotillaError, ignoreFailure, LIMITS, toFlotillaError } from '../../base/index.ts';
import { AdaptiveTimeout } from '../connection/adaptive-timeout.ts';
import { BackOff } from '../connection/back-off.ts';
import type { ClientContext } from '../connection/client-context.ts';
import type { FirstContact } from '../connection/first-contact.ts';
import type { NodeRecords } from '../connection/node-records.ts';
import { unreachableError } from '../connection/retry-state.ts';
import type { ProduceLink } from './produce-link.ts';

export interface ProducerConnectionOptions
  extends Pick<ClientContext, 'hosts' | 'cluster' | 'clock' | 'followLeader' | 'connectTimeoutMs' | 'onConnected'> {
  readonly nodes: NodeRecords;
  readonly firstContact?: FirstContact;
  /** Rejects with UNREACHABLE if connecting fails or times out. Nothing is sent before it resolves. */
  readonly openLink: (address: string, timeoutMs: number) => Promise<ProduceLink>;
  /** Called after a state change that may allow the sender to send, reconnect or switch links. */
  readonly onReady: () => void;
  readonly onFailedAttempt: (error: FlotillaError) => void;
  /** Called when no node of the cluster can be reached. */
  readonly onUnreachable: (error: FlotillaError) => void;
}

/**
 * The connection state. While `draining`, nothing more is sent on the link. Once its batches have responses, `next`
 * replaces it, or a new link is opened after `pauseMs`. `listens` and `listening` mark a link that stays open because
 * its node has no leader and will send a notice when it has one.
 */
type State =
  | { readonly name: 'idle' }
  | { readonly name: 'connecting' }
  | { readonly name: 'pausing'; readonly timer: NodeJS.Timeout; readonly listening: ProduceLink | undefined }
  | { readonly name: 'open'; readonly link: ProduceLink }
  | {
      readonly name: 'draining';
      readonly link: ProduceLink;
      readonly next: ProduceLink | undefined;
      readonly pauseMs: number;
      readonly listens: boolean;
    }
  | { readonly name: 'closed' };

/** Maintains a producer's link to the cluster: picks a host, connects, and switches to the leader. */
export class ProducerConnection {
  private readonly options: ProducerConnectionOptions;
  private readonly backOff: BackOff;
  /** Lengthens the waits for a leader notice, each of which ends with a reconnect. */
  private readonly listenBackOff: BackOff;
  private readonly answerTimeout: AdaptiveTimeout;
  private state: State = { name: 'idle' };
  /** The deadline for the first connection, in running time. It is short, because the addresses may be wrong. */
  private searchEndsMs: number | undefined;
  /** The error of the first connection attempt. The last attempt may have had too little time to give a useful one. */
  private unreachableBecause: FlotillaError | undefined;
  /** The node that the client stays with although it is rejecting batches. Used only if `followLeader` is off. */
  private refusing: { readonly address: string; sinceMs: number } | undefined;
  /** When a host of another cluster first responded. Cleared when a batch succeeds. */
  private foreignSinceMs: number | undefined;
  private following = false;
  /** The leader most recently reported by a node. */
  private leader: string | undefined;
  /** When that leader was first reported. A node that was down can be tried again once it has been elected. */
  private electedMs = Number.NEGATIVE_INFINITY;
  /** The previous leader, until a batch succeeds. It may be partitioned, so it is skipped once. */
  private deposed: string | undefined;

  constructor(options: ProducerConnectionOptions) {
    this.options = options;
    this.backOff = new BackOff(options.cluster);
    this.listenBackOff = new BackOff(options.cluster);
    this.answerTimeout = new AdaptiveTimeout(options.hosts, options.firstContact);
  }

  /** The link to send on. */
  get open(): ProduceLink | undefined {
    return this.state.name === 'open' ? this.state.link : undefined;
  }

  /** The link that carries the batches in flight. */
  get current(): ProduceLink | undefined {
    return this.state.name === 'open' || this.state.name === 'draining' ? this.state.link : undefined;
  }

  /** How long to wait for a response before trying another node. */
  get overdueMs(): number {
    return this.answerTimeout.leaderMs;
  }

  get draining(): boolean {
    return this.state.name === 'draining';
  }

  /** The time left to make the first connection. Once a slow host has responded, only the batch timeouts apply. */
  private get searchLeftMs(): number {
    if (this.searchEndsMs === undefined || this.options.firstContact?.hasResponded === true)
      return Number.POSITIVE_INFINITY;
    return this.searchEndsMs - this.options.clock.runningMs();
  }

  private get isTryingOtherNodes(): boolean {
    return this.refusing !== undefined && this.refusing.address !== this.options.hosts.preferred;
  }

  /** Starts connecting if idle. Called when there are batches to send. */
  ensureConnected(): void {
    if (this.state.name === 'idle') void this.connect();
  }

  /** Opens a link before there is a batch. A failure does not count, so the first batch gets its whole timeout. */
  async connectEarly(): Promise<void> {
    const { hosts, openLink, onReady } = this.options;
    const connecting: State = { name: 'connecting' };
    this.state = connecting;
    const link = await openLink(hosts.preferred, this.answerTimeout.ms).catch(ignoreFailure);
    if (this.state !== connecting) link?.close();
    else if (link && link.endedWith === undefined) this.opened(link);
    else {
      this.state = { name: 'idle' };
      onReady();
    }
  }

  /** Records an acknowledged batch. A fast response to a resent batch does not count as timely (Karn's algorithm). */
  succeeded({ wasSentBefore = false } = {}): void {
    this.backOff.succeeded();
    this.listenBackOff.succeeded();
    if (!wasSentBefore) this.answerTimeout.recordResponse();
    this.refusing = undefined;
    this.foreignSinceMs = undefined;
    this.deposed = undefined;
    // A follower reports each leader only once, so retry a leader that was avoided in case the avoidance has expired.
    const { leader, open } = this;
    if (leader !== undefined && open !== undefined && open.address !== leader) void this.follow(leader);
  }

  /** Starts draining a link whose node rejected a batch. Call `finishDraining` once no batches are in flight. */
  leave(link: ProduceLink, error: FlotillaError): void {
    if (this.state.name !== 'open' || this.state.link !== link) return;
    // Leader notices include the member list, but a node without a leader sends none, so request the list.
    this.options.onConnected(link.address);
    this.chooseHost(link.address, error, true);
    const draining = { name: 'draining', link, next: undefined } as const;
    if (!awaitsLeader(link, error)) this.state = { ...draining, pauseMs: this.pauseAfter(link, error), listens: false };
    // Try the other nodes without pausing, so that the client is back on its original node when a leader is elected.
    else if (this.isTryingOtherNodes) this.state = { ...draining, pauseMs: 0, listens: false };
    else
      this.state = {
        ...draining,
        pauseMs: Math.max(LIMITS.clientListenMs, this.listenBackOff.nextMs()),
        listens: true,
      };
  }

  /** Replaces the draining link. Must be called only when it has no batches in flight. */
  finishDraining(): void {
    if (this.state.name !== 'draining') return;
    const { link, next, pauseMs, listens } = this.state;
    if (listens && link.endedWith === undefined) {
      this.pause(pauseMs, link);
      return;
    }
    link.close();
    if (next !== undefined && next.endedWith === undefined) this.take(next);
    else this.pause(pauseMs);
  }

  /** Handles a leader notice. If the producer was waiting for a leader, it reconnects immediately. */
  leaderKnown(link: ProduceLink, address: string): void {
    if (address !== this.leader) {
      this.electedMs = this.options.clock.nowMs();
      this.deposed = this.leader === link.address ? undefined : this.leader;
    }
    this.leader = address;
    this.dropNext(address);
    const { state } = this;
    if (state.name === 'draining' && state.link === link && state.listens) {
      this.preferLeader(address);
      this.state = { ...state, pauseMs: 0, listens: false };
    } else if (state.name === 'pausing' && state.listening === link) {
      this.preferLeader(address);
      this.endPause(state);
    } else {
      void this.follow(address);
    }
  }

  /** Records a response timeout on the link. Its node is avoided for a while, even if it remains the leader. */
  onTimeout({ address }: ProduceLink): void {
    this.answerTimeout.recordTimeout(this.overdueMs);
    this.options.nodes.mark(address, 'silent');
    // If the node is a follower, it may have timed out waiting for the leader that the client was about to switch to.
    this.dropNext();
  }

  /**
   * Closes the `next` link unless it is connected to `leader`. Its node was the leader when it was opened, but may be
   * unresponsive by now.
   */
  private dropNext(leader?: string): void {
    if (this.state.name !== 'draining' || this.state.next?.address === leader) return;
    this.state.next?.close();
    this.state = { ...this.state, next: undefined };
  }

  /** Handles the loss of the current link. `isResponsive` is true if its node is still responsive. */
  lost(link: ProduceLink, error: FlotillaError, isResponsive = false): void {
    if (error.code === 'FOREIGN_NODE') this.onForeignNode(error);
    if (error.leader !== undefined) this.dropNext(error.leader);
    const next = this.state.name === 'draining' ? this.state.next : undefined;
    this.chooseHost(link.address, error, isResponsive);
    // An unresponsive follower may have been waiting for its leader, so do not try that leader next.
    if (!isResponsive && this.leader !== undefined) this.options.hosts.failed(this.leader);
    if (next !== undefined && next.endedWith === undefined) this.take(next);
    else this.pause(this.pauseAfter(link, error));
  }

  /**
   * Returns the delay before reconnecting: the node's `retryAfterMs` if set, 0 for the first failover to another node,
   * and otherwise the backoff.
   */
  private pauseAfter({ address }: ProduceLink, { retryAfterMs }: FlotillaError): number {
    if (retryAfterMs !== undefined) return retryAfterMs;
    const isFirst = this.backOff.failuresInRow === 0;
    const pauseMs = this.backOff.nextMs();
    return isFirst && this.options.hosts.preferred !== address ? 0 : pauseMs;
  }

  /** Connects to the leader while keeping the current link open, and switches only if that succeeds. */
  private async follow(address: string): Promise<void> {
    this.options.hosts.learn(address);
    if (!this.options.followLeader || this.following || this.open?.address === address || !this.isFollowable(address))
      return;
    this.following = true;
    try {
      this.switchTo(await this.options.openLink(address, this.answerTimeout.ms));
    } catch {
      // The leader's address may be unreachable from here, for example inside a container network. Followers then
      // forward the batches.
      this.options.nodes.mark(address, 'silent');
    } finally {
      this.following = false;
      this.options.onReady();
    }
    // The leader changed while connecting.
    if (this.leader !== undefined && this.leader !== address && this.state.name !== 'closed')
      await this.follow(this.leader);
  }

  /** Switches to a newly opened link to the leader, unless the leader has changed since. */
  private switchTo(next: ProduceLink): void {
    const { state } = this;
    if (next.endedWith !== undefined) return;
    const isConnectedToNext = state.name === 'open' && state.link.address === next.address;
    const isUseless = isConnectedToNext || next.address !== this.leader || state.name === 'closed';
    if (isUseless || (state.name === 'draining' && state.next !== undefined)) {
      next.close();
    } else if (state.name === 'open' || state.name === 'draining') {
      this.state = { name: 'draining', link: state.link, next, pauseMs: 0, listens: false };
    } else {
      if (state.name === 'pausing') this.stopPausing(state);
      this.take(next);
    }
  }

  close(): void {
    if (this.state.name === 'open' || this.state.name === 'draining') this.state.link.close();
    if (this.state.name === 'draining') this.state.next?.close();
    if (this.state.name === 'pausing') this.stopPausing(this.state);
    this.state = { name: 'closed' };
  }

  private nextHost(): string {
    const { hosts } = this.options;
    if (hosts.preferred === this.deposed) {
      hosts.failed(this.deposed);
      this.deposed = undefined;
    }
    return hosts.preferred;
  }

  private async connect(): Promise<void> {
    const address = this.nextHost();
    const connecting: State = { name: 'connecting' };
    this.state = connecting;
    const startedMs = this.options.clock.runningMs();
    this.searchEndsMs ??= startedMs + this.options.connectTimeoutMs;
    const timeoutMs = Math.ceil(Math.min(this.answerTimeout.ms, Math.max(1, this.searchLeftMs)));
    try {
      const link = await this.options.openLink(address, timeoutMs);
      if (this.state === connecting) this.opened(link);
      else link.close();
    } catch (error) {
      const failure = toFlotillaError(error);
      // Time spent in the token function says nothing about the speed of the network.
      const waitedMs = failure.code === 'UNAUTHENTICATED' ? 0 : this.options.clock.runningMs() - startedMs;
      this.answerTimeout.recordTimeout(waitedMs);
      this.options.firstContact?.failedAfter(waitedMs, Math.min(this.searchLeftMs, this.options.connectTimeoutMs));
      if (this.state === connecting) this.failedAttempt(address, failure);
    }
  }

  private take(next: ProduceLink): void {
    this.options.hosts.prefer(next.address);
    this.opened(next);
  }

  private opened(link: ProduceLink): void {
    if (link.endedWith !== undefined) {
      this.failedAttempt(link.address, link.endedWith);
      return;
    }
    this.searchEndsMs = Number.POSITIVE_INFINITY;
    this.unreachableBecause = undefined;
    this.state = { name: 'open', link };
    this.options.onReady();
  }

  private failedAttempt(address: string, error: FlotillaError): void {
    this.options.onFailedAttempt(error);
    this.options.nodes.report(address, error);
    this.options.hosts.failed(address);
    this.pause(this.backOff.nextMs());
    if (error.code === 'FOREIGN_NODE') this.onForeignNode(error);
    // A rejection proves that the address is right.
    if (error.code !== 'UNREACHABLE' && !error.uncertain) this.searchEndsMs = Number.POSITIVE_INFINITY;
    this.unreachableBecause ??= error;
    if (this.searchLeftMs > 0) return;
    const reason = unreachableError(this.options.hosts, this.unreachableBecause, this.options.connectTimeoutMs);
    this.searchEndsMs = undefined;
    this.unreachableBecause = undefined;
    this.options.onUnreachable(reason);
  }

  private pause(pauseMs: number, listening?: ProduceLink): void {
    const timer = setTimeout(() => this.endPause(pausing), pauseMs);
    const pausing = { name: 'pausing', timer, listening } as const;
    this.state = pausing;
  }

  private stopPausing({ timer, listening }: Extract<State, { name: 'pausing' }>): void {
    clearTimeout(timer);
    listening?.close();
  }

  private endPause(state: Extract<State, { name: 'pausing' }>): void {
    this.stopPausing(state);
    this.state = { name: 'idle' };
    this.options.onReady();
  }

  /**
   * Picks the host to try after a failure. `isResponsive` is true if the node only rejected the request.
   */
  private chooseHost(address: string, error: FlotillaError, isResponsive: boolean): void {
    const { hosts, nodes, followLeader } = this.options;
    nodes.report(address, error);
    // The error may name the same node as the leader. After an unknown outcome, that node is a follower that lost its
    // leader's response and may itself be the new leader. Otherwise it is a leader that is transferring leadership.
    const isHintUsable = error.leader !== address || error.uncertain;
    if (error.leader !== undefined && isHintUsable && this.preferLeader(error.leader)) return;
    // Another node may have a free connection, and can forward to the leader over its peer link.
    if (error.code === 'TOO_MANY_REQUESTS' && error.reason !== 'CONNECTION_LIMIT') return;
    if (isResponsive && error.code !== 'SHUTTING_DOWN' && !followLeader && this.staysWith(address)) return;
    hosts.failed(address);
  }

  /**
   * Whether to stay with a node that rejects batches. It may be waiting for an election, or be partitioned. So the
   * client periodically tries each other node once, and returns to this one if none of them has a leader either.
   */
  private staysWith(address: string): boolean {
    const nowMs = this.options.clock.nowMs();
    this.refusing ??= { address, sinceMs: nowMs };
    if (address !== this.refusing.address) return false;
    if (nowMs - this.refusing.sinceMs < LIMITS.clientOverdueMs) return true;
    this.refusing.sinceMs = nowMs;
    return false;
  }

  /** Makes the leader the preferred host. Returns false if `followLeader` is off or the leader is being avoided. */
  private preferLeader(address: string): boolean {
    if (!this.options.followLeader || !this.isFollowable(address)) return false;
    this.options.hosts.prefer(address);
    return true;
  }

  /** Handles a host that belongs to another cluster. The other hosts are tried for at most the connect timeout. */
  private onForeignNode(error: FlotillaError): void {
    const nowMs = this.options.clock.nowMs();
    const { hosts, connectTimeoutMs, onUnreachable } = this.options;
    this.foreignSinceMs ??= nowMs;
    if (hosts.all.length > 1 && nowMs - this.foreignSinceMs < connectTimeoutMs) return;
    this.foreignSinceMs = undefined;
    onUnreachable(error);
  }

  private isFollowable(address: string): boolean {
    const { hosts, nodes } = this.options;
    return nodes.isReachable(hosts, address, address === this.leader ? this.electedMs : Number.NEGATIVE_INFINITY);
  }
}

/** Whether the node is waiting for an election or transferring leadership, and so will soon know the new leader. */
function awaitsLeader({ address }: ProduceLink, { code, leader }: FlotillaError): boolean {
  return (code === 'NO_LEADER' || code === 'NOT_LEADER') && (leader === undefined || leader === address);
}
