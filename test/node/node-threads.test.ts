import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { threadPoolOf } from '../../src/node/threads/node-threads.ts';
import { createMetrics } from '../../src/telemetry/index.ts';

const MiB = 2 ** 20;

test('the default number of threads fits the cores and the memory, but --threads overrides it', async (context) => {
  const { mock } = context;
  const threadsWith = async (limitBytes, { cores = 16, machineBytes = 65_536 * MiB, ...options } = {}) => {
    const metrics = createMetrics();
    const limit = mock.method(metrics.threads.limit, 'set');
    mock.method(process, 'constrainedMemory', () => limitBytes);
    mock.method(os, 'availableParallelism', () => cores);
    mock.method(os, 'totalmem', () => machineBytes);
    syncBuiltinESMExports();
    try {
      const config = { cacheBytes: LIMITS.cacheBytes, ...options };
      void threadPoolOf({ config, metrics, logging: { logger: () => ({ warn: assert.fail }) } }).close();
      return limit.mock.calls[0].arguments[0];
    } finally {
      mock.reset();
      syncBuiltinESMExports();
      metrics.close();
    }
  };
  assert.equal(await threadsWith(512 * MiB), 2);
  assert.equal(await threadsWith(256 * MiB), 1);
  assert.equal(await threadsWith(1024 * MiB), 8);
  assert.equal(await threadsWith(1024 * MiB, { cores: 3 }), 3);
  assert.equal(await threadsWith(1024 * MiB, { cacheBytes: 256 * MiB }), 4);
  assert.equal(await threadsWith(512 * MiB, { threads: 6 }), 6);
  for (const unlimited of [undefined, 0, 2 ** 64]) {
    assert.equal(await threadsWith(unlimited), 8);
    assert.equal(await threadsWith(unlimited, { machineBytes: 512 * MiB }), 2);
  }
});
