import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SupportedVersions } from '../../src/node/supported-versions.ts';
import { BASELINE } from '../../src/operations/index.ts';

test('the active version never decreases, and notifies each listener once its feature is active', () => {
  const versions = new SupportedVersions({ lowest: 1, highest: 11 }, { info: () => undefined });
  const notified: number[] = [];
  for (const feature of [BASELINE, { version: 11, name: 'a later feature' }])
    versions.whenActive(feature, () => notified.push(feature.version));
  const seen = [9, 10, 9, 10, 11].map((version) => {
    versions.follow(version);
    return [versions.current, notified.length];
  });
  assert.deepEqual(seen.flat(), [9, 0, 10, 1, 10, 1, 10, 1, 11, 2]);
  versions.whenActive(BASELINE, () => notified.push(0));
  assert.deepEqual(notified, [10, 11, 0]);
});
