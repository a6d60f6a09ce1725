import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CounterSet, counter, finish, logIndex, present } from '../../src/base/index.ts';
import { compileErasureSelector, compressBody, sealRecord } from '../../src/codecs/index.ts';
import { Removal } from '../../src/state-machines/stream/index.ts';
import { BlankCheck } from '../../src/stream/erasure/blank-check.ts';
import { HiddenEvents } from '../../src/stream/erasure/hidden-events.ts';
import { asRestored, findingBlanks, purgeRecord } from '../../src/stream/erasure/purged-record.ts';
import { UNSLICED } from '../../src/stream/index.ts';
import { batch, TestCluster } from '../support/fakes/test-cluster.ts';

/** One compressed batch of five events. The second and then the fourth are erased. */
async function withErasures() {
  const cluster = new TestCluster();
  await cluster.elect(1);
  const stream = cluster.stream(1);
  const { group } = stream;
  const [{ index }] = await Promise.all([stream.submit(compressBody(batch(5, 100_000))), cluster.propagateCommit()]);
  const record = present((await group.read(index, index, 1))[0], 'the batch is stored');
  for (const id of ['2.1', '4.1']) {
    const request = { selector: compileErasureSelector({ ids: [id] }), account: '', reason: '' };
    await Promise.all([stream.eraser.erase(request), cluster.advance(100)]);
  }
  const purged = (counters: number[], from = record) =>
    purgeRecord(from, Removal.NONE.with(CounterSet.of(counters)).before(stream.state.erasureIndex));
  return { group, record, purged };
}

test('hiding events in a large batch takes many time slices, which concurrent reads share', async () => {
  const { group, record } = await withErasures();
  let yields = 0;
  const slices = { isDue: true, next: async () => void yields++ };
  const redaction = present(await new HiddenEvents(group, undefined, slices, () => undefined).current(), 'hidden');
  const [[one], [other]] = await Promise.all([redaction.apply([record]), redaction.apply([record])]);
  assert.ok(one !== undefined && one === other && yields > 15, `${yields} slices`);
  assert.equal(finish(findingBlanks(one)).join(' '), '2,2 4,4');
  assert.equal(group.cachedRecordOf(counter(1)), undefined);
});

test('a blank that no erasure lists is reported once, unless it came with a restore', async () => {
  const { group, record, purged } = await withErasures();
  const check = new BlankCheck(group, UNSLICED);
  const { payload } = purged([1]);
  const before = { ...record, index: logIndex(record.index - 1), nextCounter: record.firstCounter };
  const resealed = sealRecord(before, { ...record, payloadBytes: payload.byteLength }, (bytes) => bytes.set(payload));
  await check.add([record, purged([2, 4]), purged([2], asRestored(purged([1]))), purged([2], resealed)]);
  assert.deepEqual(await check.takeUnlisted(), []);
  await check.add([purged([2, 3, 4])]);
  assert.deepEqual(await check.takeUnlisted(), [[3, 3]]);
  await check.add([purged([2, 3, 4])]);
  assert.deepEqual([await check.takeUnlisted(), check.lost], [[], [[3, 3]]]);
});
