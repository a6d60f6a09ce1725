import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { FlotillaClient } from '../../../src/client/index.ts';
import { consoleFixture } from '../../support/browser/console-fixture.ts';
import type { Tab } from '../../support/browser/tab.ts';
import { until } from '../../support/until.ts';

const pristine = 'the tests find events on the page by their short ids';
const PASSWORD = ' a long password ';
const DAY_MS = 86_400_000;
const UNREACHABLE = 'http://127.0.0.1:1';

describe('the forms of the console', () => {
  const { cluster, open } = consoleFixture({
    nodes: 1,
    isEmbedded: true,
    pristine,
    isSecure: true,
    args: ['--webhook-allow', '127.0.0.0/8'],
  });
  const clientOf = (stream = 'default'): FlotillaClient =>
    cluster().client({ ca: cluster().key.ca, identity: cluster().key.identity, stream });
  const users = new Map<string, Promise<unknown>>();
  const openAs = async (action: 'admin' | 'erase' | 'manage', path: string): Promise<Tab> => {
    await users.getOrInsertComputed(action, () =>
      clientOf().access.createUser(action, PASSWORD, [{ actions: [action] }]),
    );
    const tab = await open(path);
    await tab.logIn(action, PASSWORD);
    return tab;
  };
  const streamWith = async (name: string, events: number): Promise<FlotillaClient> => {
    await clientOf().createStream(name);
    const client = clientOf(name);
    for (let at = 1; at <= events; at++) await client.produce({ namespace: `/e/${at}`, tags: [`n:${at}`] });
    return client;
  };
  const closed = (tab: Tab) => tab.dialog.waitFor({ state: 'detached' });
  const refuses = async (tab: Tab, text: string | RegExp): Promise<void> => {
    await tab.sees(text, tab.dialog.getByRole('alert'));
    await tab.button('Cancel').click();
  };

  it('counts the events that a job still holds before it lowers a limit', async () => {
    const client = await streamWith('counted', 12);
    await client.group('ocr', { glob: '/e/4' }).create();
    await using tab = await openAs('admin', '#/streams/counted/settings');
    await tab.submit('Edit retention', { 'Maximum events': '5' });
    await tab.sees(/deletes 7 events .* keeps 5 events.* deletion of 4 waits for the unfinished jobs of ocr\./);
  });

  it('names the scheduled event or the webhook that holds retention', async () => {
    const delayed = await streamWith('delayed', 0);
    await delayed.produce({ namespace: '/later', delayMs: DAY_MS });
    await delayed.produce({ namespace: '/now' });
    await delayed.setStream({ maxEvents: 1 });
    const hooked = await streamWith('hooked', 0);
    await hooked.webhook('crm').create({ url: UNREACHABLE });
    await hooked.append([{ namespace: '/a' }, { namespace: '/b' }]);
    await hooked.setStream({ maxEvents: 1 });
    await using tab = await openAs('admin', '#/streams/delayed/settings');
    await tab.sees('keeps scheduled event 1.1 and all later events', tab.card('Retention'));
    await tab.link('scheduled event 1.1').click();
    await tab.sees('/later', tab.dialog);
    await tab.go('#/streams/hooked/settings');
    await tab.sees(/Webhook crm keeps 2 events .* Fix its endpoint/, tab.card('Retention'));
    await tab.link('crm').click();
    await tab.sees('Webhook of stream hooked');
  });

  it('keeps the settings that somebody else changes while a form is open', async () => {
    const client = await streamWith('shared', 0);
    await client.setStream({ maxAgeMs: 7 * DAY_MS, schemas: { '/a': { type: 'object' } } });
    await using tab = await openAs('admin', '#/streams/shared/settings');
    const save = async (button: string, meanwhile: () => Promise<unknown>, shown: string, fields = {}) => {
      await tab.button(button).click();
      await meanwhile();
      await tab.sees(shown);
      await tab.submit(undefined, fields);
      await closed(tab);
    };
    const raise = () => client.setStream({ maxAgeMs: 90 * DAY_MS, keepUnfinished: false });
    await save('Edit retention', raise, '90 d', { 'Maximum events': '500' });
    await save('Edit', () => client.setStream({ schemas: { '/a': { type: 'array' } } }), 'array');
    const { maxAgeMs, maxEvents, keepUnfinished, schemas } = (await client.stream()).settings;
    assert.deepEqual([maxAgeMs, maxEvents, keepUnfinished], [90 * DAY_MS, 500, false]);
    assert.deepEqual(schemas, { '/a': { type: 'array' } });

    const group = client.group('mails');
    await client.group('mails', { glob: '/a', order: 'namespace' }).create();
    await tab.go('#/streams/shared/groups/mails');
    const rateLimit = { max: 9, perMs: 1000 };
    await save('Edit limits', () => group.set({ rateLimit }), '9 per', {
      'Hold a key while it has a parked event': true,
    });
    const settings = await group.info();
    assert.deepEqual([settings.rateLimit, settings.holdOnPark], [rateLimit, true]);

    const webhook = client.webhook('crm');
    await webhook.create({ url: `${UNREACHABLE}/old` });
    await tab.go('#/streams/shared/webhooks/crm');
    await save('Edit', () => webhook.set({ url: `${UNREACHABLE}/new` }), '/new', { 'Request headers': 'a: b' });
    await tab.sees(/\/new.*Request headers\s+a/s, tab.card('Settings'));

    const { access } = clientOf();
    await access.createKey('shop', [{ actions: ['read', 'append'] }]);
    await tab.go('#/access');
    await save('Edit', () => access.setKey('shop', { permissions: [{ actions: ['read'] }] }), 'shop', { Streams: 'a' });
    await tab.sees(/shop\s+read\s+on a\s/, tab.row('shop'));
  });

  it('acts on no preview, schema or list that a concurrent change has outdated', async () => {
    const client = await streamWith('stale', 10);
    await client.group('ocr', { glob: '/e/*' }).create();
    await client.setStream({ schemas: { '/a': { type: 'object' } } });
    await using tab = await openAs('admin', '#/streams/stale/settings');
    await tab.submit('Edit retention', { 'Maximum events': '3' });
    await tab.sees('waits for the unfinished jobs of ocr', tab.dialog);
    await client.setStream({ keepUnfinished: false });
    await tab.dialog.getByRole('textbox').fill('stale');
    await tab.submit(undefined);
    await tab.sees('ocr loses 7 unfinished jobs', tab.dialog);
    await refuses(tab, 'the retention was changed meanwhile');
    await tab.button('Edit').click();
    await client.setStream({ schemas: { '/a': { type: 'array' } } });
    await tab.submit(undefined, { 'JSON Schema': '{"type":"string"}' });
    await refuses(tab, 'the schema was changed meanwhile');
    const { maxEvents, schemas } = (await client.stream()).settings;
    assert.deepEqual([maxEvents, schemas], [null, { '/a': { type: 'array' } }]);
    await tab.go('#/streams/stale/events?glob=/e/1*');
    await tab.lists(['/e/10', '/e/1']);
    await client.erase({ tags: ['n:10'] });
    await tab.lists(['/e/1']);
    await tab.go('#/access');
    await tab.submit('Create API key', { Name: 'blank', 'Read events': true, 'Namespace globs': ' ' });
    await refuses(tab, 'Namespace globs: has only spaces');
  });

  it('refuses a schema, a channel or a consumer group that exists', async () => {
    const client = await streamWith('taken', 0);
    await client.setStream({ schemas: { '/a': { type: 'array' } } });
    await client.channel('all').create();
    await using tab = await openAs('admin', '#/streams/taken/settings');
    await tab.submit('Add schema', { 'Namespace glob': ' /a ' });
    await refuses(tab, 'A schema for /a already exists');
    assert.deepEqual((await client.stream()).settings.schemas, { '/a': { type: 'array' } });
    await tab.submit('Create channel', { Name: 'ALL' });
    await refuses(tab, 'channel all already exists');
    await tab.go('#/streams/taken/groups');
    await tab.submit('Create group', { Name: 'mails', 'Start from': 'now' });
    await closed(tab);
    for (const Name of ['mails', 'MAILS']) {
      await tab.submit('Create group', { Name });
      await refuses(tab, 'consumer group mails already exists');
    }
    await tab.submit('Create group', { Name: '..' });
    await refuses(tab, 'Name: ".." cannot be part of a URL');
  });

  it('stays open until a slow request has returned its secret', async () => {
    await using tab = await openAs('admin', '#/access');
    await tab.sees('API keys');
    const slow = Promise.withResolvers<void>();
    await tab.page.route(/\/v1\/keys$/, (route) => slow.promise.then(() => route.continue()));
    const fields = { Name: ' slow ', 'Read events': true, 'Rate limits': 'append = 100/s, read=600/m' } as const;
    await tab.submit('Create API key', fields);
    await until('Cancel is disabled', () => tab.button('Cancel').isDisabled());
    assert.ok(await tab.button('Close').isDisabled());
    await tab.page.keyboard.press('Escape');
    await tab.page.keyboard.press('Escape');
    slow.resolve();
    await tab.sees('FLOTILLA_URL', tab.dialog);
    await tab.page.keyboard.press('Escape');
    await closed(tab);
    await tab.sees('append=100/s, read=600/m', tab.row('slow'));
  });

  it('warns the only administrator who deletes their own account', async () => {
    await using tab = await openAs('admin', '#/access');
    await tab.button('Delete', tab.row('admin')).click();
    await tab.sees(/your own account.*only administrator/, tab.dialog);
    await tab.checkAccessibility();
  });

  it("names the form's field in an error, and refuses an action that a limit makes useless", async () => {
    await using tab = await openAs('admin', '#/streams/default/settings');
    await tab.submit('Edit retention', { 'Maximum age': '0' });
    await refuses(tab, 'Maximum age: must be more than 0');
    await tab.go('#/access');
    for (const action of ['Erase events', 'Monitor the cluster', 'Administer everything']) {
      await tab.submit('Create API key', { Name: 'useless', [action]: true, 'Namespace globs': '/a/**' });
      await refuses(tab, /^Namespace globs: \w+ cannot be limited to namespaces/);
    }
    await tab.submit('Create API key', { Name: 'useless', 'Read events': true, 'Rate limits': 'fast' });
    await refuses(tab, /^Rate limits: "fast"/);
  });

  it('filters by the local times that the list shows, and ignores spaces', async () => {
    const client = await streamWith('zoned', 0);
    await using tab = await openAs('admin', '#/streams/zoned/events');
    await tab.fill({ Type: '' });
    const session = await tab.page.context().newCDPSession(tab.page);
    await session.send('Emulation.setTimezoneOverride', { timezoneId: 'America/New_York' });
    await client.produce({ namespace: '/winter', occurredAt: new Date('2020-01-15T12:00:00Z') });
    await client.produce({ namespace: '/summer', occurredAt: new Date('2020-07-15T12:00:00Z') });
    await tab.page.reload();
    await tab.sees(/Times are in America\/New_York.*2020-07-15 08:00:00.*2020-01-15 07:00:00/s);
    for (const [since, before, namespace] of [
      ['2020-01-15 07:00:00', '2020-01-15 07:00:01', '/winter'],
      [' 2020-07-15 08:00 ', '2020-07-15T08:01', '/summer'],
      ['2020-01-15T12:00:00Z', '2020-01-15 13:00:01+01:00', '/winter'],
    ] as const) {
      await tab.fill({ 'Namespace glob': ' /* ', 'Occurred since': since, 'Occurred until': before });
      await tab.button('Apply').click();
      await tab.lists([namespace]);
    }
    await tab.checkAccessibility();
    await tab.button('Clear').click();
    await tab.submit('Produce event', { Namespace: ' /today ' });
    await tab.lists(['/today', '/summer', '/winter']);
    await tab.fill({ 'Occurred since': await tab.row('/today').locator('time').innerText() });
    await tab.button('Apply').click();
    await tab.lists(['/today']);
  });

  it('lets a user who may only erase reach the form, which refuses a selection without events', async () => {
    await streamWith('people', 2);
    await using tab = await openAs('erase', '');
    await tab.submit('Open a stream', { Name: 'people' });
    await tab.submit('Erase events', { Tags: 'n:1\nn:2' });
    await tab.sees('Nothing matches', tab.dialog);
    await tab.fill({ "Type the stream's name to confirm": 'people' });
    assert.ok(await tab.button('Erase').isDisabled());
    await tab.button('Back').click();
    await tab.submit(undefined, { Tags: 'n:1' });
    await tab.submit(undefined, { "Type the stream's name to confirm": 'people' });
    await tab.sees('Erased 1 event');
  });

  it('does not show an empty list of streams to a user who may only manage them', async () => {
    await using tab = await openAs('manage', '');
    await tab.submit('Create stream', { Name: 'unlisted' });
    await tab.sees(/Listing streams requires the read permission/);
    await closed(tab);
    assert.doesNotMatch(await tab.text(), /0 streams/);
    await tab.submit('Open a stream', { Name: 'unlisted' });
    await tab.sees('No webhooks');
  });
});
