import { pageOf } from '../base/index.js';
import { filterToProto, type proto } from '../codecs/index.js';
import type { Handlers } from '../grpc-transport/index.js';
import type { ChannelUseCases } from '../service/index.js';
import type { Channel } from '../state-machines/stream/index.js';

/** Implements proto/flotilla/v1/channel_service.proto. */
export function channelHandlers(channels: ChannelUseCases): Handlers<typeof proto.ChannelServiceDefinition> {
  return {
    createChannel: async (request, { caller }) => ({ channel: channelToProto(await channels.create(caller, request)) }),
    getChannel: async (request, { caller }) => ({ channel: channelToProto(await channels.show(caller, request)) }),
    listChannels: async (request, { caller }) => {
      const { items, next } = pageOf(await channels.list(caller, request), request);
      return { channels: items.map(channelToProto), next };
    },
    deleteChannel: async (request, { caller }) => {
      await channels.delete(caller, request);
      return {};
    },
  };
}

function channelToProto({ name, filter }: Channel): proto.Channel {
  return { name, filter: filterToProto(filter) };
}
