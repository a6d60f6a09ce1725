import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { until } from '../../support/until.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { fill, load, securedNode } from './fixture.ts';

const withStream = await securedNode();
const MAX_BYTES = 1024 * 1024;
const LARGE = {
  serialize: (count: number) => ({ count, padding: randomBytes(300_000) }),
  deserialize: ({ count }: { count: number }) => count,
};

test(
  'saves past max-bytes are skipped with a warning, and resume after retention',
  withStream(async ({ client, context }) => {
    const warnings = captureWarnings(context);
    assert.deepEqual((await client.stream()).snapshots, { bytes: 0, maxBytes: null });
    await client.setStream({ maxBytes: MAX_BYTES });
    for (let round = 1; round <= 10; round++) {
      await fill(client, '/a/1', 5);
      assert.equal(await load(client, LARGE), `${5 * Math.max(1, round - 3)} of ${5 * round}`);
    }
    const { events, storedBytes, snapshots } = await client.stream();
    assert.equal(events, 50);
    assert.ok(storedBytes < MAX_BYTES, `${storedBytes} bytes are stored`);
    assert.deepEqual([Math.floor((snapshots?.bytes ?? 0) / 300_000), snapshots?.maxBytes], [3, MAX_BYTES]);
    assert.equal(warnings.length, 1);
    assert.match(warnings[0] ?? '', /count@1 was not saved: .* size limit/);

    for (let round = 0; round < 3; round++) await client.produce({ namespace: '/bulk', data: randomBytes(400_000) });
    await until('retention has removed events', async () => (await client.stream()).events === 2);
    await fill(client, '/a/1', 5);
    assert.deepEqual([await load(client, LARGE), await load(client, LARGE)], ['5 of 5', '0 of 5']);
  }),
);
