import { type ChannelInterface, connectivityState } from '@grpc/grpc-js';
import type { ChannelSecurity } from '../../../src/grpc-transport/index.ts';
import { type LocalServer, localChannel } from '../../../src/grpc-transport/server.ts';
import { type Link, type LinkFault, NetworkCall } from './network-call.ts';

/** Connects nodes and clients, over links that can go silent. */
export class Network {
  resets = 0;
  readonly servers = new Map<string, () => LocalServer | undefined>();
  private readonly calls = new Set<NetworkCall>();
  private faultOf: (link: Link) => LinkFault | undefined = () => undefined;

  channelOf(caller: string, isAlive = () => true): ChannelSecurity {
    const route: ChannelSecurity['route'] = (address) => {
      const link = { caller, callee: address, isOfPeers: this.servers.has(caller) };
      const target = () => (isAlive() ? this.servers.get(address)?.() : undefined);
      const parts = localChannel({ from: caller, address, target });
      this.intercept(parts.options['channelOverride'], link);
      return parts;
    };
    return { headers: {}, route };
  }

  /** Replaces the faults of all links. */
  impair(faultOf: Network['faultOf']): void {
    this.faultOf = faultOf;
    for (const call of this.calls) call.impair(faultOf(call.link));
  }

  heal(): void {
    this.impair(() => undefined);
  }

  /** Breaks connections, which loses the messages that they hold. */
  reset(isSelected: (link: Link) => boolean): void {
    this.resets++;
    for (const call of this.calls) if (isSelected(call.link)) call.reset();
  }

  private intercept(channel: ChannelInterface, link: Link): void {
    const createCall = channel.createCall.bind(channel);
    const stateOf = channel.getConnectivityState.bind(channel);
    channel.getConnectivityState = (connects) =>
      (this.faultOf(link) ?? 'unread') === 'unread' ? stateOf(connects) : connectivityState.CONNECTING;
    channel.createCall = (path, deadline, ...rest) => {
      const pipe = createCall(path, Number.POSITIVE_INFINITY, ...rest);
      const call = new NetworkCall(pipe, link, Number(deadline), () => void this.calls.delete(call));
      this.calls.add(call);
      call.impair(this.faultOf(link));
      return call;
    };
  }
}
