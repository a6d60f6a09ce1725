import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { FlotillaClient } from '../../../src/client/index.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { freePorts } from '../../support/processes/free-ports.ts';
import { startNginx } from '../../support/processes/nginx.ts';
import { DEADLINE_MS, until } from '../../support/until.ts';

/** Opens each kind of call. The returned function checks that they all continue. */
async function openCalls(client: FlotillaClient, name: string, stored: string[]): Promise<() => Promise<void>> {
  const glob = `/${name}`;
  const stop = new AbortController();
  const { signal } = stop;
  const seen = new Set<string>();
  const see = (by: string, ...events: { text(): string }[]): void => {
    for (const event of events) seen.add(`${by} ${event.text()}`);
  };
  const tail = async (): Promise<void> => {
    for await (const event of client.tail({ glob, signal })) see('tail', event);
  };
  const running = Promise.allSettled([
    tail(),
    client.group(name, { glob, start: 'beginning' }).run(({ event }) => see('worker', event), { signal }),
    client.projection(name, { glob }).run((events) => see('projection', ...events), { signal }),
  ]);
  const deliver = async (data: string, total: number): Promise<void> => {
    await client.produce({ namespace: glob, data });
    await until(`${name} has the event from ${data}`, () => seen.size === total, { state: () => [...seen].join() });
  };
  await deliver('before', 3);
  const read = client.read({ glob: '/large', signal: AbortSignal.timeout(2 * DEADLINE_MS) });
  const ids = [(await read.next()).value?.id];
  return async () => {
    for await (const { id } of read) ids.push(id);
    assert.deepEqual(ids, stored);
    await deliver('after', 6);
    stop.abort();
    await running;
  };
}

test(
  'open calls leave a frozen node, directly and behind nginx',
  withCluster({ nodes: 3 }, async (cluster) => {
    await cluster.start();
    const frozen = await cluster.leader();
    const hosts = [frozen, ...(await cluster.followers())].map(({ address }) => address);
    const [port] = await freePorts(1);
    const folder = dirname(cluster.dataDir);
    // Until this file exists, all calls go to the node that will freeze. Then they go to all nodes in turn.
    const balances = join(folder, 'balances');
    startNginx(
      folder,
      `upstream nodes { ${hosts.map((host) => `server ${host};`).join(' ')} }
      server {
        listen 127.0.0.1:${port} http2;
        client_max_body_size 0; client_body_timeout 1d; grpc_read_timeout 1d; grpc_send_timeout 1d;
        location / { if (-f ${balances}) { grpc_pass grpc://nodes; } grpc_pass grpc://${frozen.address}; }
      }`,
    );
    const direct = cluster.client({ hosts });
    const stored: string[] = [];
    while (stored.length < 17)
      stored.push((await direct.produce({ namespace: '/large', data: randomBytes(900_000) })).id);
    await using proxied = new FlotillaClient({ url: `flotilla://127.0.0.1:${port}?discover=false` });
    const checks = await Promise.all([openCalls(direct, 'direct', stored), openCalls(proxied, 'proxied', stored)]);
    frozen.pause();
    writeFileSync(balances, '');
    await Promise.all(checks.map((check) => check()));
  }),
);
