import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { type ChannelOptions, experimental, Metadata, status as Status } from '@grpc/grpc-js';
import { LIMITS, messageOf } from '../../base/index.js';

/** Scheme of the targets that get their addresses from a {@link Dialling}. */
const SCHEME = 'flotilla';

/** Options of this prefix stay with the channel: its connections do not see them. */
const OPTION = `${experimental.SUBCHANNEL_ARGS_EXCLUDE_KEY_PREFIX}.dialling`;

/**
 * All that one channel dials. grpc-js does not let go of a closed channel for certain: a watcher of its state, an
 * address that is just being handed over, or a back-off that is running makes it dial again, for ever; a socket waits
 * for a peer that does not answer. So addresses come from here, and with them the sockets: what is given up here is
 * never dialled again.
 */
export class Dialling {
  /**
   * One for each of the last sockets, the newest last. A signal keeps its socket for ever, also a closed one, and a
   * channel dials twice a second while its peer is away; but only the newest few can be open.
   */
  private readonly sockets: AbortController[] = [];
  private ended = false;

  /** Options and target of the channel to `address`, which is HOST:PORT. */
  channelTo(address: string): { readonly target: string; readonly options: ChannelOptions } {
    experimental.registerResolver(SCHEME, AddressResolver);
    return { target: `${SCHEME}:${address}`, options: { [OPTION]: this } };
  }

  get stopped(): boolean {
    return this.ended;
  }

  /** From now on nothing is dialled; connections that stand go on. */
  stop(): void {
    this.ended = true;
  }

  /** Closes every socket that was ever dialled, however far it has come. */
  destroySockets(): void {
    this.stop();
    for (const socket of this.sockets.splice(0)) socket.abort();
  }

  /** An address as `net.connect` takes it: it belongs to no connection any more once this is stopped. */
  addressOf(host: string, port: number): experimental.SubchannelAddress {
    const signalOfNext = (): AbortSignal => this.signalOfNextSocket();
    return {
      host,
      port,
      // Node reads it when it makes the socket, and destroys the socket with it.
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

/** What a channel is told: the addresses of its host, or why there are none. */
type Resolution = Parameters<experimental.ResolverListener>[0];

/**
 * Tells a channel the addresses of its host: at once where it is an IP address, else whenever it asks, though not too
 * often.
 */
class AddressResolver implements experimental.Resolver {
  private readonly dialling: Dialling;
  private readonly host: string;
  private readonly port: number;
  private readonly listener: experimental.ResolverListener;
  private timer: NodeJS.Timeout | undefined;
  private lookedUpMs = Number.NEGATIVE_INFINITY;
  /** The result of a lookup under way is dropped once this has changed. */
  private round = 0;
  private busy = false;

  constructor(target: experimental.GrpcUri, listener: experimental.ResolverListener, options: ChannelOptions) {
    const colon = target.path.lastIndexOf(':');
    this.host = target.path.slice(0, colon).replace(/^\[|\]$/g, '');
    this.port = Number(target.path.slice(colon + 1));
    this.listener = listener;
    this.dialling = options[OPTION] as Dialling;
  }

  static getDefaultAuthority({ path }: experimental.GrpcUri): string {
    return path;
  }

  updateResolution(): void {
    if (this.busy || this.dialling.stopped) return;
    this.busy = true;
    const { round } = this;
    if (isIP(this.host) !== 0) {
      // Never tells it again, for it does not change: `busy` stays.
      setImmediate(() => this.tell(round, this.resolvedTo([this.host])));
      return;
    }
    const waitMs = this.lookedUpMs + LIMITS.reconnectBackoffMsMax - performance.now();
    if (waitMs <= 0) void this.lookUp(round);
    else this.timer = setTimeout(() => void this.lookUp(round), waitMs).unref();
  }

  destroy(): void {
    clearTimeout(this.timer);
    this.round++;
    this.busy = false;
  }

  private async lookUp(round: number): Promise<void> {
    this.lookedUpMs = performance.now();
    const found = await lookup(this.host, { all: true }).then(
      (list) => this.resolvedTo(list.map(({ address }) => address)),
      (error: unknown) => unresolved(this.host, error),
    );
    if (round === this.round) this.busy = false;
    this.tell(round, found);
  }

  private resolvedTo(hosts: readonly string[]): Resolution {
    return { ok: true, value: hosts.map((host) => ({ addresses: [this.dialling.addressOf(host, this.port)] })) };
  }

  private tell(round: number, found: Resolution): void {
    if (round === this.round && !this.dialling.stopped) this.listener(found, {}, null, '');
  }
}

function unresolved(host: string, error: unknown): Resolution {
  const details = `Name resolution failed for ${host}: ${messageOf(error)}`;
  return { ok: false, error: { code: Status.UNAVAILABLE, details, metadata: new Metadata() } };
}
