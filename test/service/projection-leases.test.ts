import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex, unrestricted, VERSION_4, VERSION_5 } from '../../src/base/index.js';
import { changedProjections, decodeProjectionChange, type Projection } from '../../src/machine/stream/index.js';
import { type Feature, versionHas } from '../../src/operations/index.js';
import { ProjectionLeases } from '../../src/service/projections/projection-leases.js';
import { Projections } from '../../src/stream/projections/projections.js';

const HOUR_MS = 3_600_000;

/** A projection as release 0.2.0 stores it. */
const STORED: Projection = {
  name: 'p',
  filter: { globs: [], exclude: [], types: [], where: [], ignoreCase: false },
  incarnation: 'i',
  generation: 1,
  pending: '',
  checkpoint: '',
  epoch: 2,
  instance: 'old',
  leaseMs: HOUR_MS,
};

function leaderOf(isSecured = true) {
  const machine: { projections: readonly Projection[] } = { projections: [STORED] };
  const keys = ['first', 'second'].map((name) => ({ name, hash: name, permissions: [], createdMs: 1 }));
  const world = { nowMs: 0, version: VERSION_4 as number, index: 2, accounts: { apiKeys: keys, users: [] } };
  const execute = async ({ payload }: { payload: Uint8Array }) => {
    const index = logIndex(++world.index);
    machine.projections = changedProjections(machine.projections, decodeProjectionChange(payload), index);
    return { index };
  };
  const group = { self: 1, term: 1, state: { machine }, execute };
  const stream = { projections: new Projections({ group, clock: { nowMs: () => world.nowMs } } as never) };
  const cluster = {
    state: world.accounts,
    has: (feature: Feature) => versionHas(world.version, feature),
    group: { confirmReadIndex: async () => undefined },
  };
  const stored = (): Projection => machine.projections[0] ?? assert.fail();
  const callBy = async (key: string): Promise<ProjectionLeases> => {
    const options = { view: () => ({ cluster }) as never, isSecured };
    const leases = new ProjectionLeases(stream as never, unrestricted(`API key ${key}`), options);
    await leases.checkOwners([stored()]);
    return leases;
  };
  return { world, group, stored, callBy };
}

test('an unrenewed lease with an unknown owner expires early, but only in a secured cluster', async () => {
  for (const isSecured of [true, false]) {
    const { world, stored, callBy } = leaderOf(isSecured);
    const standby = await callBy('second');
    assert.equal(standby.isLeased(stored()), true);
    world.nowMs += LIMITS.projectionUnownedLeaseMs;
    assert.equal(standby.isLeased(stored()), !isSecured);
  }
});

test('before version 5, the leader remembers the owner without storing it', async () => {
  const { world, stored, callBy } = leaderOf();
  const holder = await callBy('first');
  await holder.assign(stored(), 'new', HOUR_MS);
  await holder.claim(stored());
  assert.deepEqual(stored(), { ...STORED, instance: 'new', epoch: 3 });
  world.nowMs += HOUR_MS / 2;
  assert.equal((await callBy('second')).isOwn(stored(), 'new'), false);
  assert.equal((await callBy('second')).isLeased(stored()), true);
  world.accounts.apiKeys.shift();
  assert.equal((await callBy('second')).isLeased(stored()), false);
  await assert.rejects(callBy('first'), { code: 'UNAUTHENTICATED' });
});

test('renewing a lease that has no stored owner records the renewing account and keeps the epoch', async () => {
  const { world, group, stored, callBy } = leaderOf();
  world.version = VERSION_5;
  const holder = await callBy('first');
  assert.equal(holder.isOwn(stored(), 'old'), true);
  await holder.claim(stored());
  group.term++;
  assert.equal(stored().epoch, STORED.epoch);
  assert.equal((await callBy('second')).isOwn(stored(), 'old'), false);
  assert.equal((await callBy('first')).isOwn(stored(), 'old'), true);
});
