import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex } from '../../../src/base/index.ts';
import {
  type Channel,
  type ChannelChange,
  changedChannels,
  channelNamed,
  decodeChannelChange,
  encodeChannelChange,
  type StoredFilter,
} from '../../../src/state-machines/stream/index.ts';

const filterOf = (...globs: string[]): StoredFilter => ({
  globs,
  exclude: [],
  types: [],
  where: [],
  ignoreCase: false,
});
const made = (name: string, ...globs: string[]): ChannelChange => ({
  action: 'create',
  name,
  filter: filterOf(...globs),
});

/** Applies each change as a separate record, starting at index 1. */
function after(...changes: readonly ChannelChange[]): readonly Channel[] {
  return changes.reduce<readonly Channel[]>(
    (channels, change, at) => changedChannels(channels, change, logIndex(at + 1)),
    [],
  );
}

test('channel names are case-insensitive, and creating an existing channel does not change it', () => {
  const channels = after(made('b', '/b'), made('A', '/a'), made('B', '/other'), made('a'));
  assert.deepEqual(channels, [
    { name: 'A', filter: filterOf('/a'), madeAt: 2 },
    { name: 'b', filter: filterOf('/b'), madeAt: 1 },
  ]);
  assert.equal(channelNamed(channels, 'B')?.madeAt, 1);
  assert.equal(channelNamed(channels, 'c'), undefined);
});

test('a recreated channel has a new identity, and a no-op change returns the same array', () => {
  const channels = after(made('a'), { action: 'delete', name: 'A' }, made('a'));
  assert.equal(channelNamed(channels, 'a')?.madeAt, 3);
  assert.equal(changedChannels(channels, made('a', '/x'), logIndex(4)), channels);
  assert.equal(changedChannels(channels, { action: 'delete', name: 'b' }, logIndex(4)), channels);
});

test('the number of channels per stream is limited', () => {
  const channels = after(...Array.from({ length: LIMITS.channels + 1 }, (_, n) => made(`channel-${n}`)));
  assert.equal(channels.length, LIMITS.channels);
});

test('a channel change from a newer version fails with UPGRADE_NEEDED', () => {
  const change = made('a', '/a');
  assert.deepEqual(decodeChannelChange(encodeChannelChange(change)), change);
  const unknown = { action: 'rename', name: 'a' } as unknown as ChannelChange;
  assert.throws(() => decodeChannelChange(encodeChannelChange(unknown)), { code: 'UPGRADE_NEEDED' });
});
