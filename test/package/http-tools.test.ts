/** Tests the HTTP API with third-party tools: an OpenAPI linter, a client generator and the CloudEvents SDK. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Cluster } from '../support/processes/cluster.ts';
import { CommandProcess } from '../support/processes/command-process.ts';
import { projectWith } from './tools.ts';

const PACKAGES = [
  '@redocly/cli@2.101.1',
  'openapi-typescript@7.13.0',
  'openapi-fetch@0.17.0',
  'typescript@5.9.3',
  'cloudevents@10.0.0',
];

const GENERATED_CLIENT = `
import createClient from 'openapi-fetch';
import type { paths } from './api.js';

const client = createClient<paths>({ baseUrl: BASE_URL });
const path = { stream: 'generated' };
const events = '/v1/streams/{stream}/events';
await client.POST('/v1/streams', { body: { name: path.stream } });
await client.POST(events, { params: { path }, body: [{ namespace: '/a é', data: 'one' }, { namespace: '/b' }] });
const page = await client.GET(events, { params: { path, query: { glob: ['/a é', '/c'], limit: 5 } } });
const header = { 'Append-Condition': '{"globs":["/b"]}' };
const refused = await client.POST(events, { params: { path, header }, body: { namespace: '/b' } });
await client.POST('/v1/streams/{stream}/groups', { params: { path }, body: { name: 'work' } });
const params = { path: { ...path, name: 'work' } };
const pulled = await client.POST('/v1/streams/{stream}/groups/{name}/pull', { params, body: { waitMs: 10000 } });
const acknowledge = pulled.data?.deliveries.map(({ deliveryId }) => deliveryId) ?? [];
const acked = await client.POST('/v1/streams/{stream}/groups/{name}/ack', { params, body: { acknowledge } });
const read = typeof page.data === 'object' && 'events' in page.data ? page.data.events.map(({ data }) => data) : [];
console.log(read.join(), refused.error?.code, pulled.data?.deliveries[0]?.event.namespace, acked.response.status);
`;

const CLOUD_EVENTS = `
import assert from 'node:assert/strict';
import { CloudEvent, HTTP } from 'cloudevents';

const url = BASE_URL + '/v1/streams/default/events';
const batchType = 'application/cloudevents-batch+json';
const eventOf = (rest) => new CloudEvent({ source: 'https://shop.example', type: 'placed', ...rest });
const common = [
  { datacontenttype: 'application/json', data: { total: 42 }, dataschema: 'https://shop.example/placed' },
  { datacontenttype: 'text/plain', data: 'é "a"', subject: '/users/josé', discount: '5% off' },
  { datacontenttype: 'application/octet-stream', data: Uint8Array.of(0, 255) },
  { datacontenttype: 'application/octet-stream', data: Buffer.from('valid UTF-8') },
].map(eventOf);
// The extra events are not sent in binary mode, where attributes are strings and the SDK always sets a content type.
const all = [...common, ...[{ priority: 5, urgent: true }, { data: [1] }, { data: Buffer.from('1') }].map(eventOf)];
const batch = { headers: { 'content-type': batchType }, body: JSON.stringify(all) };
for (const message of [...common.map(HTTP.binary), ...all.map(HTTP.structured), batch]) {
  const response = await fetch(url, { method: 'POST', ...message });
  assert.equal(response.status, 201, await response.text());
}
const response = await fetch(url, { headers: { accept: batchType } });
const read = HTTP.toEvent({ headers: Object.fromEntries(response.headers), body: await response.text() });
const plain = (events) => JSON.parse(JSON.stringify(events)).map(({ flotillaid, ...rest }) => rest);
assert.deepEqual(plain(read), plain([...common, ...all, ...all]));
console.log(read.length);
`;

const cluster = await Cluster.plan({ nodes: 1 });
const documentUrl = `http://127.0.0.1:${cluster.node(1).port + 1000}/v1/openapi.json`;
let folder = '';
let baseUrl = '';

before(async () => {
  [folder] = await Promise.all([projectWith(PACKAGES), cluster.start()]);
  const document = await (await fetch(documentUrl)).text();
  baseUrl = new URL(JSON.parse(document).servers[0].url, documentUrl).href;
  write('openapi.json', document);
});
after(() => cluster.close());

function write(name: string, text: string): void {
  writeFileSync(join(folder, name), text.replace('BASE_URL', JSON.stringify(baseUrl)));
}

async function run(...args: string[]): Promise<string> {
  const env = { REDOCLY_TELEMETRY: 'off', REDOCLY_SUPPRESS_UPDATE_NOTICE: 'true', CI: 'true' };
  const { code, stdout, stderr } = await new CommandProcess(process.execPath, args, { cwd: folder, env }).result(
    90_000,
  );
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

test('the OpenAPI document passes Redocly without warnings', async () => {
  const report = await run('node_modules/.bin/redocly', 'lint', '--format=json', 'openapi.json');
  assert.deepEqual(JSON.parse(report).problems, []);
});

test('a client generated from the OpenAPI document compiles and works', async () => {
  await run('node_modules/.bin/openapi-typescript', 'openapi.json', '--output', 'api.d.ts');
  write('client.ts', GENERATED_CLIENT);
  await run('node_modules/.bin/tsc', '--strict', '--skipLibCheck', '--module', 'nodenext', 'client.ts');
  assert.equal(await run('client.js'), 'one CONDITION_FAILED /a é 200\n');
});

test('CloudEvents SDK events round-trip unchanged in binary, structured and batch mode', async () => {
  write('cloud-events.js', CLOUD_EVENTS);
  assert.equal(await run('cloud-events.js'), '18\n');
});
