/** Tests that a warning needs evidence, and that its first advice is safe to follow. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defineEvents, FlotillaError } from '../../../src/client/index.ts';
import { startTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';
import { captureCodedWarnings } from '../../support/warnings.ts';
import { drain } from '../consume/release-fixture.ts';
import { start } from '../derived/fixture.ts';

const ignore = (): void => undefined;

const OLD = defineEvents({ '/placed': {} });
const NEW = OLD.merge(defineEvents({ '/refunded': {} }));

test('an old projection instance warns of an unknown event only if no other takes over', async (context) => {
  await using cluster = await startTestCluster();
  const warnings = captureCodedWarnings(context);
  const [old, next] = [OLD, NEW].map((events) => cluster.connect().typed(events));
  const names = ['handled', 'slow', 'stuck'];
  for (const name of names) {
    await next.projection(name).create();
    start(old.projection(name), ignore, { leaseMs: 60_000 });
    await until('the old instance is active', async () => (await next.projection(name).info()).instance);
  }
  start(next.projection('handled'), ignore);
  start(next.projection('slow'), () => until('an instance has warned', () => warnings.length > 0), { leaseMs: 60_000 });
  const { id } = await next.produce({ namespace: '/refunded' });
  for (const name of ['handled', 'slow']) await next.projection(name).waitFor(id);
  assert.match(warnings.join('\n'), new RegExp(`^FLOTILLA_PROJECTION_BLOCKED: projection "stuck" .*${id}.*$`));
});

test('an old worker does not warn of a declined event that a starting release takes', async (context) => {
  await using cluster = await startTestCluster();
  const warnings = captureCodedWarnings(context);
  const [old, next] = [OLD, NEW].map((events) => cluster.connect().typed(events));
  for (const name of ['handled', 'stuck']) await next.group(name).create();
  await next.produce({ namespace: '/refunded' });
  old.group('handled').run(ignore).catch(ignore);
  await until('the event is declined', async () => (await next.group('handled').info()).declined === 1);
  next.group('handled').run(ignore).catch(ignore);
  await drain(old.group('stuck'), () => warnings.some((warning) => warning.includes('stuck')));
  assert.match(warnings.join('\n'), /^FLOTILLA_DECLINED_EVENTS: consumer group stuck .*$/);
});

test('an unknown event in a batch is not a failure of the projection, but another error is', async (context) => {
  await using cluster = await startTestCluster();
  const warnings = captureCodedWarnings(context);
  await cluster.client.append([{ namespace: '/placed' }, { namespace: '/refunded' }]);
  const errors = [new FlotillaError('UNEXPECTED_EVENT', 'unknown', { reason: 'UNKNOWN_DEFINITION' }), new Error('bug')];
  const projection = cluster.client.projection('totals');
  await projection.create();
  start(projection, () => {
    if (errors.length > 0) throw errors.shift();
  });
  await projection.waitFor();
  assert.match(warnings.join('\n'), /^FLOTILLA_PROJECTION_FAILED: .*bug$/);
});

for (const [template, entity] of [
  ['/orders/{id}/lines/{line}/added', '/orders/{id}'],
  ['/payments/{id}/received', '/payments/{id}'],
])
  test(`the first advice about ${template} keeps its order and ends the refusal`, async (context) => {
    await using cluster = await startTestCluster();
    const warnings = captureCodedWarnings(context);
    const tags = () => ({ order: 7 });
    const storeWith = (orderBy?: string) =>
      cluster.client.typed(
        defineEvents({ [template]: { tags, orderBy }, '/mails': { tags, orderBy: { tag: 'order' } } }),
      );
    await storeWith().produce({ namespace: template.replace(/\{\w+\}/g, '1') });
    await assert.rejects(
      storeWith().group('before').create(),
      ({ message }: Error) => /; set it to '(.+?)' to keep this order/.exec(message)?.[1] === entity,
    );
    await drain(storeWith(entity).group('after'));
    assert.deepEqual(warnings, []);
  });
