import assert from 'node:assert/strict';
import { test } from 'node:test';
import { restoredCopy, securedNode } from '../derived/fixture.ts';

const withStream = await securedNode();

test(
  'the schedule of a restored copy stays paused if it is set with another owner, event or timing',
  withStream(async (fixture) => {
    const definition = { everyMs: 3_600_000, event: { namespace: '/reports/due' } };
    await fixture.client.recurring('report').set(definition);
    const { name } = await (await restoredCopy(fixture)).stream();
    await using staging = (await fixture.connectWith({ actions: ['admin'] })).forStream(name);
    const schedule = staging.recurring('report');
    for (const change of [{}, { event: { namespace: '/reports/other' } }, { everyMs: 7_200_000 }])
      assert.equal((await schedule.set({ ...definition, ...change })).pausedReason, 'restored');
    await schedule.resume();
    assert.equal((await schedule.info()).pausedReason, undefined);
  }),
);
