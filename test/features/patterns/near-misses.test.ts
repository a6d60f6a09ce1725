/** Erasures and schemas that would silently do something else than they appear to. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { ASSERTIONS, LISTED, NAMED, SINGLE } from '../../../src/schema/dialects.js';
import { Cluster } from '../../support/processes/cluster.js';
import { captureWarnings } from '../../support/warnings.js';

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1 });
after(() => cluster.close());
await cluster.start();
const [node, client] = [cluster.node(1), cluster.client()];
const append = (...names: string[]) => client.append(names.map((namespace) => ({ namespace, type: 'any' })));

async function call(method: string, path: string, body: object) {
  const request = { method, body: JSON.stringify(body), headers: { 'content-type': 'application/json' } };
  const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/default${path}`, request);
  return { status: response.status, warning: response.headers.get('warning') ?? '', text: await response.text() };
}

test('an erasure refuses a template as an exclusion, and accepts escaped braces', async () => {
  await append('/users/1/created', '/users/1/invoiced', '/users/{id}/invoiced');
  const exclude = ['/users/{id}/invoiced'];
  await assert.rejects(client.erase({ subtree: '/users/1', exclude }), { code: 'INVALID_ARGUMENT' });
  const { status, text } = await call('POST', '/erasures', { filter: { subtrees: ['/users/1'], exclude } });
  assert.deepEqual([status, text.includes('filter.exclude: {id}')], [400, true]);
  assert.equal((await client.erase({ subtree: '/users', exclude: '/users/[{]id}/invoiced' })).events, 2);
});

test('an erasure counts the events that only a parent or a leading dot keeps from its globs', async (context) => {
  const warnings = captureWarnings(context);
  await append('/c/7', '/c/7/a', '/c/7/.b', '/c/7/a/.b/.c', '/c/70', '/c/8/a', '/c/.9/a');
  await append(...new Array(101).fill('/many'));
  const glob = '/c/7/**';
  for (const [selector, expected] of [
    [{ glob }, '3 events'],
    [{ glob: '/c/7/**/*' }, '3 events'],
    [{ glob: '/*/7/**' }, '3 events'],
    [{ glob: '/C/7/**', ignoreCase: true }, '3 events'],
    [{ glob, types: ['any'] }, '3 events'],
    [{ glob: '/c/7/*' }, '2 events'],
    [{ glob: [glob, '/c/7'] }, '2 events'],
    [{ glob, exclude: '/c/7' }, '2 events'],
    [{ anyOf: [{ glob }, { glob: '/c/7/*' }, { glob: '/c/7' }] }, '2 events'],
    [{ templates: ['/c/*/a'] }, '1 event'],
    [{ glob: '/many/**' }, 'at least 100 events'],
    [{ glob: '/c/8/**' }],
    [{ glob: '/c/7/a' }],
    [{ glob, types: ['other'] }],
    [{ glob, where: 'type = other' }],
    [{ glob, subtree: '/c/7' }],
    [{ glob: '/**/*' }],
  ]) {
    await client.erase(selector, { dryRun: true });
    const counts = warnings.splice(0).map((each) => /leaves out (.*?) in /.exec(each)?.[1]);
    assert.deepEqual(counts, expected ? [expected] : [], JSON.stringify(selector));
  }
});

test('the client, HTTP and the CLI each report the parent that an erasure leaves', async (context) => {
  const warnings = captureWarnings(context);
  await append('/p/7', '/p/7/a');
  assert.equal((await client.erase({ glob: '/p/7/**' })).events, 1);
  const { warning } = await call('POST', '/erasures', { filter: { globs: ['/p/7/**'] } });
  const { stderr } = await cluster.command(node, ['erase', '-n', '/p/7/**', '--yes']);
  for (const text of [warnings.join(), warning, stderr]) assert.match(text, /leaves out 1 event in .* subtree/);
});

test('setting a schema reports a keyword that is close to a known one', async (context) => {
  const warnings = captureWarnings(context);
  const schemas = { '/a': { requried: ['id'] } };
  assert.deepEqual((await client.setStream({ schemas })).settings.schemas, schemas);
  assert.match(warnings.splice(0).join(), /\/requried is ignored; did you mean "required"/);
  assert.match((await call('PATCH', '', { schemas })).warning, /did you mean 'required'/);
  for (const [schema, path, intended] of [
    [{ properties: { a: { maxLenght: 1 } } }, '/properties/a/maxLenght', 'maxLength'],
    [{ anyOf: [{ items: { tpye: 'string' } }] }, '/anyOf/0/items/tpye', 'type'],
    [{ $defs: { a: { 'max-items': 1 } } }, '/$defs/a/max-items', 'maxItems'],
    [{ not: { ref: '#' } }, '/not/ref', '$ref'],
    ...[...ASSERTIONS, ...LISTED, ...NAMED, ...SINGLE].map((each) => [{ [each.toUpperCase()]: 1 }, '', each]),
  ]) {
    await client.setStream({ schemas: { '/a': schema } });
    assert.ok(warnings.pop()?.includes(`${path} is ignored; did you mean "${intended}"`), intended);
  }
});

test('annotations, property names and values are not taken for misspelled keywords', async (context) => {
  const warnings = captureWarnings(context);
  const annotations = `format title description $comment id example examples default deprecated readOnly writeOnly
    contentEncoding contentMediaType contentSchema discriminator errorMessage enumNames note x-type @type`.split(/\s+/);
  const schema = {
    ...Object.fromEntries(annotations.map((name) => [name, 'email'])),
    properties: { requried: { const: { tpye: 1 }, default: { tpye: 1 } }, item: { enum: [{ tpye: 1 }] } },
    dependentRequired: { item: ['types'] },
  };
  await client.setStream({ schemas: { '/a': schema } });
  assert.deepEqual(warnings, []);
});
