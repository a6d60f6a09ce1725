import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex, unrestricted } from '../../src/base/index.ts';
import { refOfKey } from '../../src/service/auth/account-ref.ts';
import { ProjectionLeases } from '../../src/service/projections/projection-leases.ts';
import { changedProjections, decodeProjectionChange, type Projection } from '../../src/state-machines/stream/index.ts';
import { Projections } from '../../src/stream/projections/projections.ts';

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
  const world = { nowMs: 0, index: 2, accounts: { apiKeys: keys, users: [] } };
  const execute = async ({ payload }: { payload: Uint8Array }) => {
    const index = logIndex(++world.index);
    machine.projections = changedProjections(machine.projections, decodeProjectionChange(payload), index);
    return { index };
  };
  const group = { self: 1, term: 1, state: { machine }, execute };
  const stream = { projections: new Projections({ group, clock: { nowMs: () => world.nowMs } } as never) };
  const cluster = {
    state: world.accounts,
    group: { confirmReadIndex: async () => undefined },
  };
  const stored = (): Projection => machine.projections[0] ?? assert.fail();
  const callBy = async (key: string): Promise<ProjectionLeases> => {
    const options = { view: () => ({ cluster }) as never, isSecured };
    const caller = { ...unrestricted(`API key ${key}`), accountRef: refOfKey({ name: key, createdMs: 1 }) };
    const leases = new ProjectionLeases(stream as never, caller, options);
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

test('renewing a lease that has no stored owner records the renewing account and keeps the epoch', async () => {
  const { group, stored, callBy } = leaderOf();
  const holder = await callBy('first');
  assert.equal(holder.isOwn(stored(), 'old'), true);
  await holder.claim(stored());
  group.term++;
  assert.equal(stored().epoch, STORED.epoch);
  assert.equal((await callBy('second')).isOwn(stored(), 'old'), false);
  assert.equal((await callBy('first')).isOwn(stored(), 'old'), true);
});

test('a lease belongs to its account, and ends when that is revoked', async () => {
  const { world, stored, callBy } = leaderOf();
  await (await callBy('first')).assign(stored(), 'new', HOUR_MS);
  world.nowMs += HOUR_MS / 2;
  assert.equal((await callBy('second')).isOwn(stored(), 'new'), false);
  assert.equal((await callBy('second')).isLeased(stored()), true);
  world.accounts.apiKeys.shift();
  assert.equal((await callBy('second')).isLeased(stored()), false);
  await assert.rejects(callBy('first'), { code: 'UNAUTHENTICATED' });
});
