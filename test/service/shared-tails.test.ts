import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import { packBody } from '../../src/codecs/index.ts';
import { compileNamespaces, type Event } from '../../src/event/index.ts';
import { ResponseSender, UnsentResponses } from '../../src/grpc-transport/server.ts';
import { planRead } from '../../src/service/read/read-request.ts';
import { Reader, ReadResources } from '../../src/service/read/read-resources.ts';
import { ReadSession } from '../../src/service/read/read-session.ts';
import { until } from '../support/until.ts';
import { streamOf } from './read-fixture.ts';

interface TailOptions {
  readonly globs?: readonly string[];
  /** The globs that the caller is permitted to read. */
  readonly scope?: readonly string[];
  readonly onEvents?: () => Promise<void> | undefined;
  readonly whenOpen?: () => Promise<void> | undefined;
}

/**
 * Creates a stream in which `/a` has the odd counters and `/b` the even ones. Returns functions to tail it and append.
 */
async function tailedStream(context: TestContext) {
  const { cluster, stream } = await streamOf([], 2 ** 24);
  const readResources = new ReadResources();
  const tail = ({ globs, scope, onEvents = () => undefined, whenOpen = () => undefined }: TailOptions = {}) => {
    const arrays: (readonly Event[])[] = [];
    const stop = new AbortController();
    const within = scope && { ...compileNamespaces({ globs: scope }), globs: scope };
    const session = new ReadSession({
      stream,
      plan: planRead({ stream: '', consistency: 'local', tail: true, filter: { globs } }, stream, within),
      reader: new Reader(readResources, stop.signal),
      sink: { send: (part) => (part.kind === 'events' && arrays.push(part.events) ? onEvents() : undefined), whenOpen },
      onSent: () => undefined,
    });
    const ended = assert.rejects(session.run(), { code: 'CANCELLED' });
    const leave = (): Promise<void> => {
      stop.abort();
      return ended;
    };
    context.after(leave);
    const hasAll = async (isWanted = (_: number) => true): Promise<void> => {
      const expected = Array.from({ length: stream.state.nextCounter - 1 }, (_, at) => at + 1).filter(isWanted);
      await until('a tail has all events', async () => {
        if (arrays.flat().length < expected.length) await cluster.advance(10);
        return arrays.flat().length >= expected.length;
      });
      assert.deepEqual(
        arrays.flat().map(({ id }) => id.counter),
        expected,
      );
    };
    return { arrays, hasAll, leave };
  };
  const append = async (bytes = 1): Promise<void> => {
    void stream.submit(packBody(['/a', '/b'].map((namespace) => ({ namespace, data: Buffer.alloc(bytes) }))));
    await cluster.settle();
  };
  return { tail, append };
}

const many = <Each>(make: () => Each): Each[] => Array.from({ length: 10 }, make);

test('tails share events only if they have the same filter and permission scope', async (context) => {
  const { tail, append } = await tailedStream(context);
  const [all, odd, even] = [many(tail), many(() => tail({ globs: ['/a'] })), many(() => tail({ scope: ['/b'] }))];
  for (let round = 0; round < 3; round++) {
    await append();
    for (const { hasAll } of all) await hasAll();
    for (const { hasAll } of odd) await hasAll((counter) => counter % 2 === 1);
    for (const { hasAll } of even) await hasAll((counter) => counter % 2 === 0);
  }
  for (const alike of [all, odd, even]) assert.equal(new Set(alike.map(({ arrays }) => arrays.at(-1))).size, 1);
});

test('no tail misses an event when tails join, stall or leave, or events are large', async (context) => {
  const { tail, append } = await tailedStream(context);
  let goOn = (): void => undefined;
  const taken = new Promise<void>((resolve) => {
    goOn = resolve;
  });
  const stalled = tail({ onEvents: () => taken });
  const others = many(tail);
  for (let round = 1; round <= 48; round++) {
    await append(round % 10 === 0 ? 2 * LIMITS.readResponseBytes : 1);
    others.push(tail());
    await others.shift()?.leave();
  }
  for (const { hasAll } of others) await hasAll();
  goOn();
  await stalled.hasAll();
});

test('all readers that wait for response memory resume when it is released', async (context) => {
  const { tail, append } = await tailedStream(context);
  const unsent = new UnsentResponses(1);
  const { signal } = new AbortController();
  const sink = { write: () => undefined };
  const hog = new ResponseSender<string>({
    sink,
    encode: Buffer.from,
    unsent,
    signal: () => signal,
    reset: () => undefined,
  });
  void hog.send('all of it');
  let waiting = 0;
  const whenOpen = (): Promise<void> | undefined => {
    assert.ok(++waiting < 1000, 'the readers are livelocked');
    return unsent.whenOpen(() => signal);
  };
  const readers = [1, 2, 3].map(() => tail({ whenOpen }));
  await append();
  await until('all readers are waiting', () => waiting >= readers.length);
  hog.release();
  for (const { hasAll } of readers) await hasAll();
});
