import { eventsInRows, eventsOf, GatheredEvents, packBody } from '../../src/codecs/index.ts';
import { readBatch } from '../../src/event/index.ts';
import type { ReadPart } from '../../src/service/read/read-request.ts';
import { planRead, type ReadRequest } from '../../src/service/read/read-request.ts';
import { Reader, ReadResources } from '../../src/service/read/read-resources.ts';
import { ReadSession } from '../../src/service/read/read-session.ts';
import type { Stream } from '../../src/stream/index.ts';
import { TestCluster } from '../support/fakes/test-cluster.ts';

/** An event in the reference model, which is a plain array of all events. */
export interface ModelEvent {
  readonly counter: number;
  readonly namespace: string;
  readonly timestampMs: number;
  /** The highest timestamp up to this event. */
  readonly logTimeMs: number;
}

export interface ModelBatch {
  readonly namespaces: readonly string[];
  /** How far the leader's wall clock jumps before this batch. May be negative. */
  readonly movesMs: number;
  /** Whether the batch shares a record with the previous one. */
  readonly joins: boolean;
}

/** Creates a single-node stream whose log mostly does not fit the cache, and the reference model of its events. */
export async function streamOf(
  batches: readonly ModelBatch[],
  cacheBytes = 400,
): Promise<{ cluster: TestCluster; stream: Stream; events: ModelEvent[] }> {
  const cluster = new TestCluster({ founders: [1], cacheBytes });
  await cluster.elect(1);
  const stream = cluster.stream(1);
  const { clock } = cluster.node(1);
  const events: ModelEvent[] = [];
  let counter = 0;
  let logTimeMs = 0;
  for (const [position, { namespaces, movesMs, joins }] of batches.entries()) {
    if (!joins || position === 0) {
      await cluster.settle();
      clock.utcOffsetMs += movesMs;
    }
    const timestampMs = clock.utcMs();
    logTimeMs = Math.max(logTimeMs, timestampMs);
    for (const namespace of namespaces) events.push({ counter: ++counter, namespace, timestampMs, logTimeMs });
    void stream.submit(packBody(namespaces.map((namespace, at) => ({ namespace, data: Buffer.alloc(at * 20) }))));
  }
  await cluster.settle();
  return { cluster, stream, events };
}

export interface ReadResult {
  /** The event counters in delivery order. */
  readonly counters: number[];
  readonly timestampsMs: number[];
  readonly parts: ReadPart[];
}

/**
 * Runs a read to completion, or a tail until it has caught up. If it fails, `parts` holds the parts sent before the
 * failure.
 */
export async function readWith(
  stream: Stream,
  request: Partial<ReadRequest>,
  parts: ReadPart[] = [],
  /** Called for each part. Return a promise to simulate a slow reader. */
  onPart: () => Promise<void> | undefined = () => undefined,
  readResources = new ReadResources(),
  whenOpen: () => Promise<void> | undefined = () => undefined,
): Promise<ReadResult> {
  const stop = new AbortController();
  const session = new ReadSession({
    stream,
    plan: planRead({ stream: '', consistency: 'local', ...request }, stream),
    sink: {
      send: (part) => {
        parts.push(part);
        if (part.kind === 'caught-up') stop.abort();
        return onPart();
      },
      whenOpen,
    },
    reader: new Reader(readResources, stop.signal),
    onSent: () => undefined,
  });
  const running = session.run();
  await (request.tail === true ? running.catch(() => undefined) : running);
  const events = parts.flatMap((part) => eventsIn(part, request.backwards === true));
  return {
    counters: events.map(({ counter }) => counter),
    timestampsMs: events.map(({ timestampMs }) => timestampMs),
    parts,
  };
}

export function eventsIn(part: ReadPart, backwards: boolean): { counter: number; timestampMs: number }[] {
  if (part.kind === 'events') return part.events.map(({ id, timestampMs }) => ({ counter: id.counter, timestampMs }));
  if (part.kind === 'rows') return eventsIn({ kind: 'events', events: eventsInRows(part.rows) }, false);
  if (part.kind === 'gathered')
    return eventsIn(
      { kind: 'events', events: part.gathered.flatMap((bytes) => GatheredEvents.open(bytes).toEvents()) },
      false,
    );
  if (part.kind !== 'batches') return [];
  return part.batches.flatMap((bytes) => {
    const batch = readBatch(bytes, 0);
    const events =
      batch === undefined ? [] : eventsOf(batch).map(({ id, timestampMs }) => ({ counter: id.counter, timestampMs }));
    return backwards ? events.reverse() : events;
  });
}
