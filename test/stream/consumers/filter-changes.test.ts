import assert from 'node:assert/strict';
import { test } from 'node:test';
import { packBody } from '../../../src/codecs/index.ts';
import type { StoredFilter } from '../../../src/state-machines/stream/index.ts';
import { GROUP_SETTINGS } from '../../support/fakes/consumer-group.ts';
import { limit, priorities } from './queue-settings.ts';
import { TestGroup } from './test-group.ts';

const MONTH_MS = 30 * 24 * 3_600_000;
const filterOf = (terms: Partial<StoredFilter>) => ({ filter: { ...GROUP_SETTINGS.filter, ...terms } });

/** Appends one event for each type, which also names its namespace, its tag and its data. */
async function append(group: TestGroup, ...types: string[]): Promise<void> {
  const events = types.map((type) => {
    const data = Buffer.from(JSON.stringify({ kind: type }));
    return { namespace: `/${type}`, type, tags: [`kind:${type}`], data };
  });
  await group.run(group.stream.submit(packBody(events)));
}

async function statesOf(group: TestGroup, ...counters: number[]): Promise<unknown[]> {
  const jobs = await group.finish(Promise.all(counters.map((counter) => group.job(counter))));
  return jobs.map((job) => job?.state);
}

const resolveMissed = (group: TestGroup, isReplay: boolean): Promise<number> =>
  group.finish(group.stream.consumers.changes.resolveMissed('a', isReplay, () => undefined));

/** Postpones event 1 for a month and finishes event 2, so that the position stays before every later change. */
async function behindPostponedJob(terms: Partial<StoredFilter> = {}) {
  const group = await TestGroup.create(filterOf(terms));
  await append(group, 'reminder', 'mail');
  const member = await group.join();
  const [first, second] = member.inbox.splice(0).map(({ id }) => id);
  await group.settle(member, {
    acknowledged: [second],
    refused: [{ id: first, isPostponed: true, retryMs: MONTH_MS }],
  });
  return { group, member };
}

const ONLY_MAILS: Record<string, Partial<StoredFilter>> = {
  globs: { globs: ['/mail'] },
  exclude: { exclude: ['/invoice'] },
  types: { types: ['mail'] },
  tags: { tags: ['kind:mail'] },
  where: { where: ['data.kind = mail'] },
  anyOf: { anyOf: [{ types: ['mail'] }, { tags: ['kind:fax'] }] },
};

for (const [term, onlyMails] of Object.entries(ONLY_MAILS))
  test(`a job that ${term} deselected for a while is missed, and one that ran before is not`, async () => {
    const group = await TestGroup.create();
    await append(group, 'invoice');
    const first = await group.join();
    assert.deepEqual(await group.work(first), [1]);
    first.handle.leave(true);
    await append(group, 'invoice', 'mail');
    await group.update(filterOf(onlyMails));
    const member = await group.join();
    assert.deepEqual(await group.work(member), [3]);
    await group.update(filterOf({}));
    await group.failOver();
    assert.deepEqual(await statesOf(group, 1, 2, 3), ['finished', 'missed', 'finished']);
    assert.equal(await resolveMissed(group, true), 1);
    assert.deepEqual(await group.work(await group.join()), [2]);
  });

test('ignoring case makes the passed events of other spellings missed', async () => {
  const group = await TestGroup.create(filterOf({ globs: ['/mail'] }));
  await append(group, 'MAIL', 'mail');
  await group.work(await group.join());
  await group.update(filterOf({ globs: ['/mail'], ignoreCase: true }));
  assert.deepEqual(await statesOf(group, 1, 2), ['missed', 'finished']);
});

test('an exclusion that no longer matches leading dots makes their passed events missed', async () => {
  const group = await TestGroup.create(filterOf({ exclude: ['/*fax'], guardsDots: true }));
  await append(group, '.fax', 'mail');
  await group.work(await group.join());
  await group.update(filterOf({ exclude: ['/*fax'], skipDotted: true }));
  assert.deepEqual(await statesOf(group, 1, 2), ['missed', 'finished']);
});

test('the progress that was recorded for a namespace does not cover types that are added later', async () => {
  const group = await TestGroup.create(filterOf({ globs: ['/mail', '/invoice', '/fax'], types: ['mail', 'fax'] }));
  await append(group, 'invoice', 'fax', 'mail');
  await group.work(await group.join());
  await group.update(filterOf({ globs: ['/mail'], types: ['mail', 'fax'] }));
  await group.update(filterOf({ globs: ['/mail'] }));
  await group.update(filterOf({}));
  assert.deepEqual(await statesOf(group, 1, 2, 3), ['missed', 'finished', 'finished']);
});

test('dropping missed events does not cancel those of types that are added later', async () => {
  const group = await TestGroup.create(filterOf({ globs: ['/mail'], types: ['mail', 'fax'] }));
  await append(group, 'invoice', 'fax', 'invoice', 'mail');
  await group.work(await group.join());
  await group.update(filterOf({ types: ['mail', 'fax'] }));
  assert.equal(await resolveMissed(group, false), 1);
  await group.update(filterOf({}));
  assert.deepEqual(await statesOf(group, 2, 3), ['cancelled', 'missed']);
});

test('in a full ledger, new terms do not extend the progress of a removed namespace', async (context) => {
  const group = await TestGroup.create(filterOf({ globs: ['/mail', '/invoice'], types: ['mail'] }));
  await append(group, 'invoice', 'mail');
  await group.work(await group.join());
  await group.update(filterOf({ globs: ['/mail'], types: ['mail'] }));
  limit(context, { ledgerEntries: 0 });
  await assert.rejects(group.update(filterOf({ globs: ['/mail'] })), { code: 'LIMIT_REACHED' });
});

test('a full ledger refuses a filter that adds a passed event, until the oldest job has ended', async (context) => {
  limit(context, { ledgerEntries: 3 });
  const globs = ['/reminder', '/mail'];
  const { group, member } = await behindPostponedJob({ globs });
  for (const at of [1, 2, 3]) await group.update(filterOf({ globs, exclude: [`/${at}`] }));
  await append(group, 'import', 'mail');
  assert.deepEqual(await group.work(member), [4]);
  await group.update(filterOf({ globs: [...globs, '/fax'] }));
  const wider = filterOf({ globs: [...globs, '/import'] });
  await assert.rejects(group.update(wider), { code: 'LIMIT_REACHED', message: /has passed event 0+3\d{5},/ });
  await group.finish(group.cancel(1));
  await group.cluster.advance(2000);
  await group.update(wider);
  assert.deepEqual(await statesOf(group, 3, 4), ['missed', 'finished']);
});

test('a full ledger refuses a wider filter if the search for passed events runs out of time', async (context) => {
  limit(context, { ledgerEntries: 1 });
  const { group } = await behindPostponedJob();
  await group.update(filterOf({ types: ['reminder', 'mail', 'fax'] }));
  context.mock.method(group.stream.consumers.passed, 'findFirst', async () => ({ event: undefined, first: 1 }));
  await group.update(filterOf({ types: ['reminder', 'mail'] }));
  await assert.rejects(group.update(filterOf({})), { code: 'LIMIT_REACHED', message: /may have passed/ });
});

for (const [what, changeAt] of Object.entries({
  'other priorities': (at: number) => ({ priorities: priorities(`/${at}`) }),
  'priorities on and off': (at: number) => ({ priorities: at % 2 === 0 ? priorities('/mail') : undefined }),
  'two sets of types': (at: number) => filterOf({ types: ['reminder', 'mail', `${at % 2}`] }),
}))
  test(`100 changes to ${what} succeed behind one postponed job, and keep the ledger small`, async () => {
    const { group, member } = await behindPostponedJob();
    for (let at = 0; at < 100; at++) {
      await group.update(changeAt(at));
      if (at % 25 !== 0) continue;
      await append(group, 'mail');
      assert.deepEqual(await group.work(member), [group.stream.state.lastCounter]);
    }
    await group.update({ priorities: undefined });
    assert.deepEqual(await group.work(member), []);
    assert.ok(group.state.ledger.entries.length <= 3);
    assert.deepEqual(await statesOf(group, 1, 2, 5), ['waiting', 'finished', 'finished']);
  });
