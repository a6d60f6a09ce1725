import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { defineTask, type FlotillaClient, Permanent } from '../../../src/client/index.ts';
import { consoleFixture } from '../../support/browser/console-fixture.ts';
import { MARKUP } from '../../support/browser/tab.ts';
import { untilState } from '../../tasks/support.ts';

const PASSWORD = 'correct horse battery';
const TASKS = '#/streams/default/tasks';

const extract = defineTask('extract');
const onboard = defineTask('onboard', { tenant: ({ tenant }) => tenant });
const large = defineTask('large');

describe('tasks in the console', () => {
  const stop = new AbortController();
  const working: Promise<void>[] = [];
  // Hooks run in order, and the workers must stop before the fixture closes their client.
  after(() => {
    stop.abort();
    return Promise.all(working);
  });
  const { cluster, open } = consoleFixture({ nodes: 1, isEmbedded: true, isSecure: true });
  let isFixed = false;
  let client: FlotillaClient;

  before(async () => {
    client = cluster().client({ ca: cluster().key.ca, identity: cluster().key.identity });
    await client.access.createUser('root', PASSWORD, [{ actions: ['admin'] }]);
    const options = { signal: stop.signal, onFailure: () => undefined };
    const welcome = async ({ fails }, step) => {
      await step.progress({ note: MARKUP });
      await step.run('customer', () => (fails && !isFixed ? Promise.reject(new Permanent(MARKUP)) : MARKUP));
      const answer = await step.waitFor('approval', { timeoutMs: 3_600_000 });
      return { answer, texts: await step.map('documents', extract, [1, 2]) };
    };
    working.push(
      client.task(extract).work((n) => `text ${n}`, options),
      client.task(onboard).work(welcome, options),
    );
  });

  const logIn = async (path: string, user = 'root') => {
    const tab = await open(path);
    await tab.logIn(user, PASSWORD);
    return tab;
  };
  const start = async (id: string, state: string, input = {}) => {
    const run = await client.task(onboard).start({ tenant: 'acme', note: MARKUP, ...input }, { id });
    await untilState(run, state);
    return run;
  };

  it('finds a waiting run, signals it, and follows it to its children', async () => {
    const run = await start(`../${MARKUP}`, 'waiting');
    await start('other', 'waiting', { tenant: 'globex' });
    await using tab = await logIn(TASKS);
    await tab.link('onboard').click();
    await tab.button('Waiting').click();
    await tab.sees(/Waits for approval.*Waits for approval/s, tab.card('Runs'));
    await tab.fill({ Tenant: 'globex' });
    await tab.button('Filter').click();
    await tab.sees(/^(?!.*acme).*globex/s, tab.card('Runs'));
    await tab.checkAccessibility();
    await tab.submit('Find run', { 'Run id': 'nobody' });
    await tab.sees('has no run "nobody"', tab.dialog);
    await tab.submit(undefined, { 'Run id': run.id });
    await tab.sees('The signal "approval"', tab.card('Record'));
    await tab.sees(/Input.*<img src=x.*Progress.*<img src=x/s);
    await tab.submit('Send signal', { Value: '{"by":"ada"}' });
    assert.deepEqual(await run.result(), { answer: { by: 'ada' }, texts: ['text 1', 'text 2'] });
    await tab.link('2 of 2 runs succeeded').click();
    await tab.sees(/Succeeded.*Succeeded/s, tab.card('Children'));
    await tab.sees(/Result.*text 2/s);
    await tab.checkAccessibility();
    await tab.card('Children').getByRole('link').first().click();
    await tab.sees(/Run of task extract.*Parent\s*\.\.\/<img/s);
  });

  it('shows why a run has failed, and retries, cancels and restarts it', async () => {
    const run = await start('failing', 'failed', { fails: true });
    await using tab = await logIn(`${TASKS}/onboard?state=failed`);
    await tab.sees(MARKUP, tab.card('Runs'));
    await tab.link('failing').click();
    await tab.sees(MARKUP, tab.card('Failed attempts'));
    await tab.checkAccessibility();
    isFixed = true;
    await tab.submit('Retry');
    const [customer] = (await untilState(run, 'waiting')).steps;
    await tab.submit('Cancel run');
    await assert.rejects(run.result(), { code: 'RUN_CANCELLED' });
    await tab.submit('Retry', { 'Steps that have succeeded': 'restart' });
    assert.ok((await untilState(run, 'waiting')).steps[0].endedAt > customer.endedAt);
  });

  it('shows and retries a run that is larger than an event', async () => {
    const calls: string[] = [];
    const handler = async (_, step) => {
      for (const name of ['first', 'second', 'third'])
        await step.run(name, () => calls.push(name) && 'é'.repeat(200_000));
      await step.run('publish', () => (calls.push('publish') === 4 ? Promise.reject(new Permanent('offline')) : 1));
    };
    const task = client.task(defineTask('agent'));
    working.push(task.work(handler, { signal: stop.signal, onFailure: () => undefined }));
    const run = await task.start(null, { id: 'long' });
    await untilState(run, 'failed');
    await using tab = await logIn(`${TASKS}/agent?state=failed`);
    await tab.link('long').click();
    await tab.sees(/first.*second.*third.*offline/s, tab.card('Steps'));
    await tab.submit('Retry');
    await untilState(run, 'succeeded');
    assert.deepEqual(calls, ['first', 'second', 'third', 'publish', 'publish']);
  });

  it("shows a user who is limited to one task's namespaces only its runs", async () => {
    const namespaces = ['/_tasks/onboard', '/_tasks/onboard/*', '/$due/_tasks/onboard', '/$due/_tasks/onboard/*'];
    await client.access.createUser('support', PASSWORD, [{ actions: ['read', 'append'], namespaces }]);
    const hidden = await client.task(extract).start('secret', { id: 'hidden', delayMs: 3_600_000 });
    const own = await start('own', 'waiting');
    await using tab = await logIn(TASKS, 'support');
    await tab.sees(/^(?!.*extract).*onboard/s, tab.page.locator('table'));
    await tab.go(`${TASKS}/extract?run=hidden`);
    await tab.sees(/^(?!.*secret)(?!.*Cancel run).*(has no run|permission)/s, tab.page.locator('main'));
    await tab.go(`${TASKS}/onboard?state=waiting`);
    await tab.link('own').click();
    await tab.submit('Cancel run');
    await assert.rejects(own.result(), { code: 'RUN_CANCELLED' });
    assert.equal((await hidden.info()).state, 'waiting');
  });

  it('shows 1,000 steps and 10,000 children a page at a time', async () => {
    const handler = async (_, step) => {
      await Promise.all(Array.from({ length: 999 }, (_, n) => step.run(`step ${n}`, () => n)));
      await step.map('children', defineTask('idle'), new Array(10_000).fill(0));
    };
    working.push(client.task(large).work(handler, { signal: stop.signal }));
    await untilState(await client.task(large).start(null, { id: 'large' }), 'waiting');
    await using tab = await logIn(`${TASKS}/large?run=large`);
    await tab.sees('1,000 steps', tab.card('Steps'));
    await tab.button('Last', tab.card('Steps')).click();
    await tab.link('0 of 10,000 runs succeeded').click();
    await tab.button('Last', tab.card('Children')).click();
    await tab.sees(/\.9999\s*Queued/, tab.card('Children'));
    assert.equal(await tab.page.locator('tbody tr').count(), 100);
  });
});
