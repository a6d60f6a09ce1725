import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { context, propagation, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import {
  AlwaysOffSampler,
  InMemorySpanExporter,
  type NodeTracerConfig,
  NodeTracerProvider,
  type ReadableSpan,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-node';
import { LIMITS } from '../../../src/base/index.ts';
import type { CheckpointStore, Delivery, FlotillaClient } from '../../../src/client/index.ts';
import { Receiver } from '../../support/clients/receiver.ts';
import { sharedCluster } from '../../support/processes/shared-cluster.ts';
import { until } from '../../support/until.ts';

const withClient = sharedCluster({ isEmbedded: true, nodes: 1, args: ['--webhook-allow', '127.0.0.1'] });
const exporter = new InMemorySpanExporter();
const REMOTE = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`, tracestate: 'shop=7' };

afterEach(() => {
  for (const api of [trace, context, propagation]) api.disable();
  exporter.reset();
});

function provider(config: NodeTracerConfig = {}): NodeTracerProvider {
  return new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)], ...config });
}

const spans = (name: string): ReadableSpan[] => exporter.getFinishedSpans().filter((s) => s.name.startsWith(name));
const idOf = (span?: ReadableSpan): string => span?.spanContext().spanId ?? assert.fail('the span is missing');
const parentOf = (span?: ReadableSpan): string | undefined => span?.parentSpanContext?.spanId;
const linksOf = (span?: ReadableSpan): string[] | undefined => span?.links.map((link) => link.context.spanId);
const traceparentOf = (span?: ReadableSpan): string => `00-${span?.spanContext().traceId}-${idOf(span)}-01`;

function inRequest<Result>(run: () => Result, baggage = 'tenant=ann'): Result {
  return context.with(propagation.extract(ROOT_CONTEXT, { baggage, ...REMOTE }), run);
}

async function stored(client: FlotillaClient): Promise<Record<string, string>[]> {
  const all = [];
  for await (const { metadata } of client.read()) all.push(Object.fromEntries(metadata));
  return all;
}

async function work(client: FlotillaClient, count: number, handler: (delivery: Delivery) => unknown): Promise<void> {
  const stop = new AbortController();
  const group = client.group('billing', { glob: '/orders', backoffMs: 1 });
  const running = group.run(handler, { signal: stop.signal, onFailure: () => undefined });
  await until('the events are processed', () => spans('process').length === count).finally(() => stop.abort());
  await running;
}

test(
  'one trace covers the request, the send, the handler and its response',
  withClient(async (client) => {
    provider().register();
    const metadata = new Map([['own', 'kept']]);
    const { id } = await inRequest(() => client.produce({ namespace: '/orders', type: 'placed', metadata }));
    await work(client, 1, async (delivery) => {
      await nextTurn();
      trace.getTracer('test').startSpan('query').end();
      await delivery.respond([{ namespace: '/invoices' }]);
    });
    const [[send, response], [process], [query]] = [spans('send'), spans('process'), spans('query')];
    const parents = ['b'.repeat(16), idOf(send), idOf(process), idOf(process)];
    assert.deepEqual([send, process, query, response].map(parentOf), parents);
    assert.deepEqual([send?.kind, process?.kind], [SpanKind.PRODUCER, SpanKind.CONSUMER]);
    assert.deepEqual(linksOf(process), [idOf(send)]);
    const { name } = await client.stream();
    const attributes = (operation: string): object => ({
      'messaging.system': 'flotilla',
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      'messaging.destination.name': name,
      'messaging.message.id': id,
      'messaging.flotilla.namespace': '/orders',
      'messaging.flotilla.event.type': 'placed',
    });
    const consumer = { 'messaging.consumer.group.name': 'billing', 'messaging.flotilla.delivery.attempt': 1 };
    assert.deepEqual([send?.name, send?.attributes], [`send ${name}`, attributes('send')]);
    assert.deepEqual(process?.attributes, { ...attributes('process'), ...consumer });
    const inherited = { tracestate: 'shop=7', baggage: 'tenant=ann' };
    assert.deepEqual(await stored(client), [
      { own: 'kept', traceparent: traceparentOf(send), ...inherited },
      { traceparent: traceparentOf(response), ...inherited },
    ]);
    assert.equal(metadata.size, 1);
  }),
);

test(
  'each call has its own span, and an event keeps the context that it already has',
  withClient(async (client) => {
    provider().register();
    const event = { namespace: '/orders' };
    await Promise.all([client.produce(event), client.append([event, event])]);
    await client.produce({ metadata: REMOTE, ...event });
    await client.publish([event]);
    const [one, batch, forwarded, published] = spans('send');
    const traced = [one, batch, batch].map((span) => ({ traceparent: traceparentOf(span) }));
    assert.deepEqual(await stored(client), [...traced, REMOTE]);
    assert.equal(batch?.attributes['messaging.batch.message_count'], 2);
    assert.deepEqual([forwarded?.kind, linksOf(forwarded)], [SpanKind.CLIENT, ['b'.repeat(16)]]);
    assert.equal(published?.kind, SpanKind.PRODUCER);
  }),
);

test(
  'rejected appends and failed attempts are recorded as errors',
  withClient(async (client) => {
    provider().register();
    const append = (): Promise<unknown> => client.append([{ namespace: '/orders' }], { expectNone: '/orders' });
    await append();
    await assert.rejects(append(), { code: 'CONDITION_FAILED' });
    await work(client, 3, ({ attempt }) => {
      if (attempt === 1) throw new RangeError('too much');
      return attempt === 2 ? Promise.reject(Object.create(null)) : undefined;
    });
    assert.deepEqual(
      spans('').map(({ status, attributes }) => status.code === SpanStatusCode.ERROR && attributes['error.type']),
      [false, 'CONDITION_FAILED', 'RangeError', '_OTHER', false],
    );
  }),
);

test(
  "a response sent from a delivery loop continues the delivery's trace",
  withClient(async (client) => {
    provider().register();
    await client.produce({ namespace: '/orders' });
    for await (const delivery of client.group('billing', { glob: '/orders' }).deliveries()) {
      await inRequest(() => delivery.respond([{ namespace: '/invoices' }]));
      break;
    }
    const [process] = spans('process');
    assert.deepEqual([parentOf(spans('send')[1]), process?.status.code], [idOf(process), SpanStatusCode.UNSET]);
  }),
);

test(
  "a projection's batch starts a trace that links to its producers",
  withClient(async (client) => {
    provider().register();
    const event = { namespace: '/orders' };
    await Promise.all([client.produce(event), client.append([event, event])]);
    const stop = new AbortController();
    const query = (): void => trace.getTracer('test').startSpan('query').end();
    await client.projection('totals').run(query, { signal: stop.signal, onProgress: () => stop.abort() });
    const [process] = spans('process');
    assert.deepEqual(linksOf(process), spans('send').map(idOf));
    assert.deepEqual([process, ...spans('query')].map(parentOf), [undefined, idOf(process)]);
    assert.equal(process?.attributes['messaging.destination.subscription.name'], 'totals');
  }),
);

test(
  'the spans of a checkpoint store belong to their batch, not to the span that started the projection',
  withClient(async (client) => {
    provider().register();
    await client.append([{ namespace: '/orders' }, { namespace: '/orders' }]);
    const tracer = trace.getTracer('test');
    const stop = new AbortController();
    let saved: string | undefined;
    const checkpoint: CheckpointStore<undefined> = {
      load: async () => saved,
      compareAndSet: (_, __, next) => {
        saved = next;
        return true;
      },
      transaction: (work) => tracer.startActiveSpan('commit', (span) => work(undefined).finally(() => span.end())),
    };
    const options = { checkpoint, batchSize: 1, signal: stop.signal };
    const running = inRequest(() => client.projection('totals').run(() => undefined, options));
    await until('both batches are done', () => spans('process').length === 2).finally(() => stop.abort());
    await running;
    assert.deepEqual(
      spans('commit').flatMap((span) => parentOf(span) ?? []),
      spans('process').map(idOf),
    );
  }),
);

test(
  'without a provider events are unchanged, and events without valid context start a new trace',
  withClient(async (client) => {
    provider().register();
    trace.disable();
    const metadata = { traceparent: 'nonsense' };
    await inRequest(() => client.append([{ namespace: '/orders' }, { namespace: '/orders', metadata }]));
    assert.deepEqual([await stored(client), spans('')], [[{}, metadata], []]);
    trace.setGlobalTracerProvider(provider());
    await inRequest(() => work(client, 2, () => undefined));
    assert.deepEqual(spans('process').map(parentOf), [undefined, undefined]);
  }),
);

test(
  'a provider works without a context manager and a propagator',
  withClient(async (client) => {
    trace.setGlobalTracerProvider(provider());
    await client.produce({ namespace: '/orders' });
    await work(client, 1, () => undefined);
    assert.deepEqual([spans('').length, await stored(client)], [2, [{}]]);
  }),
);

test(
  'the decision not to sample reaches consumers',
  withClient(async (client) => {
    provider({ sampler: new AlwaysOffSampler() }).register();
    await client.produce({ namespace: '/orders' });
    assert.match((await stored(client))[0]?.['traceparent'] ?? '', /-00$/);
    assert.deepEqual(spans(''), []);
  }),
);

test(
  'trace context is omitted if it would exceed a size limit',
  withClient(async (client) => {
    provider().register();
    const leaving = (bytes: number) => ({ namespace: '/a', type: 'x'.repeat(LIMITS.attributeBytes - bytes) });
    await inRequest(() => client.append([leaving(66), leaving(65)]));
    assert.deepEqual((await stored(client)).map(Object.keys), [['traceparent'], []]);
    const batch = Array.from({ length: 6000 }, () => ({ namespace: '/b' }));
    const { id } = await inRequest(() => client.append(batch), `large=${'x'.repeat(4000)}`);
    assert.equal((await client.get(id)).metadata.size, 0);
  }),
);

test(
  'webhooks receive valid trace context as headers',
  withClient(async (client) => {
    provider().register();
    const receiver = await Receiver.start();
    await client.webhook('shop').create({ url: receiver.url });
    const invalid = [{ traceparent: `${REMOTE.traceparent}\r\nx: y` }, { ...REMOTE, tracestate: 'a=\n☃' }];
    await inRequest(() => client.append([{}, ...invalid].map((metadata) => ({ namespace: '/orders', metadata }))));
    await until('all have arrived', () => receiver.requests.length >= 3).finally(() => receiver.stop());
    assert.deepEqual(
      receiver.requests.map(({ headers }) => [headers['traceparent'], headers['tracestate']]),
      [
        [traceparentOf(spans('send')[0]), 'shop=7'],
        [undefined, undefined],
        [REMOTE.traceparent, undefined],
      ],
    );
  }),
);
