import assert from 'node:assert/strict';
import { beforeEach, test } from 'node:test';
import { SpanStatusCode, trace } from '@opentelemetry/api';
import { NodeTracerProvider } from '@opentelemetry/sdk-trace-node';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { until } from '../support/until.ts';
import { DAY, taskCluster, untilState } from './support.ts';

/** A delivery's span can end after the run's result is known, so spans are collected when they start. */
const started = [];
const collector = { onStart: (span) => started.push(span), onEnd: () => undefined };
new NodeTracerProvider({ spanProcessors: [collector] }).register();
beforeEach(() => started.splice(0));

const tracer = trace.getTracer('test');
const inSpan = (name: string, run) =>
  tracer.startActiveSpan(name, { root: true }, (span) => run().finally(() => span.end()));
const spans = (name: string) => started.filter((span) => span.ended && span.name === name);
const spanOf = (context) => started.find((span) => span.spanContext().spanId === context?.spanId);
const stepOf = (name: string) => started.find(({ attributes }) => attributes['flotilla.task.step.name'] === name);
/** A run's span ends when its worker has the receipt of the `end`, which a caller of `result()` can see earlier. */
const untilRunsEnded = () =>
  until('the spans of the runs have ended', () =>
    started.every(({ name, ended }) => ended || !name.startsWith('run ')),
  );

/** The names of a span and its ancestors, without those of sends and deliveries. */
function pathOf(span): string[] {
  if (span === undefined) return [];
  return [...pathOf(spanOf(span.parentSpanContext)), ...(/^(send|process) /.test(span.name) ? [] : [span.name])];
}

const linksOf = (span) => span.links.map(({ context }) => pathOf(spanOf(context)));

test('a run and its steps link to their starter, also after a sleep and a signal', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('onboard', async (_, step) => {
    await step.run('first', () => tracer.startSpan('query').end());
    await step.sleep('trial', DAY);
    await step.run('after the sleep', () => 1);
    await step.waitFor('approval');
    await step.run('after the signal', () => 1);
  });
  const run = await inSpan('signup', () => task.start(undefined, { id: 'ann' }));
  await untilState(run, 'waiting');
  await kit.cluster.advanceTime(DAY);
  await until('the run has waited twice', async () => (await run.info()).waitingFor.includes('approval'));
  await inSpan('approve', () => run.send('approval', true));
  await run.result();
  await untilRunsEnded();

  const steps = ['first', 'after the sleep', 'after the signal'].map(stepOf);
  assert.deepEqual(pathOf(spans('query')[0]), ['signup', 'run onboard', 'step onboard', 'query']);
  assert.deepEqual(
    steps.map((step) => pathOf(step)[0]),
    ['signup', 'signup', 'approve'],
  );
  assert.deepEqual([spans('run onboard').length, spans('step onboard').length], [3, 3]);
  for (const span of [...spans('run onboard'), ...steps]) {
    assert.deepEqual(linksOf(span), [['signup']]);
    assert.deepEqual(
      [span.attributes['flotilla.task.name'], span.attributes['flotilla.task.run.id']],
      ['onboard', 'ann'],
    );
  }
});

test("a child links to its parent's run, and through that to the starter, also after a signal", async () => {
  await using kit = await taskCluster();
  const child = defineTask('child');
  kit.work(child, (name, step) => step.run(name, () => 1));
  const task = kit.serve('parent', async (_, step) => {
    await step.call('one', child, 'early');
    await step.waitFor('go');
    await step.map('many', child, ['late']);
  });
  const run = await inSpan('request', () => task.start(undefined));
  await until('the run has waited twice', () => spans('run parent').length === 2);
  await inSpan('go', () => run.send('go', true));
  await run.result();
  await untilRunsEnded();

  assert.deepEqual(pathOf(stepOf('early')), ['request', 'run parent', 'run child', 'step child']);
  assert.deepEqual(linksOf(stepOf('early')), [['request', 'run parent']]);
  assert.deepEqual(linksOf(stepOf('late')), [['go', 'run parent']]);
  for (const span of spans('run parent')) assert.deepEqual(linksOf(span), [['request']]);
});

test('a delayed run and one from a draft link to their starter, and a failure marks the spans', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('charge', (_, step) => step.run('pay', () => Promise.reject(new Permanent('declined'))));
  await inSpan('checkout', () => kit.client.append([task.draft(1, { id: 'a', delayMs: DAY })]));
  await kit.cluster.advanceTime(DAY);
  await assert.rejects(task.get('a').result(), { code: 'RUN_FAILED' });
  await untilRunsEnded();
  for (const span of [spans('run charge')[0], stepOf('pay')])
    assert.deepEqual([linksOf(span), span.status.code], [[['checkout']], SpanStatusCode.ERROR]);
});

test('the span of a run that has started again counts its restarts', async () => {
  await using kit = await taskCluster();
  const task = kit.serve('cycle', (round, step) => (round < 2 ? step.restart(round + 1) : round));
  await (await task.start(0)).result();
  await until('the last span has ended', () => spans('run cycle').length === 3);
  const restarts = spans('run cycle').map(({ attributes }) => attributes['flotilla.task.run.restarts'] ?? 0);
  assert.deepEqual(restarts.sort(), [0, 1, 2]);
});
