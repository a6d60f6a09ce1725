import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { actorId, FlotillaError, LIMITS, type Member } from '../../src/base/index.ts';
import type { proto } from '../../src/codecs/index.ts';
import { type DiscoveryClient, PeerDiscovery } from '../../src/peer/index.ts';
import { ManualClock } from '../support/fakes/manual-clock.ts';
import { CLUSTER, recordingLogger, silentLogger } from './peer-fixture.ts';

const member = (actor: number, address: string): Member => ({
  actor: actorId(actor),
  instance: String(actor).repeat(32),
  address,
});
const toProto = ({ actor, instance, address }: Member): proto.Member => ({
  actorId: actor,
  instanceId: instance,
  address,
});

const answer = (self: Member, members: readonly Member[], clusterId = CLUSTER): proto.IntroduceResponse => ({
  self: toProto(self),
  clusterId,
  clusterMembers: members.map(toProto),
  peerAddresses: [],
  known: [],
  promised: [],
  protocolVersion: 1,
  highestVersion: 2,
  withoutAddresses: [],
  migratedKeys: [],
});

interface Searching {
  readonly asked: string[];
  readonly found: string[];
  missing: readonly Member[];
  readonly search: PeerDiscovery;
  /** Advances the clock by one search interval and lets the round finish. */
  round(): Promise<void>;
}

function searching(
  answers: Readonly<Record<string, proto.IntroduceResponse>>,
  missing: readonly Member[],
  logger = silentLogger,
): Searching {
  const clock = new ManualClock();
  const asked: string[] = [];
  const found: string[] = [];
  const discovery: DiscoveryClient = {
    introduce: async (address) => {
      asked.push(address);
      const said = answers[address];
      if (said === undefined) throw new FlotillaError('UNREACHABLE', 'connection refused');
      return said;
    },
    join: () => Promise.reject(new Error('no node joins')),
    keep: () => undefined,
  };
  const search = new PeerDiscovery({
    self: member(1, 'here:1'),
    clusterId: CLUSTER,
    missing: () => state.missing,
    linked: () => ['b:1'],
    peerAddresses: ['a:1'],
    onFound: ({ actor, address }) => void found.push(`${actor} ${address}`),
    clock,
    logger,
    discovery,
  });
  const state: Searching = {
    asked,
    found,
    missing,
    search,
    round: async () => {
      clock.stall(LIMITS.memberSearchMs);
      clock.runTimers();
      for (let turns = 0; turns < 5; turns++) await turn();
    },
  };
  search.start();
  return state;
}

const TWO = member(2, 'two:1');
const THREE = member(3, 'three:1');

test('queries the peer addresses while a member is unreachable and reports the addresses found', async () => {
  const state = searching({ 'b:1': answer(member(2, 'new-two:1'), [THREE]) }, [TWO, THREE]);
  await state.round();
  assert.deepEqual(state.asked, ['a:1', 'b:1']);
  assert.deepEqual(state.found, ['3 three:1', '2 new-two:1'], 'an unreachable address is skipped');
  await state.round();
  assert.equal(state.asked.length, 4, 'the search is repeated');
  state.missing = [];
  await state.round();
  assert.equal(state.asked.length, 4, 'no search while no member is missing');
});

test('ignores a node of another cluster and logs a warning once', async () => {
  const { logger, lines } = recordingLogger('warn');
  const state = searching({ 'a:1': answer(TWO, [THREE], 'f'.repeat(32)) }, [TWO], logger);
  for (let round = 0; round < 2; round++) await state.round();
  assert.deepEqual(state.found, []);
  assert.deepEqual(lines, ['ignoring a --peer-addr node that belongs to another cluster']);
});

test('sends no requests after it is stopped', async () => {
  const state = searching({}, [TWO]);
  state.search.stop();
  await state.round();
  assert.deepEqual(state.asked, []);
});
