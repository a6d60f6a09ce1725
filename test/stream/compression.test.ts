import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS, logIndex } from '../../src/base/index.ts';
import { batchesOf, compressBody, type LogRecord, packBody, plainSizeOf } from '../../src/codecs/index.ts';
import { compileGlob, isCompressed } from '../../src/event/index.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

test('log entries and chunks of a read are limited by their decompressed size', async () => {
  const cluster = new TestCluster();
  await cluster.elect(1);
  const stream = cluster.stream(1);
  const first = logIndex(stream.group.commitIndex + 1);
  const body = compressBody(packBody([{ namespace: '/a', data: Buffer.alloc(300_000) }]));
  const appended = Promise.all(Array.from({ length: 30 }, () => stream.submit(body)));
  await cluster.propagateCommit();
  await appended;
  for (const backwards of [false, true]) {
    const search = stream.search(compileGlob('/a'), { backwards });
    const records: LogRecord[] = [];
    for (const span = { from: Number(first), to: Number(stream.group.commitIndex) }; span.from <= span.to;) {
      const found = await search.scan(span);
      assert.ok(found.kind === 'records');
      assert.ok(found.records.reduce((sum, record) => sum + plainSizeOf(record), 0) <= 2 * LIMITS.readChunkBytes);
      records.push(...found.records);
      if (backwards) span.to = found.through - 1;
      else span.from = found.through + 1;
    }
    assert.ok(records.every((record) => plainSizeOf(record) <= LIMITS.entryBytes));
    assert.equal(records.flatMap(batchesOf).filter((batch) => isCompressed(batch.body)).length, 30);
  }
});
