import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { LIMITS } from '../../src/base/index.ts';
import { planRead } from '../../src/service/read/read-request.ts';
import { Reader, ReadResources } from '../../src/service/read/read-resources.ts';
import { ReadSession } from '../../src/service/read/read-session.ts';
import { until } from '../support/until.ts';
import { readWith, streamOf } from './read-fixture.ts';

const RECORDS = 200;
const SCANS = 50;
const AT_ONCE = LIMITS.scanRecordsBytes / LIMITS.readReservationBytes;

/** Starts scans that match nothing. Their reads of the log hang until they are resumed. */
async function stuckScans(context: TestContext, request: object) {
  const { readChunkBytes, readWaitMs } = LIMITS;
  context.after(() => Object.assign(LIMITS, { readChunkBytes, readWaitMs }));
  Object.assign(LIMITS, { readChunkBytes: 4096, readWaitMs: 1 });
  const batches = Array.from({ length: RECORDS }, (_, at) => ({ namespaces: [`/a/${at}`], movesMs: 0, joins: false }));
  const { stream } = await streamOf(batches);
  // Indexing also reads the log, so it must finish before the reads are counted.
  await stream.index.query(stream.group.state.appliedIndex, () => undefined);
  await until('the index is complete', () => stream.index.lagEvents === 0);
  const [resources, gone] = [new ReadResources(), new AbortController()];
  const hanging: (() => void)[] = [];
  const read = stream.group.read.bind(stream.group);
  const reads = context.mock.method(stream.group, 'read', async (from, to, maxBytes) => {
    await new Promise<void>((resolve) => hanging.push(resolve));
    return await read(from, to, maxBytes);
  });
  const plan = planRead(
    { stream: '', consistency: 'local', filter: { globs: [], where: ['data.total > 0'] }, ...request },
    stream,
  );
  const scans = Array.from({ length: SCANS }, () => {
    const parts = { stream, plan, sink: { send: () => undefined }, onSent: () => undefined };
    return new ReadSession({ ...parts, reader: new Reader(resources, AbortSignal.any([gone.signal])) }).run();
  });
  const outcomes = Promise.all(scans.map((scan) => scan.catch(({ code }) => code)));
  await until('the other scans wait', () => resources.scanRecords.waiters === SCANS - AT_ONCE);
  await turn();
  assert.equal(hanging.length, AT_ONCE);
  reads.mock.mockImplementation(read);
  return { stream, resources, gone, reads, outcomes, resume: () => hanging.map((resume) => resume()) };
}

for (const request of [{}, { backwards: true }, { last: 1 }]) {
  test(`scans take turns without timing out, and short reads pass them: ${JSON.stringify(request)}`, async (t) => {
    const { stream, resources, outcomes, resume } = await stuckScans(t, request);
    assert.deepEqual((await readWith(stream, { limit: 2 }, [], undefined, resources)).counters, [1, 2]);
    t.mock.getter(resources.scanSlices, 'isDue', () => assert.fail('a load waited for the scans'), { times: 1 });
    assert.deepEqual(
      (await readWith(stream, { filter: { globs: ['/a/7'], where: [] } }, [], undefined, resources)).counters,
      [8],
    );
    t.mock.restoreAll();
    resume();
    assert.deepEqual(new Set(await outcomes), new Set([undefined]));
  });

  test(`scans stop and free their memory when their callers have gone: ${JSON.stringify(request)}`, async (t) => {
    const { resources, gone, reads, outcomes, resume } = await stuckScans(t, request);
    gone.abort();
    resume();
    assert.deepEqual(new Set(await outcomes), new Set(['CANCELLED']));
    assert.ok(reads.mock.callCount() <= 2 * AT_ONCE);
    resources.scanRecords.takeMore(LIMITS.scanRecordsBytes - 1);
    assert.ok(resources.scanRecords.isOpen);
  });
}
