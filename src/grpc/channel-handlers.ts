import { pageOf } from '../base/index.ts';
import { filterToProto, type proto } from '../codecs/index.ts';
import type { Handlers } from '../grpc-transport/index.ts';
import type { ChannelUseCases } from '../service/index.ts';
import type { Channel } from '../state-machines/stream/index.ts';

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
