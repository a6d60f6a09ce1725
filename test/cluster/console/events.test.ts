import assert from 'node:assert/strict';
import { exec } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, it } from 'node:test';
import { promisify } from 'node:util';
import { consoleFixture } from '../../support/browser/console-fixture.ts';
import { consoleUrl, MARKUP } from '../../support/browser/tab.ts';
import { isRemoved } from '../../support/clients/removed-event.ts';
import { until } from '../../support/until.ts';

const pristine = 'the tests find events on the page by their short ids';
const shell = async (command: string): Promise<string> => (await promisify(exec)(command)).stdout;
const orders = (newest: number, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `/orders/${newest - at}`);

describe('events in the console', () => {
  const { cluster, open } = consoleFixture({ nodes: 1, isEmbedded: true, pristine });
  const newStream = async (stream: string) => {
    const client = cluster().client({ stream });
    await client.createStream(stream);
    return client;
  };

  it('loads behind a path prefix in under 200 KB, and its getting-started command works', async (context) => {
    const proxy = createServer((incoming, outgoing) => {
      const { method, headers, url = '' } = incoming;
      const forwarded = request(consoleUrl(cluster().node(1)), {
        method,
        headers,
        path: url.slice('/ops/flotilla'.length),
      });
      forwarded.on('response', (response) =>
        response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
      );
      incoming.pipe(forwarded).on('error', () => outgoing.destroy());
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    context.after(() => proxy.close());
    await using tab = await open('', `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/ops/flotilla/`);
    await tab.sees('No events yet');
    const bytes = await tab.page.evaluate<number>(
      'document.fonts.ready.then(() => performance.getEntries().reduce((n, each) => n + (each.transferSize ?? 0), 0))',
    );
    context.diagnostic(`first load: ${bytes} bytes`);
    assert.ok(bytes > 50_000 && bytes < 200_000, `${bytes} bytes`);
    await tab.checkAccessibility();
    const command = await tab.copied(tab.button('Copy').first());
    await tab.link('Events').click();
    await tab.sees('No events yet', tab.card('Stored events'));
    await shell(command);
    await tab.lists(['/hello']);
  });

  it('pages in both directions, filters, and restores a view from its URL', async () => {
    const client = await newStream('paging');
    await client.append(
      orders(120, 120)
        .reverse()
        .map((namespace, at) => ({ namespace, type: at % 2 ? 'paid' : 'placed', data: { total: at + 1 } })),
    );
    await using tab = await open('#/streams/paging/events');
    await tab.lists(orders(120, 50));
    for (const [button, newest, count] of [
      ['Older', 70, 50],
      ['Older', 20, 20],
      ['Newer', 70, 50],
      ['Oldest', 50, 50],
    ] as const) {
      await tab.button(button).click();
      await tab.lists(orders(newest, count));
    }
    await tab.fill({ 'Namespace glob': '/orders/1?', Type: 'paid', 'Field condition': 'data.total > 14', Since: '1h' });
    await tab.page.keyboard.press('Enter');
    await tab.lists(['/orders/18', '/orders/16']);
    await tab.page.reload();
    await tab.lists(['/orders/18', '/orders/16']);
    assert.equal(JSON.parse(await shell(await tab.copied(tab.button('Copy as curl')))).events.length, 2);
    await tab.fill({ Until: '30m' });
    await tab.button('Apply').click();
    await tab.sees('No matching events');
    await tab.fill({ 'Namespace glob': '/orders/[' });
    await tab.button('Apply').click();
    await tab.sees('character class', tab.page.getByRole('alert'));
    await tab.button('Clear').click();
    await tab.sees(/\/orders\s+120/, tab.card('Namespaces'));
    await tab.button('More').click();
    await tab.link('40 1').click();
    await tab.lists(['/orders/40']);
    assert.equal(await tab.page.getByLabel('Namespace glob').inputValue(), '/orders/40');
    await tab.checkAccessibility();
  });

  it('treats markup and shell syntax in every field as text', async () => {
    const client = await newStream('markup');
    const parent = await client.produce({ namespace: '/parent' });
    const namespace = `/${MARKUP}[*]$(echo no)`;
    const data = `{${JSON.stringify(MARKUP)}:12345678901234567890}`;
    await using tab = await open('#/streams/markup/events');
    await tab.submit('Produce event', {
      Namespace: namespace,
      Type: MARKUP,
      Data: '{',
      Metadata: `${MARKUP}: ${MARKUP}`,
      'Parent id': parent.id,
    });
    await tab.sees('invalid JSON', tab.dialog);
    await tab.checkAccessibility();
    await tab.fill({ Data: data }, tab.dialog);
    await shell(await tab.copied(tab.button('Copy as curl', tab.dialog)));
    await tab.submit(undefined);
    await tab.lists([namespace, namespace, '/parent']);
    for (const event of [await client.get('2.1'), await client.get('3.1')])
      assert.deepEqual([event.type, event.text(), event.parentId], [MARKUP, data, parent.id]);
    await tab.link(`${namespace} 2`).click();
    await tab.lists([namespace, namespace]);
    await tab.link('3.1').click();
    for (const card of ['Details', 'Metadata', 'Causation']) await tab.sees(MARKUP, tab.card(card));
    await tab.sees(`${JSON.stringify(MARKUP)}: 12345678901234567890`, tab.dialog);
    await tab.checkAccessibility();
    await tab.link('1.1', tab.card('Causation')).click();
    await tab.sees(/1\.1[\s\S]*2\.1[\s\S]*3\.1/, tab.card('Causation'));
    assert.equal(await tab.page.locator('main img').count(), 0);
  });

  it("shows an event's tags, and a tag's history", async () => {
    const client = await newStream('tags');
    await client.append([
      { namespace: '/courses/1', tags: ['course:1'] },
      { namespace: '/students/1', tags: [MARKUP] },
    ]);
    await using tab = await open('#/streams/tags/events');
    await tab.submit('Produce event', { Namespace: '/enrolments/1', Tags: 'x'.repeat(257) });
    await tab.sees('longer than 256 bytes', tab.dialog);
    await tab.submit(undefined, { Tags: `course:1\n${MARKUP}` });
    await tab.lists(['/enrolments/1', '/students/1', '/courses/1']);
    await tab.checkAccessibility();
    await tab.link('course:1', tab.row('/enrolments/1')).click();
    await tab.lists(['/enrolments/1', '/courses/1']);
    await tab.link('3.1').click();
    await tab.link(MARKUP, tab.card('Details')).click();
    await tab.lists(['/enrolments/1', '/students/1']);
    assert.equal(await tab.page.getByLabel('Tag', { exact: true }).inputValue(), MARKUP);
    await tab.fill({ Tag: 'course:1' });
    await tab.button('Apply').click();
    await tab.lists(['/enrolments/1', '/courses/1']);
    assert.equal(JSON.parse(await shell(await tab.copied(tab.button('Copy as curl')))).events.length, 2);

    await tab.go('#/streams/tags/settings');
    await tab.submit('Create channel', { Name: 'both', Tags: `course:1\n${MARKUP}` });
    await tab.sees(`tag ${MARKUP}`, tab.card('Channels'));
    await tab.link('both').click();
    await tab.lists(['/enrolments/1']);
    assert.equal(await tab.page.locator('main img').count(), 0);
  });

  it('does not duplicate an event whose response was lost', async () => {
    await newStream('retry');
    await using tab = await open('#/streams/retry/events');
    await tab.page.route(/firstSentMsAgo/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await tab.submit('Produce event', { Namespace: '/once' });
    await tab.sees('may or may not have taken effect');
    await tab.submit(undefined);
    await tab.sees('Produced event 1.1');
  });

  it('schedules an event and cancels its delivery', async () => {
    const client = await newStream('later');
    await client.append(orders(25, 25).map((namespace) => ({ namespace, delayMs: 3_600_000 })));
    await using tab = await open('#/streams/later/scheduled');
    await tab.submit('Produce event', { Namespace: `/${MARKUP}`, Delay: '120' });
    await tab.button('Next').click();
    await tab.sees('In 2 h', tab.row(MARKUP));
    await tab.checkAccessibility();
    await tab.submit('Cancel delivery');
    await tab.sees('25 pending events');
    await tab.button('First').click();
    await tab.lists(orders(25, 25));
  });

  it('shows a 1 MiB event in parts and downloads it whole', async () => {
    const data = Buffer.alloc(2 ** 20, Buffer.of(0xff, 0x41));
    await (await newStream('large')).produce({ namespace: '/large', data, contentType: 'image/png' });
    await using tab = await open('#/streams/large/events?event=1.1');
    await tab.sees('000000  ff 41 ff 41', tab.dialog);
    await tab.button('Next part').click();
    await tab.sees('001000  ff 41', tab.dialog);
    await tab.button('Text').click();
    await tab.sees('A\ufffdA', tab.dialog);
    assert.ok((await tab.text(tab.dialog)).length < 40_000);
    const [download] = await Promise.all([tab.page.waitForEvent('download'), tab.button('Download').click()]);
    assert.ok(data.equals(await readFile(await download.path())));
  });

  it('pauses and resumes a tail, and reports skipped events', async () => {
    const client = await newStream('tail');
    await using tab = await open('#/streams/tail/events?glob=/orders/*');
    await tab.button('Live tail').click();
    await client.append([{ namespace: '/other' }, { namespace: '/orders/1' }]);
    await tab.lists(orders(1, 1));
    await Promise.all([tab.page.waitForEvent('requestfailed'), tab.button('Pause').click()]);
    await client.produce({ namespace: '/orders/2' });
    await tab.checkAccessibility();
    await tab.lists(orders(1, 1));
    await tab.button('Resume').click();
    await tab.lists(orders(2, 2));
    await client.append(
      orders(5002, 5000)
        .reverse()
        .map((namespace) => ({ namespace })),
    );
    await tab.lists(orders(5002, 100));
    await tab.sees(/Skipped [\d,]+ events to keep up/);
  });

  it('jumps to the end of the stream if a tail exceeds its data rate', async () => {
    const client = await newStream('flood');
    await client.produce({ namespace: '/first' });
    await using tab = await open('#/streams/flood/events?live=true&since=1h');
    await tab.lists(['/first']);
    await Promise.all([tab.page.waitForEvent('requestfailed'), tab.button('Pause').click()]);
    for (let at = 1; at <= 12; at++) await client.produce({ namespace: `/large/${at}`, data: 'x'.repeat(2 ** 20) });
    // With the clock stopped, the tail exceeds its data rate on any machine.
    await tab.page.evaluate('performance.now = () => 1');
    await tab.button('Resume').click();
    await tab.sees('/large/12');
    await tab.sees('Skipped some events');
    assert.equal(await tab.row('/large/11').count(), 0);
  });

  it('resumes a tail without a gap, although retention has deleted its last event', async () => {
    const client = cluster().client({ stream: 'quiet' });
    await client.createStream('quiet', { maxEvents: 100 });
    const { id } = await client.produce({ namespace: '/alarms/1' });
    await using tab = await open('#/streams/quiet/events?live=true&glob=/alarms/*');
    await tab.lists(['/alarms/1']);
    await client.append(orders(1000, 1000).map((namespace) => ({ namespace })));
    await until('retention has deleted the alarm', () => isRemoved(client, id));
    // This event has no position, and shows that the page has read what came before it.
    await client.publish([{ namespace: '/alarms/seen' }]);
    await tab.lists(['/alarms/seen', '/alarms/1']);
    await cluster().node(1).kill('SIGTERM');
    await cluster().start();
    await client.produce({ namespace: '/alarms/2' });
    await tab.lists(['/alarms/2', '/alarms/seen', '/alarms/1']);
    assert.equal(await tab.page.getByText('Skipped some events').count(), 0);
  });

  it('works with the keyboard alone, and remembers the theme', async () => {
    await (await newStream('keyboard')).produce({ namespace: '/keys' });
    await using tab = await open('#/streams/keyboard/events');
    await tab.lists(['/keys']);
    const { keyboard } = tab.page;
    const focused = (): Promise<string> => tab.page.evaluate('document.activeElement.textContent');
    const activate = async (label: string): Promise<void> => {
      for (let presses = 0; (await focused()) !== label; presses++) {
        assert.ok(presses < 40, `Tab does not reach ${label}`);
        await keyboard.press('Tab');
      }
      await keyboard.press('Enter');
    };
    await activate('Switch theme');
    await activate('1.1');
    await tab.sees('This event has no data');
    await keyboard.press('Escape');
    await tab.dialog.waitFor({ state: 'detached' });
    assert.equal(await focused(), '1.1');
    await tab.page.reload();
    assert.equal(await tab.page.evaluate('getComputedStyle(document.body).colorScheme'), 'dark');
  });
});
