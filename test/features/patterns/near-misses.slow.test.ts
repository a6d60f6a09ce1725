/** Erasures, schemas and conditions that would silently do something else than they appear to. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { backUp } from '../../../src/offline/index.ts';
import { ASSERTIONS, LISTED, NAMED, SINGLE } from '../../../src/schema/dialects.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { callCli } from '../../support/processes/in-process-cli.ts';
import { captureWarnings } from '../../support/warnings.ts';

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1 });
after(() => cluster.close());
await cluster.start();
const [node, client] = [cluster.node(1), cluster.client()];
const SKIPS = /nothing was erased.*subtree.*exclude/;
const append = (...names: string[]) => client.append(names.map((namespace) => ({ namespace, type: 'any' })));

async function call(method: string, path: string, body: object, headers = {}) {
  const request = { method, body: JSON.stringify(body), headers: { 'content-type': 'application/json', ...headers } };
  const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/default${path}`, request);
  return { status: response.status, warning: response.headers.get('warning') ?? '', text: await response.text() };
}

test('an erasure refuses a template as an exclusion, and accepts escaped braces', async () => {
  await append('/users/1/created', '/users/1/invoiced', '/users/{id}/invoiced');
  const exclude = ['/users/{id}/invoiced'];
  await assert.rejects(client.erase({ subtree: '/users/1', exclude }), { code: 'INVALID_ARGUMENT' });
  const { status, text } = await call('POST', '/erasures', { filter: { subtrees: ['/users/1'], exclude } });
  assert.deepEqual([status, text.includes('exclude: {id}')], [400, true]);
  assert.equal((await client.erase({ subtree: '/users', exclude: '/users/[{]id}/invoiced' })).events, 2);
});

test('an erasure is refused if only a parent or a leading dot keeps an event from its globs', async () => {
  await append('/c/7', '/c/7/a', '/c/7/.b', '/c/7/a/.b/.c', '/c/70', '/c/8/a', '/c/.9/a');
  const glob = '/c/7/**';
  for (const selector of [
    { glob },
    { glob: '/c/7/**/*' },
    { glob: '/*/7/**' },
    { glob: '/C/7/**', ignoreCase: true },
    { glob, types: ['any'] },
    { glob: '/c/7/*' },
    { glob: [glob, '/c/7'] },
    { glob, exclude: '/c/7' },
    { anyOf: [{ glob }, { glob: '/c/7/*' }, { glob: '/c/7' }] },
    { templates: ['/c/*/a'] },
  ])
    for (const dryRun of [true, false])
      await assert.rejects(client.erase(selector, { dryRun }), { code: 'INVALID_ARGUMENT', message: SKIPS });
  for (const [selector, events] of [
    [{ glob: '/c/8/**' }, 1],
    [{ glob: '/c/7/a' }, 1],
    [{ glob, types: ['other'] }, 0],
    [{ glob, where: 'type = other' }, 0],
    [{ glob, subtree: '/c/7' }, 4],
    [{ glob, exclude: ['/c/7', '/c/7/.b', '/c/7/a/.b/.c'] }, 1],
  ] as const)
    assert.equal((await client.erase(selector, { dryRun: true })).events, events, JSON.stringify(selector));
});

test('HTTP, the CLI and a backup refuse an erasure that would leave the parent', async () => {
  await append('/p/7', '/p/7/a');
  const { status, text } = await call('POST', '/erasures', { filter: { globs: ['/p/7/**'] } });
  assert.deepEqual([status, SKIPS.test(text)], [400, true]);
  const backup = join(await mkdtemp(join(tmpdir(), 'flotilla-')), 'backup');
  after(() => rm(dirname(backup), { recursive: true }));
  await backUp({ client, stream: 'default', directory: backup });
  for (const place of [
    ['-p', String(node.port)],
    ['--backup', backup],
  ]) {
    const args = ['erase', '-n', '/p/7/**', '--yes', ...place];
    const erase = (...more: string[]) => callCli([...args, ...more]);
    assert.match((await erase()).stderr, SKIPS);
    assert.match((await erase('--exclude', '/p/7')).stdout, / 1 event\b/);
  }
  assert.equal((await client.erase({ subtree: '/p/7' })).events, 1);
});

test('a condition is refused if its glob is the namespace of an event but does not match it', async () => {
  const namespace = '/names/ann[1]';
  const refused = { code: 'INVALID_ARGUMENT', message: /use expectLast/ };
  for (const expectNone of [namespace, [{ glob: namespace, types: ['any'] }], ['/other', namespace]])
    await assert.rejects(client.append([{ namespace: '/first' }, { namespace }], { expectNone }), refused);
  const condition = { 'append-condition': JSON.stringify({ globs: [namespace] }) };
  const { status, text } = await call('POST', '/events', { namespace }, condition);
  assert.deepEqual([status, refused.message.test(text)], [400, true], text);
  const { stderr } = await cluster.command(node, ['produce', '-n', namespace, '-d', 'x', '--if-none', namespace]);
  assert.match(stderr, refused.message);
  await client.append([{ namespace }], { expectLast: { namespace, id: null } });
  await assert.rejects(client.append([{ namespace }], { expectNone: '/names/ann[[]1]' }), { code: 'CONDITION_FAILED' });
  await client.append([{ namespace: '/names/ann1' }], { expectNone: namespace });
  await client.append([{ namespace: '/names/b*' }], { expectNone: '/names/b*' });
});

test('a schema is refused if it has a keyword that is close to a known one', async () => {
  const schemas = { '/a': { requried: ['id'] } };
  const { status, text } = await call('PATCH', '', { schemas });
  assert.deepEqual([status, /requried.*required.*x-/.test(text)], [400, true]);
  const file = join(await mkdtemp(join(tmpdir(), 'flotilla-')), 'schema.json');
  after(() => rm(dirname(file), { recursive: true }));
  await writeFile(file, JSON.stringify(schemas['/a']));
  for (const command of [['set'], ['create', 'typo']])
    assert.match((await cluster.command(node, ['stream', ...command, '--schema', `/a=${file}`])).stderr, /"required"/);
  assert.equal((await client.streams()).length, 1);
  const annotated = Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`annotation${at}`, at]));
  for (const [schema, path, intended] of [
    [{ properties: { a: { maxLenght: 1 } } }, '/properties/a/maxLenght', 'maxLength'],
    [{ anyOf: [{ items: { tpye: 'string' } }] }, '/anyOf/0/items/tpye', 'type'],
    [{ $defs: { a: { 'max-items': 1 } } }, '/$defs/a/max-items', 'maxItems'],
    [{ ...annotated, requried: [] }, '/requried', 'required'],
    [{ not: { ref: '#' } }, '/not/ref', '$ref'],
    ...[...ASSERTIONS, ...LISTED, ...NAMED, ...SINGLE].map((each) => [{ [each.toUpperCase()]: 1 }, '', each]),
  ]) {
    const { code, message } = await client.setStream({ schemas: { '/a': schema } }).catch((error) => error);
    assert.equal(code, 'INVALID_ARGUMENT', intended);
    assert.ok(message.includes(`${path}": unknown keyword; did you mean "${intended}"`), message);
  }
  assert.deepEqual((await client.stream()).settings.schemas, {});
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
