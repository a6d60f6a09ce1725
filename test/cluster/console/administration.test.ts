import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { defineEvents, type FlotillaClient } from '../../../src/client/index.ts';
import { load } from '../../features/derived/fixture.ts';
import { consoleFixture } from '../../support/browser/console-fixture.ts';
import { consoleUrl, MARKUP, PHONE, type Tab } from '../../support/browser/tab.ts';
import { Receiver, verified } from '../../support/clients/receiver.ts';
import { getOverTls } from '../../support/processes/secure-cluster.ts';
import { until } from '../../support/until.ts';

const pristine = 'the tests find events on the page by their short ids';
const PASSWORD = `long ${MARKUP}`;

describe('the console on a secured cluster', () => {
  const { cluster, open } = consoleFixture({
    nodes: 1,
    isEmbedded: true,
    pristine,
    isSecure: true,
    args: ['--webhook-allow', '127.0.0.0/8'],
  });
  const clientOf = (stream = 'default'): FlotillaClient =>
    cluster().client({ ca: cluster().key.ca, identity: cluster().key.identity, stream });
  let admin: Promise<unknown> | undefined;
  const openAsAdmin = async (path: string): Promise<Tab> => {
    admin ??= clientOf().access.createUser('root', PASSWORD, [{ actions: ['admin'] }]);
    await admin;
    const tab = await open(path);
    await tab.logIn('root', PASSWORD);
    return tab;
  };

  it('shows and controls recurring schedules', async () => {
    await using tab = await openAsAdmin('#/streams/default/recurring');
    await tab.sees('No recurring schedules');
    await clientOf().createStream('jobs');
    const event = { namespace: `/${MARKUP}` };
    await clientOf('jobs').recurring('leap').set({ cron: '30 2 29 2 *', timeZone: 'Europe/Berlin', event });
    await tab.page.goto(tab.page.url().replace('default', 'jobs'));
    await tab.sees(/leap.*30 2 29 2 \*.*Europe\/Berlin.*Never/s);
    await tab.submit('Run now');
    await tab.sees('1.1', tab.row('leap'));
    await tab.button('Pause').click();
    await tab.sees('On request');
    await tab.checkAccessibility();
    await tab.submit('Delete');
    await tab.sees('No recurring schedules');
    await clientOf().deleteStream('jobs');
  });

  it('keeps unfinished jobs, and reports what holds retention and what was lost', async () => {
    await clientOf().createStream('jobs');
    const jobs = clientOf('jobs');
    await jobs.produce({ namespace: '/a' });
    for await (const delivery of jobs.group('ocr', { glob: '/**/*' }).deliveries()) {
      await delivery.park('unreadable');
      break;
    }
    await jobs.append([{ namespace: '/b' }, { namespace: '/c' }]);
    await using tab = await openAsAdmin('#/streams');
    await tab.link('Settings', tab.row('jobs')).click();
    await tab.submit('Edit retention', { 'Maximum events': '2', 'Unfinished jobs': 'true' });
    await tab.dialog.getByRole('textbox').fill('jobs');
    await tab.submit(undefined);
    await until('the setting is stored', async () => (await jobs.stream()).settings.keepUnfinished);
    await tab.sees(/Consumer group ocr keeps \d events .* 1\.1 is parked/, tab.card('Retention'));
    await tab.checkAccessibility();
    await jobs.setStream({ maxBytes: 1, keepUnfinished: false });
    await tab.go('#/streams/jobs/groups/ocr');
    await tab.sees('Retention has deleted 1 parked event');
    await clientOf().deleteStream('jobs');
  });

  it('asks before a retention change deletes events', async () => {
    await clientOf().createStream('logs');
    const logs = clientOf('logs');
    for (let count = 0; count < 5; count++) await logs.produce({ namespace: '/a' });
    await using tab = await openAsAdmin('#/streams');
    await tab.link('Settings', tab.row('logs')).click();
    const propose = async (): Promise<void> => {
      await tab.submit('Edit retention', { 'Maximum events': '2' });
      await tab.sees('deletes 3 events from stream logs, up to id 3.1, and keeps 2', tab.dialog);
    };
    await propose();
    await tab.checkAccessibility();
    assert.equal(await tab.button('Save and delete').isDisabled(), true);
    await tab.button('Cancel').click();
    assert.equal((await logs.stream()).settings.maxEvents, null);
    await propose();
    await tab.dialog.getByRole('textbox').fill('logs');
    await tab.submit(undefined);
    await until('the events are deleted', async () => (await logs.stream()).events === 2);
    await clientOf().deleteStream('logs');
  });

  it('creates, configures and deletes a stream', async () => {
    await using tab = await openAsAdmin('#/streams');
    await tab.submit('Create stream', { Name: '<b>x' });
    await tab.sees('<b>x', tab.dialog.getByRole('alert'));
    await tab.submit(undefined, { Name: 'orders', 'Maximum age': '1.5' });
    await tab.sees('1.5 d', tab.row('orders'));
    await tab.checkAccessibility();
    await tab.link('Settings', tab.row('orders')).click();
    await tab.submit('Edit retention', { 'Maximum events': '5000' });
    await tab.sees(/1\.5 d[\s\S]*Unlimited[\s\S]*5,000/, tab.card('Retention'));
    await tab.submit('Add schema', {
      'Namespace glob': `/${MARKUP}`,
      'JSON Schema': JSON.stringify({ title: MARKUP, type: 'array' }),
    });
    await tab.sees(MARKUP, tab.card('Schemas'));
    const client = clientOf('orders');
    const event = { namespace: `/${MARKUP}`, data: {} };
    await assert.rejects(client.produce(event), { code: 'SCHEMA_VIOLATION' });
    await tab.submit('Create channel', { Name: 'marked', 'Namespace globs': `/${MARKUP}` });
    await tab.sees(MARKUP, tab.row('marked'));
    await tab.checkAccessibility();
    await tab.submit('Remove');
    await tab.sees('No schemas');
    await client.append([event, { namespace: '/other' }]);
    await tab.link('marked').click();
    await tab.lists([event.namespace]);
    await tab.page.goBack();
    await tab.submit('Delete');
    await tab.sees('No channels');
    assert.deepEqual(
      [await load(client, { every: 1 }, '/other'), await load(client, {}, '/other')],
      ['1 of 1', '0 of 1'],
    );
    await tab.sees(/Size\s+\d+ B.*Limit\s+4\.9 GiB/s, tab.card('Aggregate snapshots'));
    await tab.sees('No definitions');
    await tab.submit('Discard snapshots');
    await tab.sees('Discarded the snapshots of orders');
    assert.equal(await load(client, {}, '/other'), '1 of 1');
    await client.typed(defineEvents({ '/other': { type: MARKUP, tags: () => ({ area: 1 }) } })).migrate();
    await tab.page.reload();
    await tab.sees(/\/other.*area \(complete through \d+\.\d\)/s, tab.card('Event definitions'));
    await tab.checkAccessibility();
    await tab.button('Delete stream').click();
    await tab.fill({ "Type the stream's name to confirm": 'order' });
    assert.ok(await tab.button('Delete', tab.dialog).isDisabled());
    await tab.submit(undefined, { "Type the stream's name to confirm": 'orders' });
    await tab.sees('1 stream');
    await assert.rejects(client.produce(event), { code: 'NOT_FOUND' });
  });

  it('erases events after a preview and a typed confirmation', async () => {
    await clientOf().createStream('people');
    const client = clientOf('people');
    await client.append([{ namespace: '/a', tags: [MARKUP] }, { namespace: '/b' }]);
    await using tab = await openAsAdmin('#/streams/people/settings');
    await tab.submit('Erase events');
    await tab.sees('an empty selector would erase everything', tab.dialog.getByRole('alert'));
    await tab.submit(undefined, { Tags: MARKUP });
    await tab.sees('permanently erases 1 event from people', tab.dialog);
    await tab.sees(MARKUP, tab.dialog);
    assert.ok(await tab.button('Erase', tab.dialog).isDisabled());
    await tab.checkAccessibility();
    await client.produce({ namespace: '/late', tags: [MARKUP] });
    await tab.submit(undefined, { Reason: MARKUP, "Type the stream's name to confirm": 'people' });
    await tab.sees('2 events match, but the limit is 1', tab.dialog.getByRole('alert'));
    await tab.submit(undefined, { Limit: '2' });
    await tab.sees('Node 1: purged', tab.card('Erasures'));
    await tab.sees(MARKUP, tab.card('Erasures'));
    await tab.checkAccessibility();
    await assert.rejects(client.get('1.1'), { code: 'NOT_FOUND' });
    assert.equal((await client.get('2.1')).namespace, '/b');
    await clientOf().deleteStream('people');
  });

  it('replays and drops selected parked events, and resets a group', async () => {
    const client = clientOf();
    await client.produce({ namespace: '/unrelated' });
    await client.append([1, 2, 3].map((job) => ({ namespace: `/jobs/${job}` })));
    await using tab = await openAsAdmin('#/streams/default/groups');
    await tab.submit('Create group', { Name: 'jobs', 'Namespace globs': '/jobs/*', 'Maximum attempts': '1' });
    await tab.sees('No consumers', tab.row('jobs'));
    await tab.checkAccessibility();
    await tab.link('jobs').click();
    await tab.sees(/Backlog\s+3\s[\s\S]*Oldest\s+\d/, tab.page.locator('.stats'));
    await tab.button('Pause').click();
    await tab.sees('Paused', tab.page.locator('.page-header'));
    await tab.button('Resume').click();
    const seen: string[] = [];
    const stop = new AbortController();
    const worker = client.group('jobs').run(
      async (delivery) => {
        if (seen.push(delivery.event.namespace) <= 3) throw new Error(MARKUP);
      },
      { signal: stop.signal, concurrency: 1, onFailure: () => undefined },
    );
    await tab.lists(['/jobs/1', '/jobs/2', '/jobs/3']);
    await tab.sees(MARKUP, tab.row('/jobs/2'));
    await tab.sees('127.0.0.1', tab.card('Consumers'));
    await tab.checkAccessibility();
    await tab.row('/jobs/2').getByRole('checkbox').check();
    await tab.button('Replay selected').click();
    await tab.lists(['/jobs/1', '/jobs/3']);
    await tab.row('/jobs/3').getByRole('checkbox').check();
    await tab.submit('Drop selected');
    await tab.lists(['/jobs/1']);
    await until('the event is replayed', () => seen.length > 3);
    assert.deepEqual(seen.slice(3), ['/jobs/2']);
    await tab.submit('Reset');
    await until('all events are redelivered', () => seen.length >= 7);
    stop.abort();
    await worker;
    await tab.submit('Delete');
    await tab.sees('No consumer groups');
  });

  it('creates, tests and pauses a webhook, and shows its responses as text', async (context) => {
    const receiver = await Receiver.start(
      (_, count) => (response) => response.writeHead(count === 2 ? 500 : 200).end(MARKUP),
    );
    context.after(() => receiver.stop());
    await using tab = await openAsAdmin('#/streams/default/webhooks');
    await tab.submit('Create webhook', { Name: 'shop', URL: receiver.url, 'Request headers': 'x-token: a:b' });
    const secret = String(await tab.dialog.locator('pre').textContent());
    await tab.button('Done').click();
    await tab.sees('Active', tab.row('shop'));
    await tab.checkAccessibility();
    await tab.link('shop').click();
    await tab.submit('Send test');
    await tab.sees(MARKUP, tab.dialog);
    await tab.button('Done').click();
    const [sent] = receiver.requests;
    assert.ok(sent && verified(sent, secret));
    assert.equal(sent.headers['x-token'], 'a:b');
    await tab.sees(/x-token[\s\S]*Unique across streams/, tab.card('Settings'));
    await clientOf().produce({ namespace: '/hooked' });
    await tab.button('Failed').click();
    await tab.sees('500', tab.row(MARKUP));
    await tab.button('Pause').click();
    await tab.sees('Deliveries are paused');
    await tab.checkAccessibility();
    await tab.button('Resume').click();
    await tab.sees('Active');
    await tab.submit('Delete');
    await tab.sees('No webhooks');
  });

  it('manages users, and logs in and out without exposing credentials', async () => {
    await using tab = await openAsAdmin('#/access');
    await tab.submit('Create user', {
      Name: 'ann',
      Password: PASSWORD,
      'Read events': true,
      'Namespace globs': `/${MARKUP}`,
    });
    await tab.sees(MARKUP, tab.row('ann'));
    await tab.submit(tab.button('Set password', tab.row('ann')), { 'New password': 'another password' });
    await tab.sees('Changed the password');
    await tab.checkAccessibility();
    const [token = ''] = await tab.page.evaluate<string[]>('Object.values(sessionStorage)');
    assert.deepEqual(
      tab.requests.filter((url) => url.includes(token) || url.includes('onerror')),
      [],
    );
    assert.deepEqual(await tab.page.context().storageState(), { cookies: [], origins: [] });
    await tab.page.reload();
    await tab.button('Log out root').click();
    await tab.logIn('ann', PASSWORD);
    await tab.sees('password', tab.page.getByRole('alert'));
    assert.equal(await tab.page.evaluate('sessionStorage.length'), 0);
    await tab.checkAccessibility();
    await tab.logIn('ann', 'another password');
    await tab.sees('requires the admin permission');
  });

  it('edits a key, and sends only what was changed', async () => {
    const { access } = clientOf();
    await access.createKey('editable', [{ actions: ['read'], namespaces: ['/a/*'] }]);
    await using tab = await openAsAdmin('#/access');
    await tab.row('editable').getByRole('button', { name: 'Edit' }).click();
    await tab.fill({ 'Append events': true });
    await access.setKey('editable', { rateLimits: ['read=9/s'] });
    await tab.checkAccessibility();
    await tab.button('Save').click();
    await tab.sees('Changed API key editable');
    const { permissions, rateLimits } = await access.key('editable');
    assert.deepEqual(
      [permissions[0].actions, permissions[0].namespaces, rateLimits],
      [['append', 'read'], ['/a/*'], ['read=9/s']],
    );
    await access.revokeKey('editable');
  });

  it('creates a key that sees only its consumer group', async () => {
    for (const name of ['invoices', 'parcels']) await clientOf().group(name).create();
    await using tab = await openAsAdmin('#/access');
    await tab.submit('Create API key', { Name: 'clerk', 'Read events': true, 'Consumer groups': 'invoices' });
    const secret = String(await tab.dialog.locator('pre').first().textContent());
    const url = String(await tab.dialog.locator('pre').last().textContent());
    assert.match(url, new RegExp(String.raw`^flotillas://${secret}@[\w.:,]+\?ca=[0-9a-f]{64}$`));
    await tab.button('Done').click();
    await tab.sees('for groups invoices', tab.row('clerk'));

    await using clerk = await open();
    await clerk.button('API key').click();
    await clerk.fill({ 'API key or token': secret });
    await clerk.button('Log in').click();
    await clerk.link('Consumer groups').click();
    await clerk.sees('invoices');
    assert.doesNotMatch(await clerk.text(), /parcels|Scheduled|Settings/);
    await clientOf().produce({ namespace: '/invoices/1' });
    await clerk.link('Streams').click();
    await clerk.link('default').click();
    await clerk.link('invoices').click();
    await clerk.card('Next waiting jobs').locator('.event-link').first().waitFor();
    assert.equal(await clerk.card('Next waiting jobs').getByRole('link').count(), 0, 'it may not read events');
  });

  it("shows a secret once, hides forbidden actions, and ends a key's session on revocation", async () => {
    await clientOf().append([{ namespace: '/public/1' }, { namespace: '/private/1' }]);
    await using tab = await openAsAdmin('#/access');
    await tab.submit('Create API key', { Name: 'viewer', 'Read events': true, 'Namespace globs': '/public/**' });
    const secret = String(await tab.dialog.locator('pre').first().textContent());
    await tab.button('Done').click();
    await tab.sees('/public/**', tab.row('viewer'));
    assert.ok(!(await tab.page.content()).includes(secret));

    await using viewer = await open();
    await viewer.page.setViewportSize(PHONE);
    await viewer.button('API key').click();
    await viewer.fill({ 'API key or token': secret });
    await viewer.button('Log in').click();
    await viewer.sees('1 stream');
    await viewer.button('Menu').click();
    assert.doesNotMatch(await viewer.text(), /Create stream|Overview|Access|Webhooks|Settings/);
    await viewer.link('Events').click();
    await viewer.button('Live tail').click();
    await viewer.lists(['/public/1']);
    await viewer.button('Filters and namespaces').click();
    await viewer.sees('/public', viewer.card('Namespaces'));
    assert.doesNotMatch(await viewer.text(), /Produce event|private/);
    const [token] = await viewer.page.evaluate<string[]>('Object.values(sessionStorage)');
    assert.notEqual(token, secret);
    const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
    const url = `${consoleUrl(cluster().node(1))}v1/streams/default/events`;
    const append = { method: 'POST', body: '{"namespace":"/public/2"}' };
    assert.equal((await getOverTls(url, [cluster().key.ca], headers, undefined, append)).status, 403);

    await tab.submit(tab.button('Revoke', tab.row('viewer')));
    await viewer.sees('Your session has expired or was revoked');
  });

  it('names the webhooks of a revoked key and pauses them', async () => {
    const { secret } = await clientOf().access.createKey('partner', [{ actions: ['manage'] }]);
    const partner = cluster().client({ ca: cluster().key.ca, apiKey: secret });
    await partner.webhook('left-behind').create({ url: 'http://127.0.0.1:9/hook', glob: '/none', start: 'end' });
    await using tab = await openAsAdmin('#/access');
    await tab.button('Revoke', tab.row('partner')).click();
    await tab.button('Revoke', tab.dialog).click();
    await tab.sees('Paused', tab.row('left-behind'));
    await tab.checkAccessibility();
    assert.equal((await clientOf().webhook('left-behind').info()).paused, true);
  });
});
