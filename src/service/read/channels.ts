import { type Caller, FlotillaError, LIMITS } from '../../base/index.js';
import { checkChannelName } from '../../event/index.js';
import {
  type Channel,
  type ChannelChange,
  channelCommand,
  channelNamed,
  type StoredFilter,
} from '../../machine/stream/index.js';
import { type Stream, unknownChannel } from '../../stream/index.js';
import type { FilterTerms } from '../../wire/index.js';
import { authorize } from '../auth/authorize.js';
import type { Calls } from '../routing/calls.js';
import type { LeaderCall } from '../routing/leader-calls.js';
import type { Answering } from '../routing/stream-calls.js';
import { findStream, type Streams, withLeaderHint } from '../streams/streams.js';
import { committedEnd } from './read-position.js';
import { storedFilter } from './stored-filter.js';

/** A channel of a stream, of which an empty name is the default one's. */
export interface ChannelName {
  readonly stream: string;
  readonly name: string;
}

export interface NewChannel extends ChannelName {
  readonly filter?: FilterTerms | undefined;
}

/** Channels: filters that have a name on a stream. `EventUseCases.read` reads by them. */
export class ChannelUseCases {
  /**
   * Resolves with the channel that there is then. Rejects with ALREADY_EXISTS where it has another filter, and with
   * LIMIT_REACHED.
   */
  readonly create: LeaderCall<NewChannel, Channel>;
  /** Reads by the channel end with NOT_FOUND, on every node. */
  readonly delete: LeaderCall<ChannelName, void>;
  readonly show: Answering<ChannelName, Channel>;
  /** By name. */
  readonly list: Answering<Pick<ChannelName, 'stream'>, readonly Channel[]>;
  private readonly streams: Streams;

  constructor(streams: Streams, { leader, anywhere }: Pick<Calls, 'leader' | 'anywhere'>) {
    this.streams = streams;
    this.show = anywhere.answering('channels.show', (caller, request) => this.showHere(caller, request));
    this.list = anywhere.answering('channels.list', (caller, request) => this.listHere(caller, request));
    this.create = leader.define({ name: 'channels.create', action: 'manage', run: create });
    this.delete = leader.define({ name: 'channels.delete', action: 'manage', run: remove });
  }

  private async showHere(caller: Caller, { stream: name, name: channel }: ChannelName): Promise<Channel> {
    authorize(caller, 'read', name);
    checkChannelName(channel, 'name');
    const stream = await findStream(this.streams, name);
    return await withLeaderHint(this.streams, stream, () => findChannel(stream, channel));
  }

  private async listHere(caller: Caller, { stream: name }: Pick<ChannelName, 'stream'>): Promise<readonly Channel[]> {
    authorize(caller, 'read', name);
    const stream = await findStream(this.streams, name);
    await committedEnd(stream);
    return stream.state.channels;
  }
}

async function create(stream: Stream, { name, filter = {} }: NewChannel): Promise<Channel> {
  checkChannelName(name, 'name');
  await stream.group.confirmReadIndex();
  const wanted = storedFilter(filter, stream.state.channels.find((each) => each.name === name)?.filter);
  const known = knownChannel(stream, name, wanted);
  if (known !== undefined) return known;
  await change(stream, { action: 'create', name, filter: wanted });
  const made = knownChannel(stream, name, wanted);
  // Another client has deleted it at once.
  if (made === undefined) throw unknownChannel(name);
  return made;
}

async function remove(stream: Stream, { name }: ChannelName): Promise<void> {
  checkChannelName(name, 'name');
  await findChannel(stream, name);
  await change(stream, { action: 'delete', name });
}

/** Resolves when it is in force here, on the leader. */
async function change({ group }: Stream, channelChange: ChannelChange): Promise<void> {
  await group.execute(channelCommand(group.self, channelChange));
}

/** Undefined where there is none of that name, and there may be one. */
function knownChannel({ state: { channels } }: Stream, name: string, wanted: StoredFilter): Channel | undefined {
  const known = channelNamed(channels, name);
  if (known === undefined && channels.length < LIMITS.channels) return undefined;
  if (known === undefined)
    throw new FlotillaError(
      'LIMIT_REACHED',
      `the stream has reached its limit of ${LIMITS.channels} channels; delete one first`,
    );
  if (JSON.stringify(known.filter) === JSON.stringify(wanted)) return known;
  throw new FlotillaError(
    'ALREADY_EXISTS',
    `channel "${known.name}" already exists with a different filter: delete it first, or choose another name`,
  );
}

/**
 * The channel as of now, also where this node was behind; `isLocal`: as this node knows it. That there is none is
 * final, so it is said only where a majority has confirmed it.
 */
export async function findChannel(stream: Stream, name: string, isLocal = false): Promise<Channel> {
  const { confirmed } = isLocal ? { confirmed: false } : await committedEnd(stream);
  const known = channelNamed(stream.state.channels, name);
  if (known !== undefined) return known;
  if (!confirmed) await stream.group.confirmReadIndex();
  const found = channelNamed(stream.state.channels, name);
  if (found === undefined) throw unknownChannel(name);
  return found;
}
