import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  DESCRIPTORS_PER_DATABASE,
  DESCRIPTORS_PER_THREAD,
  descriptorBudget,
  RESERVED_DESCRIPTORS,
} from '../../src/base/index.ts';

test('each category of file descriptors gets a nonzero share, and the shares fit within the limit', () => {
  for (const wanted of [256, 257, 512, 1024, 4096, 20_000, 2 ** 20]) {
    const { limit, ...shares } = descriptorBudget(wanted);
    const { databases, threads, peerConnections, probes, spareConnections, ...single } = shares;
    const multiple =
      DESCRIPTORS_PER_DATABASE * databases +
      DESCRIPTORS_PER_THREAD * (threads - 1) +
      2 * (peerConnections + probes + spareConnections);
    assert.ok(Object.values(single).reduce((sum, each) => sum + each, RESERVED_DESCRIPTORS + multiple) <= limit);
    assert.ok(Math.min(...Object.values(shares)) >= 1);
  }
});
