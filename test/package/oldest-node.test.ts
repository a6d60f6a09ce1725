/** Tests behavior that depends on the version of Node.js, on the oldest supported one. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { before, test } from 'node:test';
import { CLIENT_CONTRACT } from '../contract/client-contract.ts';
import { type Cluster, withCluster } from '../support/processes/cluster.ts';
import type { ClusterNode } from '../support/processes/cluster-node.ts';
import { COMMAND, CommandProcess, ROOT } from '../support/processes/command-process.ts';
import { run } from './packed-package.ts';
import { projectWith } from './tools.ts';

const OLDEST = '26.10.0';

let folder = '';
before(async () => {
  folder = await projectWith([`node-${process.platform}-${process.arch}@${OLDEST}`]);
});

const oldestNode = (): string => join(folder, `node_modules/node-${process.platform}-${process.arch}/bin/node`);

async function startOnOldest(cluster: Cluster): Promise<void> {
  for (const node of cluster.nodes) Object.assign(node, { runtime: oldestNode(), program: [COMMAND] });
  await cluster.start();
}

/** The exit code of the Dockerfile's health check. */
async function healthOf({ port }: ClusterNode): Promise<number | null> {
  const [, command = ''] = /^HEALTHCHECK .*\n +CMD (.*)/m.exec(readFileSync(join(ROOT, 'Dockerfile'), 'utf8')) ?? [];
  const env = { FLOTILLA_SERVER_HTTP_PORT: String(port + 1000) };
  return (await new CommandProcess(oldestNode(), JSON.parse(command).slice(1), { env }).result()).code;
}

async function certificateFor(address: string): Promise<{ readonly certificate: string; readonly key: string }> {
  const [certificate, key] = [join(folder, `${address}.pem`), join(folder, `${address}.key`)];
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=own'.split(' ');
  await run('openssl', [...request, '-addext', `subjectAltName=IP:${address}`, '-out', certificate, '-keyout', key]);
  return { certificate, key };
}

test(
  `a secured cluster serves clients and survives a failure on Node.js ${OLDEST}`,
  withCluster({ isSecure: true }, async (cluster) => {
    const [own, misnamed] = [await certificateFor('127.0.0.1'), await certificateFor('127.0.0.2')];
    const shownBy = ({ actor }: ClusterNode) => (actor === 3 ? misnamed : own);
    for (const node of cluster.nodes)
      node.environment = {
        FLOTILLA_SERVER_TLS_CERT: shownBy(node).certificate,
        FLOTILLA_SERVER_TLS_KEY: shownBy(node).key,
      };
    await startOnOldest(cluster);
    const { access } = cluster.client({ ca: cluster.key.ca, identity: cluster.key.identity });
    const { secret } = await access.createKey('shop', [{ actions: ['append', 'read'] }]);
    const command = (node: ClusterNode, ...args: string[]) => {
      const connection = ['-H', node.address, '--ca', shownBy(node).certificate, '--api-key', secret];
      return new CommandProcess(oldestNode(), [COMMAND, ...args, ...connection]).result();
    };
    const refused = await command(cluster.node(3), 'consume');
    assert.match(refused.stderr, /127\.0\.0\.1 is not in the cert's list/);

    assert.equal(await healthOf(cluster.node(3)), 0);
    await cluster.node(3).kill();
    assert.equal(await healthOf(cluster.node(3)), 1);
    await cluster.leader();
    const produced = await command(cluster.node(1), 'produce', '-n', '/a', '-d', 'hello');
    assert.deepEqual([produced.code, produced.stderr], [0, '']);
    assert.match((await command(cluster.node(2), 'consume')).stdout, /hello/);
  }),
);

test(
  `a cluster of Node.js ${OLDEST} and this version passes the client contract`,
  withCluster({ args: ['--webhook-allow', '127.0.0.1'] }, async (cluster, context) => {
    for (const node of cluster.nodes)
      Object.assign(node, { runtime: node.actor === 1 ? oldestNode() : process.execPath, program: [COMMAND] });
    await cluster.start();
    for (const [index, [title, body]] of Object.entries(CLIENT_CONTRACT).entries()) {
      await context.test(title, async () => {
        const stream = `contract-${index}`;
        // The client would go to the leader. An HTTP request makes each node in turn forward the call.
        const url = `http://127.0.0.1:${cluster.node((index % 3) + 1).port + 1000}/v1/streams`;
        const headers = { 'content-type': 'application/json' };
        const created = await fetch(url, { method: 'POST', headers, body: JSON.stringify({ name: stream }) });
        assert.ok(created.ok, await created.text());
        await using client = cluster.client({ stream });
        await body(client, (options) => cluster.client({ stream, ...options }));
      });
    }
  }),
);

const COMPRESS = `
const line = () => JSON.stringify({ namespace: '/a', data: crypto.randomUUID().repeat(20) }) + '\\n';
zlib.zstdCompressSync(Array.from({ length: 500 }, line).join('')).toString('base64')`;

test(
  `a zstd body is accepted or rejected as a whole on Node.js ${OLDEST}`,
  withCluster({ nodes: 1 }, async (cluster) => {
    await startOnOldest(cluster);
    const node = cluster.node(1);
    const frame = Buffer.from((await run(process.execPath, ['--print', COMPRESS])).stdout, 'base64');
    const skippable = Buffer.from('502a4d1801000000ff', 'hex');
    // A raw block with a complete line, which is not marked as the last block.
    const unfinished = Buffer.concat([Buffer.from('28b52ffd0058980000', 'hex'), Buffer.from('{"namespace":"/a"}\n')]);
    const post = async (...parts: Buffer[]): Promise<string> => {
      const headers = { 'content-type': 'application/x-ndjson', 'content-encoding': 'zstd' };
      const url = `http://127.0.0.1:${node.port + 1000}/v1/streams/default/events`;
      return await (await fetch(url, { method: 'POST', headers, body: Buffer.concat(parts) })).text();
    };
    for (const parts of [
      [unfinished],
      [frame, frame.subarray(0, -1)],
      [frame, frame.subarray(0, 2)],
      [frame, Buffer.from('more')],
    ])
      assert.match(await post(...parts), /"status":400.*does not match its content-encoding/);
    assert.match(await post(skippable, frame, skippable, frame), /"count":1000/);
    assert.equal((await node.dump()).length, 1000);
    assert.equal(await healthOf(node), 0);
  }),
);
