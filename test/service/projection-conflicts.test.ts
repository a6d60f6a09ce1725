import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { formatEventId } from '../../src/event/index.ts';
import { skip } from '../../src/service/projections/projection-changes.ts';
import { jobs, TestGroup } from '../stream/consumers/test-group.ts';
import { trackPromise } from '../support/fakes/group-parts.ts';

const idOf = (counter) => formatEventId({ counter, actor: 1 });
const failAt = (counter) => ({
  action: 'note',
  failure: { eventId: idOf(counter), through: idOf(counter), isMismatch: false, sinceMs: 1 },
});
const RELEASE = { action: 'assign', instance: '', leaseMs: 0 };

/** Skips the failing event 1, while the changes that `racing` returns reach the log first. */
async function skipDuring(context: TestContext, racing: (create: object) => object[]) {
  const group = await TestGroup.create();
  await group.append(jobs(3));
  const { stream } = group;
  const { projections } = stream;
  const propose = projections.change.bind(projections);
  const change = (fields) => propose({ name: 'totals', epoch: projections.get('totals')?.epoch, ...fields });
  const create = {
    action: 'begin',
    epoch: 0,
    filter: group.state.settings.filter,
    incarnation: stream.group.incarnation,
    pending: 'create',
    checkpoint: '',
    build: { from: 0, to: 3, isComplete: true },
  };
  await group.run(change(create));
  await group.run(change(failAt(1)));
  const overtaken = (own) => Promise.all([...racing(create).map(change), propose(own)]).then((all) => all.at(-1));
  context.mock.method(projections, 'change', overtaken, { times: 1 });
  const outcome = trackPromise(skip({ stream }, { name: 'totals', eventId: '' }));
  while (outcome.value === undefined && outcome.code === undefined) await group.cluster.propagateCommit();
  return [outcome.value ?? outcome.code, projections.get('totals')?.skipped];
}

test('a skip is retried if the instance releases its lease first', async (context) => {
  assert.deepEqual(await skipDuring(context, () => [RELEASE]), [idOf(1), [idOf(1)]]);
});

test('a retried skip does not move on to the next failing event', async (context) => {
  const commit = { action: 'commit', expected: '', checkpoint: idOf(1) };
  assert.deepEqual(await skipDuring(context, () => [commit, failAt(2), RELEASE]), ['INVALID_ARGUMENT', undefined]);
});

test('a skip is not retried on a new projection with the same name', async (context) => {
  assert.deepEqual(await skipDuring(context, (create) => [{ action: 'delete' }, create]), ['NOT_READY', undefined]);
});
