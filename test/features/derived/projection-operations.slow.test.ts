/** Tests inspecting and repairing a projection through HTTP, the CLI, the metrics and the health checks. */
import assert from 'node:assert/strict';
import { after, type TestContext, test } from 'node:test';
import type { Event } from '../../../src/client/index.ts';
import { PROJECTION } from '../../../src/http/openapi/response-schemas.ts';
import { checkValue } from '../../../src/http/openapi/validation.ts';
import { ordinalOf } from '../../support/ids.ts';
import { runCli } from '../../support/processes/cli.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { until } from '../../support/until.ts';
import { fill, retain, start } from './fixture.ts';

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1 });
after(() => cluster.close());
await cluster.start();
const { port } = cluster.node(1);
const BASE = `http://127.0.0.1:${port + 1000}`;

/** Runs a projection "totals" that fails at the third of four events. */
async function failing(context: TestContext, stream: string) {
  const client = cluster.client({ stream });
  await client.createStream(stream);
  await fill(client, '/a', 2);
  const badId = await fill(client, '/bad', 1);
  await fill(client, '/a', 1);
  const rows: number[] = [];
  const handle = (events: Event[]): void => {
    if (events.some(({ namespace }) => namespace === '/bad')) throw new Error('no such\ncustomer');
    rows.push(...events.map(ordinalOf));
  };
  const projection = client.projection('totals');
  const running = start(projection, handle, { reset: () => rows.splice(0), onError: () => undefined });
  context.after(() => running.stop().catch(() => undefined));
  await until('the event is known', async () => (await client.projections())[0]?.failure?.eventId === badId);
  return { client, projection, running, rows, badId };
}

test('HTTP shows a failure, and skips, seeks, rebuilds and deletes', async (context) => {
  const { projection, running, rows, badId } = await failing(context, 'http');
  const call = async (method: string, path: string, value?: object) => {
    const body = value && { body: JSON.stringify(value), headers: { 'content-type': 'application/json' } };
    const response = await fetch(`${BASE}/v1/streams/http/projections${path}`, { method, ...body });
    return { status: response.status, body: JSON.parse(await response.text()) };
  };
  const [listed] = (await call('GET', '')).body.projections;
  checkValue(PROJECTION, listed, 'projection');
  const { state, lag, failure } = listed;
  assert.deepEqual([state, lag, failure.eventId, failure.message], ['failing', 2, badId, 'no such\ncustomer']);
  for (const [path, body] of [
    ['skip', { eventId: '' }],
    ['seek', { startAfter: '' }],
    ['seek', {}],
    ['rebuild', { history: 'some' }],
  ] as const)
    assert.equal((await call('POST', `/totals/${path}`, body)).status, 400, `${path} ${JSON.stringify(body)}`);
  assert.equal((await call('POST', '/other/rebuild', {})).status, 404);

  assert.deepEqual((await call('POST', '/totals/skip', {})).body, { eventId: badId });
  await projection.waitFor();
  await call('POST', '/totals/seek', { startAfter: badId });
  await projection.waitFor();
  assert.deepEqual(rows, [1, 2, 4, 4]);
  await call('POST', '/totals/rebuild', { filter: { globs: ['/a'] } });
  await projection.waitFor();
  assert.deepEqual(rows, [1, 2, 4]);
  assert.deepEqual((await call('GET', '/totals')).body.filter.globs, ['/a']);
  await call('DELETE', '/totals');
  await assert.rejects(running.done, { code: 'NOT_FOUND' });
});

test('concurrent HTTP changes to a projection all take effect', async () => {
  const client = cluster.client({ stream: 'concurrent' });
  await client.createStream('concurrent');
  const ids = await Promise.all([1, 2, 3, 4, 5].map(() => fill(client, '/a', 1)));
  const url = `${BASE}/v1/streams/concurrent/projections/totals`;
  const headers = { 'content-type': 'application/json' };
  await fetch(`${url}/rebuild`, { method: 'POST', headers, body: JSON.stringify({ filter: { globs: ['/a'] } }) });
  const skip = async (eventId: string) =>
    (await fetch(`${url}/skip`, { method: 'POST', headers, body: JSON.stringify({ eventId }) })).json();
  assert.deepEqual(
    await Promise.all(ids.map(skip)),
    ids.map((eventId) => ({ eventId })),
  );
  assert.deepEqual((await client.projections())[0]?.skipped, ids.toSorted());
});

test('the CLI shows a failure, and skips, seeks, rebuilds and deletes', async (context) => {
  const { projection, running, rows, badId } = await failing(context, 'cli');
  const run = (line: string) =>
    runCli(['projection', ...line.split(' '), '-H', `127.0.0.1:${port}`, '--stream', 'cli']);
  assert.match((await run('list')).stdout, /^totals +failing +2 .*no such.+customer$/m);
  assert.match((await run('show totals')).stdout, new RegExp(`^failing event +${badId}$`, 'm'));
  const between = /^instance +none between retries \(last attempt \d+s ago\)$/m;
  await until('no attempt is running', async () => between.test((await run('show totals')).stdout));
  assert.deepEqual(JSON.parse((await run('skip totals --json')).stdout), { name: 'totals', eventId: badId });
  await projection.waitFor();
  await run(`seek totals ${badId}`);
  await projection.waitFor();
  assert.deepEqual(rows, [1, 2, 4, 4]);
  await run('rebuild totals -n /a');
  await projection.waitFor();
  assert.deepEqual(rows, [1, 2, 4]);
  assert.match((await run('rebuild totls -n /a')).stderr, /"totls" not found/);
  await run('delete totals');
  await assert.rejects(running.done, { code: 'NOT_FOUND' });
});

test('metrics and health checks report a projection that is failing, stalled or missing events', async (context) => {
  const { client, projection, running, badId } = await failing(context, 'watched');
  const metrics = async (): Promise<string[]> =>
    (await (await fetch(`${BASE}/metrics`)).text())
      .split('\n')
      .filter((line) => /^flotilla_projection_(lag|state).*"watched".* [^0]/.test(line));
  const findings = async (stalledAfterMs?: number): Promise<string> =>
    (await client.diagnose({ stalledAfterMs }))
      .flatMap(({ check, stream, evidence }) => (check === 'projection' && stream === 'watched' ? evidence : []))
      .join('\n');
  assert.deepEqual(await metrics(), [
    'flotilla_projection_lag_events{stream="watched",projection="totals"} 2',
    'flotilla_projection_state{stream="watched",projection="totals",state="failing"} 1',
  ]);
  assert.match(await findings(), new RegExp(`^projection "totals" has been failing at event ${badId} since \\S+$`));

  await projection.skip();
  await projection.waitFor();
  await running.stop();
  assert.equal(await findings(1), '');
  await fill(client, '/a', 3);
  await until('it is stalled', async () => /lag of 3 .*no instance is active/.test(await findings(1)));
  await retain(client, 1);
  assert.match(await findings(), /lacks events that retention has removed/);
  assert.match((await metrics()).join(), /state="events-missing"/);
  await projection.delete();
  assert.deepEqual(await metrics(), []);
});

test('the health checks report a batch that runs unusually long', async (context) => {
  const client = cluster.client({ stream: 'slow' });
  await client.createStream('slow');
  const id = await fill(client, '/a', 1);
  let finish = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    finish = resolve;
  });
  const running = start(client.projection('totals'), () => held);
  context.after(() => {
    finish();
    return running.stop();
  });
  await until('the batch is reported', async () =>
    (await client.diagnose({ stalledAfterMs: 1 })).some(({ evidence }) =>
      evidence.endsWith(`on the batch that starts at event ${id}`),
    ),
  );
});
