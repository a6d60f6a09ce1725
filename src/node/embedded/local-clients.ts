import { FlotillaError, invalidArgument } from '../../base/index.ts';
import { type ChannelSecurity, ROUTED_CHANNEL } from '../../grpc-transport/index.ts';
import { type ClientOptions, FlotillaClient } from './client-entry.ts';

const NETWORK_OPTIONS = ['url', 'hosts', 'ca', 'apiKey', 'token', 'identity'] as const;

/** The options of an in-process client, which needs no address or credentials. */
export type ConnectOptions = Omit<ClientOptions, (typeof NETWORK_OPTIONS)[number]>;

/** The open clients of a store or test cluster. */
export class LocalClients {
  private readonly channel: ChannelSecurity;
  private readonly clients = new Set<FlotillaClient>();
  private isClosed = false;

  constructor(channel: ChannelSecurity) {
    this.channel = channel;
  }

  connect(hosts: readonly string[], options: ConnectOptions = {}): FlotillaClient {
    if (this.isClosed) throw new FlotillaError('STORE_CLOSED', 'cannot create a client after close()');
    if (typeof options !== 'object' || options === null) throw invalidArgument('options: must be an object');
    const misplaced = NETWORK_OPTIONS.find((name) => Reflect.get(options, name) !== undefined);
    if (misplaced !== undefined)
      throw invalidArgument(`${misplaced}: an in-process client takes no address or credentials; remove this option`);
    const routed = { ...options, hosts, [ROUTED_CHANNEL]: this.channel };
    return this.track(new FlotillaClient(routed));
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await Promise.all([...this.clients].map((client) => client.close()));
  }

  /** Tracks a client and its `forStream` clients until each is closed. */
  private track(client: FlotillaClient): FlotillaClient {
    const { close, forStream } = client;
    client.close = () => close.call(client).finally(() => this.clients.delete(client));
    client.forStream = (...parameters) => this.track(forStream.apply(client, parameters));
    this.clients.add(client);
    return client;
  }
}
