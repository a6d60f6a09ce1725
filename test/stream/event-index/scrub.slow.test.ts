import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { groupId } from '../../../src/base/index.ts';
import { FlotillaClient } from '../../../src/client/index.ts';
import { resolveConfig } from '../../../src/node/config/index.ts';
import { startNode } from '../../../src/node/node-supervisor.ts';
import { verifyNode } from '../../../src/offline/index.ts';
import type { LevelStorage } from '../../../src/storage/index.ts';
import type { StoredIndexFolder } from '../../../src/storage/index-files/index.ts';
import { createLogging, createMetrics } from '../../../src/telemetry/index.ts';
import { textOf } from '../../offline/rescue-fixture.ts';
import { afterwards, scratchDirectory } from '../../storage/fixture.ts';
import { flipBit } from '../../support/faults/bit-flips.ts';
import { until } from '../../support/until.ts';

const flipMiddle = (path: string): void => flipBit(path, statSync(path).size >> 1);
const FAULTS: [string, (path: string) => void][] = [
  ['.manifest', (path) => flipBit(path, 100)],
  ['.part', flipMiddle],
  ['.part', (path) => truncateSync(path, 1000)],
  ['.part', (path) => rmSync(path)],
];

test('the scrub rebuilds an unused corrupt index, and offline verification reports one', async (context) => {
  const dataDir = await scratchDirectory(context);
  const flags = { 'data-dir': dataDir, port: '0', 'http-port': '0', 'watchdog-timeout': '0', log: 'silent' };
  const resolved = await resolveConfig({
    flags: { ...flags, 'segment-bytes': '1MiB' },
    env: {},
    readFile: (path) => readFileSync(path, 'utf8'),
  });
  assert.ok('config' in resolved);
  const { actor, logLevels: levels, logDestination: destination } = resolved.config;
  const logging = createLogging({ levels, destination, actor, onDrop: () => undefined });
  const node = await startNode(resolved.config, logging, createMetrics());
  const client = new FlotillaClient({ hosts: node.address });
  const stop = (): Promise<unknown> => client.close().then(() => node.stop('the test is over'));
  afterwards(context, async () => void (await stop()));
  await client.produce({ namespace: '/a/0', data: 'first' });
  const { storage }: { storage: LevelStorage } = Reflect.get(node, 'run');
  // The test runs the index's part of the scrub itself.
  await Reflect.get(storage, 'scrubber').stop();
  const findings: string[] = [];
  const folder = storage.group(groupId(1)).indexFolder as StoredIndexFolder;
  const scrub = () => folder.scrub(async () => undefined, { fileDamaged: (_, reason) => findings.push(reason) });
  for (let batch = 0; batch < 30; batch++) {
    const events = Array.from({ length: 400 }, (_, at) => ({ namespace: `/a/${at}`, data: textOf(`${batch} ${at}`) }));
    await Promise.all([scrub(), ...events.map((event) => client.produce(event))]);
  }
  const index = node.streams?.get(groupId(1))?.index ?? assert.fail();
  const directory = join(dataDir, 'node-1', 'groups', '1', 'index');
  const built = () =>
    until(
      'the index is built',
      () => index['indexer'].tree !== undefined && index.lagEvents === 0 && index['indexer'].tasks.size === 0,
    );
  const fileOf = (suffix: string): string =>
    join(directory, readdirSync(directory).find((name) => name.endsWith(suffix)) ?? assert.fail(suffix));

  for (const [round, [suffix, inject]] of FAULTS.entries()) {
    await built();
    await scrub();
    assert.equal(findings.length, round, findings.join());
    inject(fileOf(suffix));
    // Skips the pause between repeated rebuilds.
    Reflect.set(index['indexer'].status.indexing, 'corruptions', 0);
    await scrub();
    assert.equal(findings.length, round + 1);
  }
  await built();
  await stop();
  assert.deepEqual((await verifyNode({ dataDir, actor: 1 })).notes, []);
  flipMiddle(fileOf('.part'));
  const { damages, notes } = await verifyNode({ dataDir, actor: 1 });
  assert.deepEqual(damages, []);
  assert.match(notes.join(), /the index in .* is corrupt .* no events are lost/);
});
