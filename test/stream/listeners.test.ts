import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { compileFilter, packBody } from '../../src/codecs/index.ts';
import type { Listener, ListenerDelivery, Stream } from '../../src/stream/index.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

const DATA = Buffer.alloc(LIMITS.publishedBytes / 2);
/** The number of two-event batches that fit in the listener buffer. */
const KEPT = Math.floor(LIMITS.listenerBufferBytes / LIMITS.publishedBytes) - 1;

function publish({ listeners }: Stream, name: number): Promise<boolean> {
  const events = ['a', 'b'].map((folder) => ({ namespace: `/${folder}/${name}`, data: DATA }));
  return listeners.deliver({ body: packBody(events), timestampMs: name });
}

/** Drains a listener, and returns the namespaces that it received and the number of dropped events. */
async function takeAll(listener: Listener): Promise<readonly [names: string[], dropped: number]> {
  let end = (): void => undefined;
  const stored = new Promise<void>((resolve) => {
    end = resolve;
  });
  const heard: ListenerDelivery[] = [];
  const taking = (async () => {
    for await (const part of listener.until(stored, () => undefined)) heard.push(part);
  })();
  await new Promise((resolve) => setImmediate(resolve));
  end();
  await taking;
  const events = heard.flatMap((part) => part.events);
  return [events.map(({ namespace }) => namespace), heard.reduce((sum, { dropped }) => sum + dropped, 0)];
}

const namesFrom = (folder: string, first: number, last: number): string[] =>
  Array.from({ length: last - first + 1 }, (_, position) => `/${folder}/${first + position}`);

test("a full buffer drops the oldest batches and reports each listener's number of missed events", async () => {
  const stream = new TestCluster({ founders: [1] }).stream(1);
  assert.equal(await publish(stream, 0), false, 'there is no listener');
  const [all, some] = [compileFilter({}), compileFilter({ globs: ['/b/*'] })];
  const last = KEPT + 10;
  await stream.listeners.with(all, (slow) =>
    stream.listeners.with(some, async (quick) => {
      for (let name = 1; name <= last; name++) {
        assert.equal(await publish(stream, name), true);
        if (name <= 5) assert.deepEqual(await takeAll(quick), [[`/b/${name}`], 0]);
      }
      assert.deepEqual(await takeAll(quick), [namesFrom('b', last - KEPT + 1, last), last - KEPT - 5]);
      const [names, dropped] = await takeAll(slow);
      assert.deepEqual(
        names,
        namesFrom('a', last - KEPT + 1, last).flatMap((name) => [name, name.replace('a', 'b')]),
      );
      assert.equal(dropped, 2 * (last - KEPT));
      assert.deepEqual(await takeAll(slow), [[], 0], 'drops are reported once');
    }),
  );
  assert.equal(await publish(stream, 0), false, 'all listeners are gone');
});

test('batches that no listener still needs are released from the buffer', async () => {
  const stream = new TestCluster({ founders: [1] }).stream(1);
  const everything = compileFilter({});
  await stream.listeners.with(everything, async (slow) => {
    await publish(stream, 1);
    await stream.listeners.with(compileFilter({ types: ['none'] }), async () => undefined);
    await stream.listeners.with(everything, async (quick) => {
      for (let name = 2; name <= KEPT; name++) await publish(stream, name);
      await takeAll(quick);
    });
    assert.deepEqual((await takeAll(slow))[1], 0);
    for (let name = 1; name <= KEPT; name++) await publish(stream, name);
    assert.deepEqual((await takeAll(slow))[1], 0, 'consumed batches use no space');
  });
});
