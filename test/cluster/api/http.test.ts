/** Tests the HTTP API with curl, following the HTTP guides. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { promisify } from 'node:util';
import * as v from 'valibot';
import { type Block, blocksOf } from '../../support/docs.ts';
import { idAt } from '../../support/ids.ts';
import { Cluster, TURN_MAX_MS, withEmbeddedCluster, withReadyCluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';

/** The expected output of each shell block in the guides. */
const PRINTED: readonly (readonly RegExp[])[] = [
  [/"firstId":"0000000000000000000100001"/],
  [/"lastId":"0000000000000000000300001","count":2/],
  [/"firstId":"0000000000000000000400001"/],
  [/"firstId":"0000000000000000000500001"/],
  [/^\{"line":1,"id":"0000000000000000000600001"\}$/m, /^\{"line":2,"status":400,"code":"INVALID_ARGUMENT"/m],
  [/"firstId":"0000000000000000000700001"/],
  [/^\{"nodes":0\}$/m],
  [/"count":2/, /"namespace":"\/a"[\s\S]*"namespace":"\/b"/],
  [/"type":"placed"[\s\S]*"type":"paid"[\s\S]*"next":"\/v1\/streams\/default\/events\?[^"]*startAfter=0*200001&/],
  [/^\{"events":\[\{[^\n]*"total\\":42[^\n]*\}\],"incarnation":"\w{32}","erasureGeneration":1\}$/m],
  [/^id: 0000000000000000000300001\ndata: \{[\s\S]*^id: 0000000000000000000600001$/m],
  [/"type":"placed"/, /"depth":0/, /"namespace":"\/orders\/8","count":1/],
  [/"name":"paid"/, /^\{"events":\[[^\n]*"type":"paid"\}\],"inc/m, /"name":"billing"/, /"parked":\[\]\}/, /"count":0/],
  [/"deliveryId":\d+,"attempt":1,"event":\{"id":"[^\n]*\n\{\}/],
  [/"actorIds":\[1\]/, /"maxAgeMs":null,"keepUnfinished":null,"schemas":\{"\/\*\*":\{"type":"object"\}\}/],
  [/"secret":"flotilla-api-key-/, /"keys":\[\{"name":"shop"/, /"users":\[\{"name":"ann"/, /"role":"leader"/],
  [/^\{"state":"waiting"\}$/m, /"namespace":"\/documents\/7"/, /"failures":\[\]/],
  [/"namespace":"\/reminders\/7".*"deliverAt":.*"total":1/],
  [/"projections":\[\]/],
  [/"events":0/, /"erasures":\[\]/],
  [/"definitions":\[\]/],
  [/"imports":\[\]/],
  [/^\{\}$/m],
  [
    /"secret":"whsec_/,
    /"timeoutMs":3000/,
    /"pausedFor":"requested/,
    /"pausedFor":"",/,
    /"deliveries":\[\]\}/,
    /^\{\}$/m,
  ],
];

const httpAddress = ({ port }: ClusterNode): string => `127.0.0.1:${port + 1000}`;
const eventsOf = (node: ClusterNode): string => `http://${httpAddress(node)}/v1/streams/default/events`;

async function run({ text }: Block): Promise<string> {
  const script = text.replaceAll('curl ', 'curl -sS --fail ');
  return (await promisify(execFile)('sh', ['-euc', script])).stdout;
}

test(
  'the curl commands in Getting started append, read, follow, trace and consume',
  withEmbeddedCluster({ nodes: 1, pristine: 'the guide traces an event by a literal id' }, async (cluster) => {
    const block = blocksOf('getting-started.md', cluster.node(1)).find(({ text }) => text.startsWith('url='));
    assert.ok(block !== undefined);
    assert.match(await run(block), /"firstId".*"events":.*"soup".*^data: .*"soup".*"depth":0/ms);
    assert.equal((await cluster.client().group('cooks').info()).acknowledged, 1);
  }),
);

test(
  'the commands in the HTTP guides print the expected output',
  withEmbeddedCluster({ nodes: 1, pristine: 'the guides use literal ids' }, async (cluster) => {
    const node = cluster.node(1);
    const blocks = ['http-appending.md', 'http-reading.md', 'http.md#administration']
      .flatMap((page) => blocksOf(`guides/${page}`, node))
      .filter(({ language }) => language === 'sh');
    assert.equal(blocks.length, PRINTED.length);
    for (const [at, block] of blocks.entries()) {
      const printed = await run(block);
      for (const pattern of PRINTED[at] ?? []) assert.match(printed, pattern, block.text);
      // A repeated request returns the original ids.
      if (block.text.includes('idempotency-key')) assert.equal(await run(block), printed);
    }
  }),
);

test(
  'requests that offer an upgrade to HTTP/2 are served over HTTP/1.1',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const url = eventsOf(cluster.node(1));
    const { stdout } = await promisify(execFile)('curl', ['-sS', '--http2', url, url, '--json', '{"namespace":"/a"}']);
    assert.equal(stdout.match(/"count":1/g)?.length, 2);
    assert.equal((await cluster.client().get(await idAt(cluster.client(), 2))).namespace, '/a');
  }),
);

test(
  'large batches and pages do not block the event loop',
  withReadyCluster({ nodes: 1 }, async (cluster, context) => {
    const node = cluster.node(1);
    const post = async (events: readonly unknown[]): Promise<void> => {
      const headers = { 'content-type': 'application/json' };
      const response = await fetch(eventsOf(node), { method: 'POST', headers, body: JSON.stringify(events) });
      assert.equal(response.status, 201, await response.text());
    };
    const small = Array.from({ length: 8192 }, (_, at) => ({ namespace: `/small/${at}`, data: `event ${at}` }));
    const large = Array.from({ length: 3 }, () => ({ namespace: '/large', data: 'x'.repeat(2 ** 20) }));
    node.takeLongestTurnMs();
    await Promise.all([post(small), ...Array.from({ length: 6 }, () => post(large))]);
    const page = await fetch(`${eventsOf(node)}?limit=1000&glob=/small/*`);
    assert.equal(v.parse(v.object({ events: v.array(v.unknown()) }), await page.json()).events.length, 1000);
    const turnMs = node.takeLongestTurnMs();
    context.diagnostic(`a turn took ${turnMs} ms at most`);
    assert.ok(turnMs < TURN_MAX_MS, `a turn of the event loop took ${turnMs} ms`);
  }),
);

test('a secured cluster enforces API keys and their permissions over HTTP', async (context) => {
  const cluster = await Cluster.plan({
    nodes: 1,
    isEmbedded: true,
    isSecure: true,
    args: ['--cors-origin', 'https://a.example'],
  });
  context.after(() => cluster.close());
  await cluster.start();
  const { ca, identity } = cluster.key;
  const { access } = cluster.client({ ca, identity });
  const permission = { actions: ['append'], namespaces: ['/orders/**'] } as const;
  const { secret } = await access.createKey('shop', [permission]);
  const authority = `${cluster.key.path}.pem`;
  writeFileSync(authority, ca);
  const curl = async (path: string, ...options: readonly string[]): Promise<string> => {
    const url = `https://${httpAddress(cluster.node(1))}/v1/${path}`;
    const all = ['-sS', '--cacert', authority, '-w', '%{http_code}', '-o', '/dev/null', ...options, url];
    return (await promisify(execFile)('curl', all)).stdout;
  };
  const withKey = ['-H', `authorization: Bearer ${secret}`];
  const event = (namespace: string): string[] => ['--json', JSON.stringify({ namespace })];
  assert.equal(await curl('streams/default/events'), '401');
  assert.equal(await curl('streams/default/events', '-H', 'authorization: Bearer none'), '401');
  assert.equal(await curl('streams/default/events', ...withKey), '403');
  assert.equal(await curl('streams/default/events', ...withKey, ...event('/users/1')), '403');
  assert.equal(await curl('streams/default/events', ...withKey, ...event('/orders/1')), '201');
  // A CORS preflight request needs no key.
  const asking = ['-X', 'OPTIONS', '-H', 'access-control-request-method: POST', '-H', 'origin: https://a.example'];
  assert.equal(await curl('streams', ...asking), '204');
  for (const path of ['streams', 'keys', 'cluster', 'streams/default', 'streams/default/namespaces'])
    assert.equal(await curl(path, ...withKey), '403', path);
});

test(
  'the next link of a recreated stream is rejected even if the new stream has an event with that id',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const get = async (path: string) => JSON.parse((await cluster.node(1).http(path))?.text ?? '');
    const make = async (): Promise<void> => {
      await cluster.client().createStream('twice');
      await cluster.client({ stream: 'twice' }).append([{ namespace: '/a' }, { namespace: '/b' }]);
    };
    await make();
    const { next } = await get('/v1/streams/twice/events?limit=1');
    assert.equal((await get(next)).events[0].namespace, '/b');
    await cluster.client().deleteStream('twice');
    await make();
    assert.equal((await get(next)).code, 'POSITION_MISMATCH');
  }),
);
