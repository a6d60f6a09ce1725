import { isIP } from 'node:net';
import { type ChannelOptions, experimental, Metadata, status as Status } from '@grpc/grpc-js';
import { LIMITS, messageOf } from '../../base/index.ts';
import { nameLookups } from '../../blocking-io/index.ts';

/** The URI scheme of targets that are resolved through a {@link Dialer}. */
const SCHEME = 'flotilla';

/** Options with this prefix apply to the channel and are not passed to its subchannels. */
const OPTION = `${experimental.SUBCHANNEL_ARGS_EXCLUDE_KEY_PREFIX}.dialling`;

/**
 * Controls all sockets of one channel. grpc-js does not reliably release a closed channel: a state watcher, a pending
 * resolution or a running backoff can make it reconnect forever, and a socket can hang on an unresponsive peer. This
 * class supplies the channel's addresses, which lets it stop reconnects and destroy sockets.
 */
export class Dialer {
  /**
   * One controller per recent socket, newest last. The list is capped because a signal retains its socket even after it
   * closes, and a channel dials twice per second while its peer is down. Only the newest few can be open.
   */
  private readonly sockets: AbortController[] = [];
  private ended = false;

  /** Returns the target and options for a channel to `address`, which is HOST:PORT. */
  channelTo(address: string): { readonly target: string; readonly options: ChannelOptions } {
    experimental.registerResolver(SCHEME, AddressResolver);
    return { target: `${SCHEME}:${address}`, options: { [OPTION]: this } };
  }

  get stopped(): boolean {
    return this.ended;
  }

  /** Prevents new connections. Established ones stay open. */
  stop(): void {
    this.ended = true;
  }

  /** Destroys every socket, including those that are still connecting. */
  destroySockets(): void {
    this.stop();
    for (const socket of this.sockets.splice(0)) socket.abort();
  }

  /** Returns an address for `net.connect`. Connecting to it fails after `stop`. */
  addressOf(host: string, port: number): experimental.SubchannelAddress {
    const signalOfNext = (): AbortSignal => this.signalOfNextSocket();
    return {
      host,
      port,
      // Node reads this when it creates the socket, and destroys the socket on abort.
      get signal(): AbortSignal {
        return signalOfNext();
      },
    } as experimental.SubchannelAddress;
  }

  private signalOfNextSocket(): AbortSignal {
    if (this.ended) throw new Error('the connection is closed');
    const socket = new AbortController();
    this.sockets.push(socket);
    if (this.sockets.length > LIMITS.openSocketsPerChannel) this.sockets.shift();
    return socket.signal;
  }
}

/** The addresses of a host, or the error from resolving it. */
type Resolution = Parameters<experimental.ResolverListener>[0];

/**
 * Resolves a channel's host. An IP address is reported once. A name is looked up on each request, with a rate limit.
 */
class AddressResolver implements experimental.Resolver {
  private readonly dialer: Dialer;
  private readonly host: string;
  private readonly port: number;
  private readonly listener: experimental.ResolverListener;
  private timer: NodeJS.Timeout | undefined;
  private lookedUpMs = Number.NEGATIVE_INFINITY;
  /** Aborted and replaced to discard the result of a lookup in progress. */
  private round = new AbortController();
  private busy = false;

  constructor(target: experimental.GrpcUri, listener: experimental.ResolverListener, options: ChannelOptions) {
    const colon = target.path.lastIndexOf(':');
    this.host = target.path.slice(0, colon).replace(/^\[|\]$/g, '');
    this.port = Number(target.path.slice(colon + 1));
    this.listener = listener;
    this.dialer = options[OPTION] as Dialer;
  }

  static getDefaultAuthority({ path }: experimental.GrpcUri): string {
    return path;
  }

  updateResolution(): void {
    if (this.busy || this.dialer.stopped) return;
    this.busy = true;
    const { round } = this;
    if (isIP(this.host) !== 0) {
      // An IP address never changes, so `busy` stays set and it is reported only once.
      setImmediate(() => this.report(round, this.resolvedTo([this.host])));
      return;
    }
    const waitMs = this.lookedUpMs + LIMITS.reconnectBackoffMsMax - performance.now();
    if (waitMs <= 0) void this.lookUp(round);
    else this.timer = setTimeout(() => void this.lookUp(round), waitMs).unref();
  }

  destroy(): void {
    clearTimeout(this.timer);
    this.round.abort();
    this.round = new AbortController();
    this.busy = false;
  }

  private async lookUp(round: AbortController): Promise<void> {
    this.lookedUpMs = performance.now();
    const found = await nameLookups.addressesOf(this.host, { signal: round.signal }).then(
      (list) => this.resolvedTo(list.map(({ address }) => address)),
      (error: unknown) => unresolved(this.host, error),
    );
    if (round === this.round) this.busy = false;
    this.report(round, found);
  }

  private resolvedTo(hosts: readonly string[]): Resolution {
    return { ok: true, value: hosts.map((host) => ({ addresses: [this.dialer.addressOf(host, this.port)] })) };
  }

  private report(round: AbortController, found: Resolution): void {
    if (round === this.round && !this.dialer.stopped) this.listener(found, {}, null, '');
  }
}

function unresolved(host: string, error: unknown): Resolution {
  const details = `Name resolution failed for ${host}: ${messageOf(error)}`;
  return { ok: false, error: { code: Status.UNAVAILABLE, details, metadata: new Metadata() } };
}
