import assert from 'node:assert/strict';
import { afterEach, it } from 'node:test';
import { HttpApis } from '../support/clients/http-api.js';

const apis = new HttpApis();
afterEach(() => apis.close());

it('the page to try the API has all that it names from this server, and may get nothing from elsewhere', async () => {
  const url = `http://${await apis.serve({})}/v1/docs`;
  const page = await fetch(url);
  assert.match(page.headers.get('content-type') ?? '', /^text\/html/);
  const policy = page.headers.get('content-security-policy') ?? '';
  assert.match(policy, /^default-src 'none'; script-src 'self'; connect-src 'self';/);
  assert.doesNotMatch(policy, /https?:|\*|unsafe-eval/);
  const named = [...(await page.text()).matchAll(/ (?:src|spec-url)="([^"]+)"/g)].map(([, name = '']) => name);
  assert.deepEqual(named, ['docs.js', 'openapi.json']);
  const [script, document] = await Promise.all(named.map((name) => fetch(new URL(name, url))));
  assert.match(script?.headers.get('content-type') ?? '', /^text\/javascript/);
  // The element that the page is made of.
  assert.match((await script?.text()) ?? '', /["'`]rapi-doc["'`]/);
  assert.equal(document?.status, 200);
});

it('the page about the protocol over gRPC stands beside it', async () => {
  const page = await fetch(`http://${await apis.serve({})}/v1/protocol`);
  assert.match(await page.text(), /EventService/);
});
