import { type FlotillaError, LIMITS, toFlotillaError } from '../../base/index.js';
import { AnswerTimeout } from '../connection/answer-timeout.js';
import { BackOff, type ClientContext, unreachableError } from '../connection/attempts.js';
import type { FirstContact } from '../connection/first-contact.js';
import type { ProduceLink } from './produce-link.js';
import { isOutOfConnections } from './refusals.js';

export interface LinkKeeperOptions
  extends Pick<ClientContext, 'hosts' | 'followLeader' | 'connectTimeoutMs' | 'onConnected'> {
  readonly firstContact?: FirstContact;
  /** Rejects with UNREACHABLE where that fails, or takes longer; until it resolves nothing can have been sent. */
  readonly openLink: (address: string, timeoutMs: number) => Promise<ProduceLink>;
  /** A link is open, or may be left: look what there is to do. */
  readonly onReady: () => void;
  readonly onFailedAttempt: (error: FlotillaError) => void;
  /** No node of the cluster can be reached. */
  readonly onUnreachable: (error: FlotillaError) => void;
}

/**
 * How the connection stands. `draining`: nothing more is sent on this link; once its batches are answered, `next` takes
 * over, or a new link after `pauseMs`. `listens`, `listening`: a link whose node knows no leader, and will tell when it
 * does.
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

/** How long a leader that can't be reached from here, or was silent, is not followed. */
const UNFOLLOWABLE_MS = 10_000;

/** Keeps one produce stream to one of the hosts: chooses, connects, changes over to the leader. */
export class LinkKeeper {
  private readonly options: LinkKeeperOptions;
  private readonly backOff = new BackOff();
  private readonly answerTimeout: AnswerTimeout;
  private state: State = { name: 'idle' };
  /** Before the first contact the search ends soon: the addresses may be wrong altogether. */
  private searchEndsMs: number | undefined;
  /** Why the first attempt of the search has failed: the last one may have had no time left to find out anything. */
  private unreachableBecause: FlotillaError | undefined;
  /** The node that a client which follows no leader stays with, while that takes no batches. */
  private refusing: { readonly address: string; sinceMs: number } | undefined;
  /** Since when hosts of another cluster are met, and none that takes batches. */
  private foreignSinceMs: number | undefined;
  private following = false;
  /** As a node last told. */
  private leader: string | undefined;
  /** The leader before that one, until a batch succeeds. It may be cut off, and is passed over once. */
  private deposed: string | undefined;
  private readonly unfollowableUntilMs = new Map<string, number>();

  constructor(options: LinkKeeperOptions) {
    this.options = options;
    this.answerTimeout = new AnswerTimeout(options.hosts, options.firstContact);
  }

  /** The link to send on. */
  get open(): ProduceLink | undefined {
    return this.state.name === 'open' ? this.state.link : undefined;
  }

  /** The link that has what is in flight. */
  get current(): ProduceLink | undefined {
    return this.state.name === 'open' || this.state.name === 'draining' ? this.state.link : undefined;
  }

  /** How long an answer may take before another node is asked. */
  get overdueMs(): number {
    return this.answerTimeout.leaderMs;
  }

  get draining(): boolean {
    return this.state.name === 'draining';
  }

  /** Once a slow host has responded, only the timeouts of the batches end the search. */
  private get searchLeftMs(): number {
    if (this.searchEndsMs === undefined || this.options.firstContact?.hasResponded === true)
      return Number.POSITIVE_INFINITY;
    return this.searchEndsMs - performance.now();
  }

  private get isAskingOthers(): boolean {
    return this.refusing !== undefined && this.refusing.address !== this.options.hosts.preferred;
  }

  /** There is something to send. */
  want(): void {
    if (this.state.name === 'idle') void this.connect();
  }

  /** The node takes batches. A quick answer to one that was sent before says nothing of its speed (Karn's rule). */
  succeeded({ wasSentBefore = false } = {}): void {
    this.backOff.succeeded();
    if (!wasSentBefore) this.answerTimeout.answered();
    this.refusing = undefined;
    this.foreignSinceMs = undefined;
    this.deposed = undefined;
    // No follower names the same leader twice: one that was avoided is followed when its time is over.
    const { leader, open } = this;
    if (leader !== undefined && open !== undefined && open.address !== leader) void this.follow(leader);
  }

  /** Sends nothing more on a link whose node refused; `changeOver` follows once what is in flight is answered. */
  leave(link: ProduceLink, error: FlotillaError): void {
    if (this.state.name !== 'open' || this.state.link !== link) return;
    // A node that takes batches names the members along with the leader; one that knows of no leader has to be asked.
    this.options.onConnected(link.address);
    this.chooseHost(link.address, error, true);
    const draining = { name: 'draining', link, next: undefined } as const;
    if (!awaitsLeader(link, error)) this.state = { ...draining, pauseMs: this.pauseAfter(link, error), listens: false };
    // The round of the other nodes is quick, so that a leader which is elected finds the client with its own node.
    else if (this.isAskingOthers) this.state = { ...draining, pauseMs: 0, listens: false };
    else this.state = { ...draining, pauseMs: LIMITS.clientListenMs, listens: true };
  }

  /** Nothing is in flight any more on the link that is being left. */
  changeOver(): void {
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

  /** A node has named the leader: what waits for it goes there at once. */
  leaderKnown(link: ProduceLink, address: string): void {
    if (address !== this.leader) {
      // A node that was down when it was last to be followed may be followed now that it leads again.
      this.unfollowableUntilMs.delete(address);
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

  /** Its node owes an answer for too long. It may go on to lead, and is not followed for a while even so. */
  silent({ address }: ProduceLink): void {
    this.answerTimeout.gaveUpAfter(this.overdueMs);
    this.avoid(address);
    // A follower may have waited for the very leader that the client was about to go over to.
    this.dropNext();
  }

  /** `next` goes to the node that led when it was opened. Unless that is `leader`, it may be silent by now. */
  private dropNext(leader?: string): void {
    if (this.state.name !== 'draining' || this.state.next?.address === leader) return;
    this.state.next?.close();
    this.state = { ...this.state, next: undefined };
  }

  /** The current link is of no use any more. `answers`: its node is up even so. */
  lost(link: ProduceLink, error: FlotillaError, answers = false): void {
    if (error.code === 'FOREIGN_NODE') this.metForeign(error);
    if (error.leader !== undefined) this.dropNext(error.leader);
    const next = this.state.name === 'draining' ? this.state.next : undefined;
    this.chooseHost(link.address, error, answers);
    // A follower that owed an answer may have waited for its leader: that one is not asked next.
    if (!answers && this.leader !== undefined) this.options.hosts.failed(this.leader);
    if (next !== undefined && next.endedWith === undefined) this.take(next);
    else this.pause(this.pauseAfter(link, error));
  }

  /** Another node is asked at once, the first time; then after a pause, or as long as the node asks for. */
  private pauseAfter({ address }: ProduceLink, { retryAfterMs }: FlotillaError): number {
    if (retryAfterMs !== undefined) return retryAfterMs;
    const isFirst = this.backOff.failuresInRow === 0;
    const pauseMs = this.backOff.nextMs();
    return isFirst && this.options.hosts.preferred !== address ? 0 : pauseMs;
  }

  /** Connects to the leader beside the open link, and changes over only when that has succeeded. */
  private async follow(address: string): Promise<void> {
    this.options.hosts.learn(address);
    if (!this.options.followLeader || this.following || this.open?.address === address || !this.isFollowable(address))
      return;
    this.following = true;
    try {
      this.goOver(await this.options.openLink(address, this.answerTimeout.ms));
    } catch {
      // Its address may not lead there from here, say out of a container's network: the nodes forward then.
      this.avoid(address);
    } finally {
      this.following = false;
      this.options.onReady();
    }
    // Another one was named meanwhile.
    if (this.leader !== undefined && this.leader !== address && this.state.name !== 'closed')
      await this.follow(this.leader);
  }

  /** Goes over to a link that was opened beside the one in use, unless another node leads by now. */
  private goOver(next: ProduceLink): void {
    const { state } = this;
    if (next.endedWith !== undefined) return;
    const isThere = state.name === 'open' && state.link.address === next.address;
    const isUseless = isThere || next.address !== this.leader || state.name === 'closed';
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
    const askedMs = performance.now();
    this.searchEndsMs ??= askedMs + this.options.connectTimeoutMs;
    const timeoutMs = Math.ceil(Math.min(this.answerTimeout.ms, Math.max(1, this.searchLeftMs)));
    try {
      const link = await this.options.openLink(address, timeoutMs);
      if (this.state === connecting) this.opened(link);
      else link.close();
    } catch (error) {
      const waitedMs = performance.now() - askedMs;
      this.answerTimeout.gaveUpAfter(waitedMs);
      this.options.firstContact?.failedAfter(waitedMs, Math.min(this.searchLeftMs, this.options.connectTimeoutMs));
      if (this.state === connecting) this.failedAttempt(address, toFlotillaError(error));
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
    this.options.hosts.failed(address);
    this.pause(this.backOff.nextMs());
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

  /** `answers`: the node is up, it only refuses. */
  private chooseHost(address: string, error: FlotillaError, answers: boolean): void {
    const { hosts, followLeader } = this.options;
    // A follower that lost an answer with its leader may be the successor. A leader that refuses is handing over.
    const isTaking = error.leader !== address || error.uncertain;
    if (error.leader !== undefined && isTaking && this.preferLeader(error.leader)) return;
    // Another node may have a connection to spare, and forwards over its link to the leader.
    if (isOutOfConnections(error)) this.avoid(address);
    else if (error.code === 'TOO_MANY_REQUESTS') return;
    if (answers && error.code !== 'SHUTTING_DOWN' && !followLeader && this.staysWith(address)) return;
    hosts.failed(address);
  }

  /**
   * A node that refuses may wait for an election, or be cut off. So from time to time each of the others is asked once:
   * where none of them has a leader either, the client is back with its own.
   */
  private staysWith(address: string): boolean {
    const nowMs = performance.now();
    this.refusing ??= { address, sinceMs: nowMs };
    if (address !== this.refusing.address) return false;
    if (nowMs - this.refusing.sinceMs < LIMITS.clientOverdueMs) return true;
    this.refusing.sinceMs = nowMs;
    return false;
  }

  /** False where the client does not follow it. */
  private preferLeader(address: string): boolean {
    if (!this.options.followLeader || !this.isFollowable(address)) return false;
    this.options.hosts.prefer(address);
    return true;
  }

  /** A host is of another cluster: others may be of ours, but are not looked for for long. */
  private metForeign(error: FlotillaError): void {
    const nowMs = performance.now();
    const { hosts, connectTimeoutMs, onUnreachable } = this.options;
    this.foreignSinceMs ??= nowMs;
    if (hosts.all.length > 1 && nowMs - this.foreignSinceMs < connectTimeoutMs) return;
    this.foreignSinceMs = undefined;
    onUnreachable(error);
  }

  private avoid(address: string): void {
    if (this.unfollowableUntilMs.size >= LIMITS.clientHosts) this.unfollowableUntilMs.clear();
    this.unfollowableUntilMs.set(address, performance.now() + UNFOLLOWABLE_MS);
  }

  private isFollowable(address: string): boolean {
    return (this.unfollowableUntilMs.get(address) ?? 0) <= performance.now();
  }
}

/** The node is up and looks for a leader, or is handing leadership over: it will be the first to know the leader. */
function awaitsLeader({ address }: ProduceLink, { code, leader }: FlotillaError): boolean {
  return (code === 'NO_LEADER' || code === 'NOT_LEADER') && (leader === undefined || leader === address);
}
