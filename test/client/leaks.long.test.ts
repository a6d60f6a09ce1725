/** Tests that a client leaks no connections, timers, listeners or memory, on either side of the connection. */
import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { afterEach, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { LIMITS } from '../../src/base/index.ts';
import { type Event, FlotillaClient, type FlotillaError } from '../../src/client/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { collectGarbage } from '../../src/platform/index.ts';
import { FakeLog } from '../support/fakes/fake-log.ts';
import { FakeNode } from '../support/fakes/fake-node.ts';
import { openResources, untilReleased } from '../support/open-resources.ts';
import { until } from '../support/until.ts';

const cleanups: (() => Promise<void>)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

async function startNode(events = 3): Promise<FakeNode> {
  const log = new FakeLog();
  for (let position = 0; position < events; position++)
    log.append(packBody([{ namespace: '/a', data: Buffer.from('1') }]), 1);
  const node = await new FakeNode(1, log).start();
  cleanups.push(() => node.kill());
  return node;
}

/** Starts tails that have caught up and are waiting for new events. */
async function startTails(client: FlotillaClient, count: number): Promise<Promise<unknown>[]> {
  const tails = Array.from({ length: count }, () => client.tail({ startAfter: '2.1' }));
  for (const tail of tails) await tail.next();
  return tails.map((tail) => tail.next().catch((error: FlotillaError) => error.code));
}

test('closing a client releases the resources of many tails and a producer after an outage', async () => {
  const node = await startNode();
  const before = openResources();
  const client = new FlotillaClient({ hosts: node.address });
  const tails = await startTails(client, 20);
  await client.produce({ namespace: '/a' });
  const standing = openResources();
  let attempts = 0;
  const read = client.tail({ onReconnect: () => attempts++ });
  for (let counter = 1; counter <= 4; counter++) await read.next();
  const waiting = read.next();
  const { port } = node;
  await node.kill();
  const appended = client.produce({ namespace: '/a' });
  await until('the tail has retried several times', () => attempts >= 5);
  await node.start(port);
  assert.equal((await waiting).value?.counter, 5);
  await appended;
  // The failed connection attempts must not have left any handles open.
  const again = {
    ...standing,
    sockets: (standing['sockets'] ?? 0) + 2,
    TCPSocketWrap: (standing['TCPSocketWrap'] ?? 0) + 2,
  };
  await untilReleased(again);
  await Promise.all([client.close(), read.return()]);
  await Promise.all(tails);
  await untilReleased(before);
});

test('a client that is closed during an outage releases everything and does not reconnect', async () => {
  const node = await startNode();
  const client = new FlotillaClient({ hosts: node.address });
  const tails = await startTails(client, 20);
  const { port } = node;
  await node.kill();
  const before = openResources();
  const reads = node.reads.length;
  await client.close();
  assert.deepEqual(new Set(await Promise.all(tails)), new Set(['CANCELLED']));
  await untilReleased(before);
  await node.start(port);
  await untilReleased({
    ...before,
    TCPServerWrap: (before['TCPServerWrap'] ?? 0) + 1,
    sockets: (before['sockets'] ?? 0) + 1,
  });
  assert.equal(node.reads.length, reads);
});

test("a read removes its listener from the caller's signal, however it ends", async () => {
  const node = await startNode();
  const client = new FlotillaClient({ hosts: node.address, connectTimeoutMs: 200 });
  cleanups.push(() => client.close());
  const program = new AbortController();
  const { signal } = program;
  const listeners = (): number => getEventListeners(signal, 'abort').length;
  for await (const event of client.read({ signal })) assert.equal(event.namespace, '/a');
  for await (const event of client.tail({ signal })) if (event.counter === 2) break;
  await client
    .readBatches({ signal, tail: true })
    .next()
    .then(() => undefined);
  const left = client.readBatches({ signal });
  await left.next();
  await left.return();
  await assert.rejects(client.read({ signal, glob: '/foo**' }).next());
  await assert.rejects(client.namespaces('/foo**', { signal }).next());
  client.tail({ signal });
  // Only the read that was started but neither finished nor returned keeps its listener.
  await until('the finished reads have removed their listeners', () => listeners() === 1);
  await client.close();
  await until('closing the client has removed the last listener', () => listeners() === 0);
  await node.kill();
  const other = new FlotillaClient({ hosts: node.address, connectTimeoutMs: 200 });
  await assert.rejects(other.read({ signal }).next(), { code: 'UNREACHABLE' });
  await other.close();
  assert.equal(listeners(), 0);
});

/** Set LEAK_ROUNDS=1000 for a longer run. */
const ROUNDS = Number(process.env['LEAK_ROUNDS'] ?? 100);
/** The allowed average heap growth per call. Smaller than a client or a connection. */
const LEAKED_BYTES_MAX = 4096;

const BATCHES = 5000;
/** The allowed heap growth per batch. Smaller than any object that tracks an in-flight batch. */
const BATCH_LEAKED_BYTES_MAX = 48;

test('a producer leaks no memory over tens of thousands of batches', async () => {
  const node = await startNode(0);
  const client = new FlotillaClient({ hosts: node.address });
  cleanups.push(() => client.close());
  const heapAfter = async (): Promise<number> => {
    for (let sent = 0; sent < BATCHES; sent += LIMITS.clientBatchesInFlight) {
      const calls: Promise<unknown>[] = [];
      for (let batch = 0; batch < LIMITS.clientBatchesInFlight; batch++) {
        calls.push(client.produce({ namespace: '/a', data: 'b' }));
        // Events from one event loop iteration form one batch. Occasionally two iterations are merged.
        await turn();
      }
      await Promise.all(calls);
    }
    assert.ok(node.received.length > BATCHES / 2, `${node.received.length} batches`);
    // Clears the fake node's records so that they do not count as a leak.
    node.received.length = 0;
    node.log.batches.length = 0;
    node.log.forget();
    collectGarbage();
    return process.memoryUsage().heapUsed;
  };
  let left = Number.POSITIVE_INFINITY;
  let before = await heapAfter();
  for (let measured = 0; measured < 5 && left > BATCH_LEAKED_BYTES_MAX; measured++) {
    const after = await heapAfter();
    left = (after - before) / BATCHES;
    before = after;
  }
  assert.ok(left <= BATCH_LEAKED_BYTES_MAX, `each batch leaks ${left} bytes`);
});

test('hundreds of calls of each kind leak no handles or memory', async () => {
  const node = await startNode(8);
  node.batchesPerMessage = 1;
  const lasting = new FlotillaClient({ hosts: node.address });
  cleanups.push(() => lasting.close());
  const { signal } = new AbortController();
  const calls: Record<string, () => Promise<unknown>> = {
    'a client that is opened and closed': async () => {
      const client = new FlotillaClient({ hosts: node.address });
      await client.status();
      await client.close();
    },
    'a read that is aborted': async () => {
      const stop = new AbortController();
      const read = lasting.tail({ signal: stop.signal });
      await read.next();
      stop.abort();
      await drain(read).catch(() => undefined);
    },
    'a read that exits early': async () => {
      for await (const event of lasting.tail({ signal })) if (event.counter > 0) break;
    },
    'a get by id': () => lasting.get('3.1'),
  };
  // Open the pooled connections, which stay open.
  await lasting.get('3.1');
  await drain(lasting.read());
  for (const [what, call] of Object.entries(calls)) {
    const heapAfter = async (count: number): Promise<number> => {
      for (let done = 0; done < count; done += 20) await Promise.all(Array.from({ length: 20 }, call));
      // Clears the fake node's request log so that it does not count as a leak.
      node.reads.length = 0;
      await untilReleased(idle);
      collectGarbage();
      return process.memoryUsage().heapUsed;
    };
    const idle = openResources();
    let left = Number.POSITIVE_INFINITY;
    let before = await heapAfter(ROUNDS);
    // A leak shows in every measurement, unlike heap growth from JIT compilation.
    for (let measured = 0; measured < 5 && left > LEAKED_BYTES_MAX; measured++) {
      const after = await heapAfter(ROUNDS);
      left = (after - before) / ROUNDS;
      before = after;
    }
    assert.ok(left <= LEAKED_BYTES_MAX, `${what} leaks ${left} bytes`);
  }
  assert.equal(getEventListeners(signal, 'abort').length, 0);
});

async function drain(events: AsyncIterable<Event>): Promise<void> {
  for await (const event of events) assert.ok(event.counter > 0);
}
