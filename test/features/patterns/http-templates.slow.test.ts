/** Each HTTP parameter that takes a pattern refuses a template. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CONDITION } from '../../../src/http/events/append.ts';
import { checkValue } from '../../../src/http/openapi/validation.ts';
import { MESSAGES } from '../../../src/http/websocket/socket-session.ts';
import { HttpApis } from '../../support/clients/http-api.ts';
import { documentedRoutes, minimalBody, samplePath } from '../../support/clients/http-operations.ts';
import { httpOptions, optionsWith } from './pattern-options.ts';

const apis = new HttpApis();
after(() => apis.close());
const address = await apis.serve({});

async function assertRefused(name: string, refusalOf: (pattern: string) => Promise<string> | string) {
  assert.match(await refusalOf('/orders/{id}'), /use a glob with \*/, name);
  for (const pattern of ['/orders/7', '/orders/eu-{id}'])
    assert.doesNotMatch(await refusalOf(pattern), /use a glob/, name);
}

for (const { method, path, operation } of documentedRoutes()) {
  const schema = operation.body?.['application/json'];
  const inQuery = httpOptions({ properties: operation.query });
  const inBody = httpOptions(schema ?? {});
  const inHeader = operation.headers?.['Append-Condition'] ? httpOptions(CONDITION) : [];
  if (inQuery.length + inBody.length + inHeader.length === 0) continue;

  const send = async ({ query = {}, body = {}, headers = {} }): Promise<string> => {
    for (const grant of body.permissions ?? []) grant.actions = ['read'];
    if (body.settings) body.settings = { ...minimalBody(schema).settings, ...body.settings };
    const response = await fetch(`http://${address}${samplePath(path)}?${new URLSearchParams(query)}`, {
      method,
      headers: { ...(schema && { 'content-type': 'application/json' }), ...headers },
      body: schema && JSON.stringify({ ...minimalBody(schema), ...body }),
    });
    const text = await response.text();
    return response.status === 400 ? text : '';
  };

  test(`${method} ${path} refuses a template`, async () => {
    for (const [name] of inQuery)
      await assertRefused(name, (glob) =>
        send({ query: { [name]: name === 'anyOf' ? JSON.stringify([{ glob }]) : glob } }),
      );
    for (const keys of inBody) await assertRefused(keys.join(), (glob) => send({ body: optionsWith(keys, glob) }));
    for (const keys of inHeader)
      await assertRefused(keys.join(), (glob) =>
        send({ headers: { 'append-condition': JSON.stringify(optionsWith(keys, glob)) } }),
      );
  });
}

test('a WebSocket message refuses a template', async () => {
  assert.notDeepEqual(httpOptions(MESSAGES.subscribe), []);
  for (const [op, schema] of Object.entries(MESSAGES))
    for (const keys of httpOptions(schema))
      await assertRefused(keys.join(), (glob) => {
        try {
          checkValue(schema, { ...minimalBody(schema), ...optionsWith(keys, glob) }, op);
          return '';
        } catch (error) {
          return String(error);
        }
      });
});
