import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { withStorage } from '../../bench/aged/history.ts';
import { MAIL_GROUP, REFUNDS, REVENUE_PROJECTION, Shop } from '../../bench/aged/shop.ts';
import { writeAgedStore } from '../../bench/aged/store.ts';
import { FlotillaClient } from '../../src/client/index.ts';
import { eventsOf, type LogRecord, partsOf } from '../../src/codecs/index.ts';
import { PROGRESS_FLAG } from '../../src/event/index.ts';
import { open } from '../../src/node/index.ts';
import { verifyNode } from '../../src/offline/index.ts';
import { StreamMachine } from '../../src/state-machines/stream/index.ts';
import { readAll, scratchDirectory, segmentsPath } from '../storage/fixture.ts';
import { until } from '../support/until.ts';

const SEGMENT_BYTES = 1024 * 1024;
const shop = new Shop(120);

const logOf = (dataDir: string): Promise<LogRecord[]> => withStorage(dataDir, SEGMENT_BYTES, readAll);

/** Runs the shop's first commands through a client, a worker and a projection. Each waits for its consumer. */
async function runShop(t: TestContext, dataDir: string, commands: number): Promise<void> {
  // Asking the node for a checkpoint would make it write another kind of record, so watch its state instead.
  const applied = t.mock.method(StreamMachine.prototype, 'apply').mock;
  const checkpoint = (): string =>
    (applied.calls.at(-1)?.this as StreamMachine | undefined)?.projections[0]?.checkpoint ?? '';
  await using store = await open({ dataDir, port: 0 });
  await using client = new FlotillaClient({ hosts: store.address });
  const stop = new AbortController();
  const group = client.group(MAIL_GROUP.name, { glob: MAIL_GROUP.glob });
  const projection = client.projection(REVENUE_PROJECTION.name, { glob: REVENUE_PROJECTION.glob });
  let at = 0;
  await group.create();
  const consumers = [
    group.run((job) => (shop.command(at).isParked ? job.park(MAIL_GROUP.parkReason) : undefined), {
      signal: stop.signal,
    }),
    projection.run(() => undefined, { signal: stop.signal }),
  ];
  for (let jobs = 0; at < commands; at++) {
    const { event, idempotencyKey, kind } = shop.command(at);
    const { firstId } = await client.append([event], { idempotencyKey });
    if (kind === 'paid') await until('the checkpoint is stored', () => checkpoint() >= firstId);
    if (kind === 'placed') jobs++;
    await until('the job is settled', () =>
      group.info().then(({ acknowledged, parked }) => acknowledged + parked === jobs),
    );
  }
  stop.abort();
  await Promise.all(consumers);
}

const partsIn = (log: LogRecord[]) => log.filter(({ kind }) => kind === 'events').map(partsOf);

/** The keys and events of each entry, without times and random ids. */
function appendsIn(log: LogRecord[]): unknown[] {
  const entries = partsIn(log).map((parts) => parts.filter(({ header }) => header.flags !== PROGRESS_FLAG));
  return entries
    .filter((parts) => parts.length > 0)
    .map((parts) =>
      parts.map((part) => {
        const { timestampMs: _, bodyChecksum: __, producer, ...header } = part.header;
        const parkedAt = header.count > 0 ? eventsOf(part)[0]?.metadata?.get('parked-timestamp') : undefined;
        return {
          header,
          hasProducer: producer > 0,
          body: Buffer.from(part.body)
            .toString('latin1')
            .replace(parkedAt ?? '', ''),
        };
      }),
    );
}

/** The distinct sets of fields in acknowledgements and checkpoints, whose number and values depend on timing. */
function progressFieldsIn(log: LogRecord[]): Set<string> {
  const parts = partsIn(log)
    .flat()
    .filter(({ header }) => header.flags === PROGRESS_FLAG);
  return new Set(
    parts.map(({ body }) =>
      String(
        Buffer.from(body)
          .toString()
          .match(/"\w+":/g),
      ),
    ),
  );
}

test('the generated store', async (t) => {
  const dataDir = await scratchDirectory(t);
  await writeAgedStore(dataDir, { commands: shop.commands, segmentBytes: 16 * 1024 });

  await t.test('has small segments, and passes verification', async () => {
    assert.ok(readdirSync(segmentsPath(dataDir)).length > 4);
    assert.deepEqual((await verifyNode({ dataDir, actor: 1 })).damages, []);
  });

  await t.test('has the same log entries as real commands', async () => {
    const realDir = await scratchDirectory(t);
    await runShop(t, realDir, 12);
    const [real, generated] = [await logOf(realDir), await logOf(dataDir)];
    assert.deepEqual(appendsIn(generated).slice(0, 13), appendsIn(real));
    assert.deepEqual(progressFieldsIn(generated), progressFieldsIn(real));
  });

  await t.test('has every kind of content, and remembers its keys', async () => {
    assert.ok((await logOf(dataDir)).some(({ kind }) => kind === 'attributed-snapshot'));
    await using store = await open({ dataDir });
    const { client } = store;
    const count = async (items: AsyncIterable<unknown>): Promise<number> => {
      const all = [];
      for await (const item of items) all.push(item);
      return all.flat().length;
    };
    const { acknowledged, parked } = await client.group(MAIL_GROUP.name).info();
    const { event, idempotencyKey } = shop.command(0);
    const found = {
      acknowledged,
      parked,
      notErased: await count(client.read({ glob: '/orders/**' })),
      ofCustomer: await count(client.read({ tags: [shop.sampleTag] })),
      refunds: await count(client.read({ glob: '/orders/*/refunded' })),
      typedRefunds: await count(client.read({ types: ['orders.refunded'] })),
      withAddedTag: await count(client.read({ tags: ['currency:EUR'] })),
      scheduled: await count(client.scheduled()),
      isDuplicate: (await client.append([event], { idempotencyKey })).isDuplicate,
    };
    assert.deepEqual(found, {
      acknowledged: 39,
      parked: 1,
      notErased: 114,
      ofCustomer: 6,
      refunds: REFUNDS,
      typedRefunds: REFUNDS / 2,
      withAddedTag: 1,
      scheduled: 1,
      isDuplicate: true,
    });
  });
});
