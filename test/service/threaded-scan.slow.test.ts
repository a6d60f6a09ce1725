import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { LIMITS } from '../../src/base/index.ts';
import {
  compressBody,
  eventsOf,
  eventsToText,
  GatheredEvents,
  packBody,
  runScan,
  type ScanResult,
  type ScanTask,
} from '../../src/codecs/index.ts';
import { BATCH_HEADER_BYTES, compileNamespaces, type Event, readBatch } from '../../src/event/index.ts';
import { planRead, type ReadPart, type ReadRequest } from '../../src/service/read/read-request.ts';
import { Reader, ReadResources, type ScanThreads } from '../../src/service/read/read-resources.ts';
import { ReadSession } from '../../src/service/read/read-session.ts';
import type { Stream } from '../../src/stream/index.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

type Behavior = (task: ScanTask, number: number) => ScanResult | undefined;

/** Returns a clock that exhausts a scan's time slice after `readings` calls. */
function ticking(readings: number): () => number {
  let count = 0;
  return () => (count++ * LIMITS.scanSliceMs) / readings;
}

const BEHAVIORS = {
  complete: (task) => runScan(task, () => 0),
  'run out of time': (task) => runScan(task, ticking(20)),
  'make no progress': (task) => runScan(task, ticking(1)),
  'fail halfway': (task, number) => (number % 2 === 0 ? undefined : runScan(task, ticking(20))),
  'meet a corrupt batch': (task) => {
    const first = task.inputKind === 'batches' ? readBatch(task.input, 0) : undefined;
    if (first !== undefined) task.input[first.bytes.byteLength + BATCH_HEADER_BYTES] = 0;
    return runScan(task, () => 0);
  },
} satisfies Record<string, Behavior>;

class FakeThreads implements ScanThreads {
  readonly inputKinds: string[] = [];
  private readonly behavior: Behavior;

  constructor(behavior: Behavior = BEHAVIORS.complete) {
    this.behavior = behavior;
  }

  requestScan(): boolean {
    return true;
  }

  scan(task: ScanTask): Promise<ScanResult | undefined> {
    const moved = structuredClone(task, { transfer: [task.input.buffer] });
    return Promise.resolve(structuredClone(this.behavior(moved, this.inputKinds.push(task.inputKind))));
  }
}

interface Read extends Partial<ReadRequest> {
  readonly scope?: readonly string[];
  readonly takesEncoded?: boolean;
  readonly whenOpen?: () => Promise<void> | undefined;
}

function eventsIn(part: ReadPart): readonly Event[] {
  if (part.kind === 'gathered') return part.gathered.flatMap((bytes) => GatheredEvents.open(bytes).toEvents());
  if (part.kind === 'batches') return part.batches.flatMap((bytes) => eventsOf(readBatch(bytes, 0) ?? assert.fail()));
  return part.kind === 'events' ? part.events : [];
}

/** Returns the events as NDJSON, and the count that the read reported to the metrics. */
async function read(stream: Stream, request: Read, threads?: ScanThreads): Promise<{ text: string; count: number }> {
  const { scope: globs, takesEncoded, whenOpen = () => undefined } = request;
  const result = { text: '', count: 0 };
  const add = (text: string): undefined => {
    result.text += text;
  };
  const scope = globs && { ...compileNamespaces({ globs }), globs };
  await new ReadSession({
    stream,
    plan: planRead({ stream: '', consistency: 'local', ...request }, stream, scope),
    sink: {
      whenOpen,
      send: (part) => add(eventsToText('ndjson', eventsIn(part))),
      encoded: takesEncoded ? { format: 'ndjson', send: ({ bytes }) => add(Buffer.from(bytes).toString()) } : undefined,
    },
    reader: new Reader(new ReadResources(threads), new AbortController().signal),
    onSent: (count) => {
      result.count += count;
    },
  }).run();
  return result;
}

async function streamWith(batches: readonly Parameters<typeof packBody>[0][]): Promise<Stream> {
  const cluster = new TestCluster({ founders: [1] });
  await cluster.elect(1);
  for (const [at, batch] of batches.entries()) {
    cluster.node(1).clock.utcOffsetMs += 10;
    void cluster.stream(1).submit(at % 2 === 0 ? compressBody(packBody(batch)) : packBody(batch));
    await cluster.settle();
  }
  return cluster.stream(1);
}

const eventAt = (at: number) => ({
  namespace: at % 100 === 99 ? '/rare' : `/${at % 4 < 2 ? 'a' : 'b'}/${at % 50}`,
  type: at % 2 === 0 ? 'even' : undefined,
  metadata: at % 5 === 0 ? new Map([['région', `${at}`]]) : undefined,
  data: at % 100 === 7 ? Buffer.of(255) : Buffer.from(JSON.stringify({ n: at % 10, pad: 'é'.repeat(200) })),
});

const where = ['data.n < 3'];
const READS: readonly (readonly [Read, count: number])[] = [
  [{ takesEncoded: true }, 3000],
  [{ takesEncoded: true, backwards: true, limit: 777 }, 777],
  [{ filter: { where } }, 900],
  [{ filter: { where }, packed: true, limit: 850 }, 850],
  [{ filter: { where }, packed: true, backwards: true }, 900],
  [{ filter: { where }, startAfter: '110.1', endBefore: '2891.1' }, 834],
  [{ filter: { where }, last: 801 }, 801],
  [{ filter: { where, types: ['even'], exclude: ['/*/0'] }, takesEncoded: true }, 540],
  [{ filter: { where, globs: ['/a/*'] }, backwards: true }, 450],
  [{ filter: { where, globs: ['/a/1?', '/a/2?'] }, backwards: true }, 180],
  [{ filter: { where }, scope: ['**/a/*'], takesEncoded: true }, 450],
];

describe('reads on worker threads', () => {
  let stream: Stream;
  let expected: Awaited<ReturnType<typeof read>>[];
  before(async () => {
    const batchAt = (batch: number) => Array.from({ length: 250 }, (_, at) => eventAt(250 * batch + at));
    stream = await streamWith(Array.from({ length: 12 }, (_, batch) => batchAt(batch)));
    expected = await Promise.all(READS.map(([request]) => read(stream, request)));
  });

  for (const [name, behavior] of Object.entries(BEHAVIORS)) {
    it(`return the same events as without threads if scans ${name}`, async () => {
      const kinds = new Set<string>();
      for (const [at, [request, count]] of READS.entries()) {
        const threads = new FakeThreads(behavior);
        const result = await read(stream, request, threads);
        assert.equal(result.count, count, JSON.stringify(request));
        assert.ok(result.text === expected[at]?.text, JSON.stringify(request));
        assert.ok(threads.inputKinds.length > 0, `no thread was used for ${JSON.stringify(request)}`);
        for (const kind of threads.inputKinds) kinds.add(kind);
      }
      assert.deepEqual([...kinds], ['batches', 'gathered']);
    });
  }

  it('are not used for small reads or stored batches', async () => {
    const threads = new FakeThreads();
    const small = [{ limit: 100 }, { filter: { globs: ['/rare'] } }, { filter: { where }, limit: 5 }, { packed: true }];
    for (const request of small) assert.ok((await read(stream, { takesEncoded: true, ...request }, threads)).count > 0);
    assert.deepEqual(threads.inputKinds, []);
  });

  it('resume without gaps or duplicates after the reader stalls', async () => {
    let messages = 0;
    const stall = () => new Promise<void>((resolve) => setTimeout(resolve, LIMITS.readStallMs + 50));
    const whenOpen = () => (++messages === 3 ? stall() : undefined);
    const { text } = await read(stream, { takesEncoded: true, limit: 3000, whenOpen }, new FakeThreads());
    assert.ok(text === expected[0]?.text);
  });

  it('limit the output of a batch that expands when encoded', async () => {
    const event = { namespace: `/${'n'.repeat(1000)}`, data: Buffer.of() };
    const expanding = await streamWith([Array.from({ length: 5000 }, () => event)]);
    const threads = new FakeThreads();
    assert.equal((await read(expanding, { takesEncoded: true }, threads)).count, 5000);
    assert.equal(threads.inputKinds.length, 3);
  });
});
