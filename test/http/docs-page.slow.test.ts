import assert from 'node:assert/strict';
import { afterEach, it } from 'node:test';
import { HttpApis } from '../support/clients/http-api.ts';

const apis = new HttpApis();
afterEach(() => apis.close());

it('the API explorer loads all its resources from this server, and its CSP blocks other origins', async () => {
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
  // The custom element that renders the page.
  assert.match((await script?.text()) ?? '', /["'`]rapi-doc["'`]/);
  assert.equal(document?.status, 200);
});

it('serves the gRPC protocol reference', async () => {
  const page = await fetch(`http://${await apis.serve({})}/v1/protocol`);
  assert.match(await page.text(), /EventService/);
});
