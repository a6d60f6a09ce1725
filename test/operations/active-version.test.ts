import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SupportedVersions } from '../../src/node/supported-versions.ts';
import { BASELINE } from '../../src/operations/index.ts';

test('the active version never decreases, and notifies each listener once its feature is active', () => {
  const versions = new SupportedVersions({ lowest: 1, highest: 10 }, { info: () => undefined });
  const notified: number[] = [];
  for (const feature of [BASELINE, { version: 10, name: 'a later feature' }])
    versions.whenActive(feature, () => notified.push(feature.version));
  const seen = [8, 9, 8, 9, 10].map((version) => {
    versions.follow(version);
    return [versions.current, notified.length];
  });
  assert.deepEqual(seen.flat(), [8, 0, 9, 1, 9, 1, 9, 1, 10, 2]);
  versions.whenActive(BASELINE, () => notified.push(0));
  assert.deepEqual(notified, [9, 10, 0]);
});
