/** Compares the proof that ordering keys keep to their queues with the queues of all short events. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { compileStoredFilter } from '../../src/codecs/index.ts';
import { type Event, Ordering } from '../../src/event/index.ts';
import { settingsOf } from '../../src/service/consumers/group-info.ts';
import { checkQueues } from '../../src/service/consumers/queue-settings.ts';
import { surveyQueues } from '../../src/service/consumers/queue-survey.ts';
import { QueueClassifier } from '../../src/stream/consumers/base/job-queues.ts';

const COMPONENTS = ['a', 'b', 'ab', '.c', ''];
const TAGS = [[], ['t:1'], ['t:2', 'u:1'], ['u:1']];

function namesOf(depth: number): string[] {
  return depth === 0 ? [''] : namesOf(depth - 1).flatMap((name) => COMPONENTS.map((each) => `${name}/${each}`));
}

const EVENTS = [1, 2, 3]
  .flatMap(namesOf)
  .flatMap((namespace) => TAGS.map((tags) => ({ namespace, tags }) as unknown as Event));

const pathOf = (...parts: string[]): fc.Arbitrary<string> =>
  fc.array(fc.constantFrom(...parts), { minLength: 1, maxLength: 3 }).map((each) => `/${each.join('/')}`);
const globs = fc.array(pathOf('a', 'b', '*', '*', '**', 'a*', '*b', '[!a]'), { minLength: 1, maxLength: 2 });
const selectors = fc.oneof(fc.record({ globs }), fc.record({ subtrees: fc.tuple(pathOf('a', 'b')) }));
const template = pathOf('a', 'b', '{x}', '{x}');
const tag = fc.constantFrom('t:', 't:', 'u:', 't');
const rule = fc.oneof(
  fc.record({ namespace: template }),
  fc.record({ tag, namespace: fc.option(template, { nil: undefined }) }),
);
const priority = fc.oneof(
  { weight: 4, arbitrary: selectors },
  fc.record({ globs, exclude: globs }),
  fc.record({ anyOf: fc.tuple(selectors, fc.record({ globs, tags: fc.constant(['u:1']) })) }),
);
const settings = fc.record({
  filter: selectors,
  orderBy: fc.array(rule, { maxLength: 2 }),
  priorities: fc.array(priority, { maxLength: 2 }),
  fairness: fc.option(fc.record({ by: rule.filter((by) => 'tag' in by || by.namespace.includes('{')) })),
});

test('a survey finds every key that spans queues, and every priority and tenant that occurs', async () => {
  const verdicts = { split: 0, proven: 0 };
  const property = fc.property(settings, (given) => {
    const stored = settingsOf(given);
    const survey = surveyQueues(stored);
    const [classifier, ordering] = [new QueueClassifier(stored), new Ordering(stored.orderBy)];
    const { namespaces } = compileStoredFilter(stored.filter);
    const queues = new Map<string, string>();
    for (const event of EVENTS.filter(({ namespace }) => namespaces.matches(namespace))) {
      const { priority, tenant } = classifier.queueOf(event);
      const [key, queue] = [ordering.keyOf(event), `${priority} ${tenant}`];
      assert.ok(survey.split ?? (queues.get(key) ?? queue) === queue, `${event.namespace} splits its key`);
      assert.ok(priority === given.priorities.length || survey.priorities.has(priority), event.namespace);
      assert.ok(tenant === '' || survey.hasTenants, event.namespace);
      queues.set(key, queue);
    }
    if (survey.split !== undefined) verdicts.split++;
    else if (stored.orderBy !== undefined && new Set(queues.values()).size > 1) verdicts.proven++;
  });
  await fc.assert(property, { seed: 1, numRuns: 2000 });
  assert.ok(verdicts.split > 100 && verdicts.proven > 100, JSON.stringify(verdicts));
});

test('a thousand definitions can be proven, and too many partial wildcards are refused only with ordering keys', () => {
  const kinds = Array.from({ length: 1000 }, (_, at) => `/jobs/k${at}`);
  const filter = { templates: kinds.map((kind) => `${kind}/*/queued`) };
  const orderBy = kinds.map((kind) => ({ namespace: `${kind}/{id}` }));
  checkQueues(settingsOf({ filter, orderBy, priorities: [{ globs: ['/jobs/k7*/**'] }] }));
  const priorities = [{ globs: [...'abcdefghijklmnopqrstuvwxyz'].map((letter) => `/jobs/*${letter}*/**`) }];
  checkQueues(settingsOf({ priorities }));
  assert.throws(() => checkQueues(settingsOf({ priorities: [...priorities, { tags: ['a'] }] })), /would break/);
  const keyed = settingsOf({ priorities, orderBy: [{ namespace: '/jobs/{kind}/{id}' }] });
  assert.throws(() => checkQueues(keyed), /too many patterns/);
});
