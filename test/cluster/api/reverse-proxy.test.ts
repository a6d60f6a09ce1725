/** A browser uses a secured node through nginx, with the configuration and the code from the manual. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { launchChromium } from '../../support/browser/chromium.ts';
import { blocksOf } from '../../support/docs.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import type { CommandProcess } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { startNginx } from '../../support/processes/nginx.ts';
import { until } from '../../support/until.ts';

const cluster = await Cluster.plan({ nodes: 1, isEmbedded: true, isSecure: true });
const node = cluster.node(1);
const folder = dirname(cluster.dataDir);
const host = `127.0.0.1:${await freePort()}`;
let nginx: CommandProcess;
let browser: Browser;
let page: Page;
let authorization = '';

function configuration(): string {
  const [location = '', tls = ''] = blocksOf('operations/hosting.md#run-behind-a-reverse-proxy', node).map(
    ({ text }) => text,
  );
  return `
      server {
        listen ${host};
        ${tls.replace('/etc/flotilla', folder)}
        ${location.replace('http://', 'https://')}
        location /defaults/ { proxy_pass https://127.0.0.1:${node.port + 1000}/; }
        location = / { default_type text/html; return 200 '<!doctype html>'; }
      }`;
}

async function call(path: string, body?: unknown) {
  const headers = { authorization, 'content-type': 'application/json' };
  const post = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) };
  const response = await fetch(`http://${host}${path}`, { headers, ...post });
  const text = await response.text();
  assert.ok(response.ok, text + nginx.stderr);
  return JSON.parse(text);
}

const EVENTS = '/v1/streams/default/events';
const append = (...events: object[]) => call(`/flotilla${EVENTS}`, events);
const newToken = async (lifetimeMs: number): Promise<string> =>
  (await call('/flotilla/v1/tokens', { lifetimeMs })).token;
const inPage = (condition: string) => until(condition, () => page.evaluate<boolean>(condition));

before(async () => {
  writeFileSync(join(folder, 'ca.pem'), cluster.key.ca);
  nginx = startNginx(folder, configuration());
  await cluster.start();
  const { access } = cluster.client({ ca: cluster.key.ca, identity: cluster.key.identity });
  const { secret } = await access.createKey('shop', [{ actions: ['append', 'read'] }]);
  authorization = `Bearer ${secret}`;
  await until('nginx listens', () => call('/flotilla/livez').catch(() => undefined), { state: () => nginx.stderr });
  browser = await launchChromium();
  page = await browser.newPage();
  await page.exposeFunction('newToken', newToken);
});
after(async () => {
  await browser?.close();
  await cluster.close();
});

test('large batches pass through the proxy, and next links stay under the prefix', async () => {
  await append(...['/pages/1', '/pages/2'].map((namespace) => ({ namespace, data: 'x'.repeat(900_000) })));
  const { next } = await call(`/flotilla${EVENTS}?glob=/pages/*&limit=1`);
  assert.equal((await call(next)).events[0].namespace, '/pages/2');
});

async function follow(prefix: string, namespace: string, firstLifetimeMs: number): Promise<void> {
  await page.goto(`http://${host}/`);
  const example = blocksOf('guides/http-reading.md', node).find(({ text }) => text.includes('function followSecured'));
  const content = `${example?.text}
    const heard = [];
    let tokens = 0;
    const getToken = () => newToken(++tokens === 1 ? ${firstLifetimeMs} : 600000);
    followSecured('${prefix}${EVENTS}?glob=${namespace}', getToken, ({ data }) => heard.push(data));`;
  await page.addScriptTag({ content });
}

for (const prefix of ['/flotilla', '/defaults'])
  test(`server-sent events are not buffered under ${prefix}`, async () => {
    await follow(prefix, prefix, 600_000);
    await append({ namespace: prefix, data: 'a: é' });
    await inPage('heard.length > 0');
    assert.deepEqual(await page.evaluate('[heard, tokens]'), [['a: é'], 1]);
  });

test('a page resumes with a new token when the first one expires', async () => {
  await append({ namespace: '/resumed', data: 'before' });
  await follow('/flotilla', '/resumed', 3000);
  await inPage('tokens === 2');
  await append({ namespace: '/resumed', data: 'after' });
  await inPage('heard.includes("after")');
  assert.deepEqual(await page.evaluate('heard'), ['before', 'after']);
});

test("a page on the proxy's origin subscribes over a WebSocket", async () => {
  await page.goto(`http://${host}/`);
  const content = `const heard = [];
    const protocols = ['flotilla', '${await newToken(600_000)}'];
    const socket = new WebSocket('ws://${host}/flotilla/v1/streams/default/socket', protocols);
    socket.onopen = () => socket.send('{"op":"subscribe","id":"a","glob":["/socket"]}');
    socket.onmessage = ({ data }) => heard.push(...(JSON.parse(data).events ?? []));`;
  await page.addScriptTag({ content });
  await append({ namespace: '/socket', data: 'hello' });
  await inPage('heard.length > 0');
  assert.equal(await page.evaluate('heard[0].data'), 'hello');
});

test('the API reference sends its calls under the prefix', async () => {
  await page.goto(`http://${host}/defaults/v1/docs#get-/v1/streams`);
  const [request] = await Promise.all([
    page.waitForRequest(/\/v1\/streams/),
    page.getByRole('button', { name: /^try/i }).click(),
  ]);
  assert.equal(request.url(), `http://${host}/defaults/v1/streams`);
});
