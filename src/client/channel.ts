import { FlotillaError } from '../base/index.js';
import { checkChannelName } from '../event/index.js';
import { proto } from '../wire/index.js';
import { checkOptions } from './arguments.js';
import { askInTurn } from './connection/ask-in-turn.js';
import type { ClientContext } from './connection/attempts.js';
import { type CallOptions, signalOf } from './connection/signals.js';
import { type FilterInfo, type FilterOptions, filterInfoFrom, filterOf } from './read/filter-options.js';

const CHANNEL = proto.ChannelServiceDefinition;

/** A channel and what it selects, by the names that the options of a read have. */
export interface ChannelInfo extends FilterInfo {
  readonly name: string;
}

/** A filter that has a name on the stream: `client.read({ channel: name })` reads by it. */
export class Channel {
  readonly name: string;
  private readonly context: ClientContext;

  /** @internal Made by FlotillaClient. */
  constructor(context: ClientContext, name: string) {
    checkChannelName(name, 'name');
    this.context = context;
    this.name = name;
  }

  /**
   * Makes the channel where it is not there. Rejects with ALREADY_EXISTS where it has another filter, and with
   * LIMIT_REACHED where the stream has as many channels as it may have.
   */
  async create(filter: FilterOptions = {}, options: CallOptions = {}): Promise<ChannelInfo> {
    checkOptions(filter, { ignoreCase: 'boolean' }, 'filter');
    const request = { ...this.named(), filter: filterOf(filter) };
    // An attempt whose outcome is unknown may have made it: then the next one finds it.
    const goesOn = ({ uncertain }: FlotillaError): boolean => uncertain;
    const asking = { goesOn, signal: signalOf(options) };
    return infoOf(await askInTurn(this.context, CHANNEL, 'createChannel', request, asking));
  }

  /** Rejects with NOT_FOUND where there is none of that name. */
  async info(options: CallOptions = {}): Promise<ChannelInfo> {
    const asking = { isRead: true, signal: signalOf(options) };
    return infoOf(await askInTurn(this.context, CHANNEL, 'getChannel', this.named(), asking));
  }

  /** Reads by it end with NOT_FOUND. Rejects with NOT_FOUND where there is none of that name. */
  async delete(options: CallOptions = {}): Promise<void> {
    await askInTurn(this.context, CHANNEL, 'deleteChannel', this.named(), { signal: signalOf(options) });
  }

  private named(): { readonly stream: string; readonly name: string } {
    return { stream: this.context.stream, name: this.name };
  }
}

export async function channelsOf(context: ClientContext, options: CallOptions): Promise<ChannelInfo[]> {
  const { stream } = context;
  const asking = { isRead: true, signal: signalOf(options) };
  const { channels } = await askInTurn(context, CHANNEL, 'listChannels', { stream }, asking);
  return channels.map((channel) => infoOf({ channel }));
}

function infoOf({ channel }: proto.GetChannelResponse): ChannelInfo {
  if (channel?.filter === undefined) throw new FlotillaError('INTERNAL', 'the node responded without a channel');
  return { name: channel.name, ...filterInfoFrom(channel.filter) };
}
