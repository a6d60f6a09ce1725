// Usage: npm run setup && node bench/http.mjs [produce | tails]
// Measures the HTTP API on three local replicas, with 128-byte events. Prints JSON lines.
//   produce  compares NDJSON batches with the same batches over gRPC, in alternating time slices
//   tails    produces 1,000 events per second, first alone and then with 1,000 SSE subscribers on the leader
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { startCluster } from './cluster.mjs';
import { alternate, print, quantile } from './slices.mjs';

const BATCH_EVENTS = 480;
const TAILS = 1000;
const PRODUCED_MS = 15_000;
const data = 'A'.repeat(128);

async function produce({ client, url }) {
  const batchOf = (data) => Array.from({ length: BATCH_EVENTS }, (_, n) => ({ namespace: `/s/a/${n % 10}`, data }));
  const bytes = Buffer.from(data);
  const post = async () => {
    const body = batchOf(data).map((event) => JSON.stringify(event));
    const sent = request(url, { method: 'POST', headers: { 'content-type': 'application/x-ndjson' } });
    const [response] = await once(sent.end(body.join('\n')), 'response');
    const answer = await text(response);
    if (response.statusCode !== 201) throw new Error(answer);
  };
  print({ ndjsonToGrpc: await alternate(() => client.append(batchOf(bytes)), post, { inFlight: 8 }) });
}

/** Sends one event per millisecond, regardless of how long receipts take. */
async function steadily(client) {
  const receipts = [];
  const startMs = performance.now();
  while (receipts.length < PRODUCED_MS) {
    const dueMs = startMs + receipts.length;
    if (dueMs > performance.now()) await sleep(1);
    else receipts.push(client.produce({ namespace: '/tailed', data }).then(() => performance.now() - dueMs));
  }
  const latencies = await Promise.all(receipts);
  const perSecond = Math.round((1000 * latencies.length) / (performance.now() - startMs));
  return { perSecond, p50Ms: quantile(latencies, 0.5), p99Ms: quantile(latencies, 0.99) };
}

async function tails({ client, url, pid }) {
  const residentMB = () => /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1] / 1000;
  print({ tails: 0, ...(await steadily(client)) });
  const before = residentMB();
  let most = before;
  const watch = setInterval(() => {
    most = Math.max(most, residentMB());
  }, 100);
  const readers = fork(new URL('event-streams.mjs', import.meta.url), [`${url}?fromNow=true`, TAILS]);
  await once(readers, 'message');
  const figures = await steadily(client);
  const ended = once(readers, 'exit');
  const lastMs = performance.now();
  await client.produce({ namespace: '/tailed', data: 'the end' });
  const [code] = await ended;
  if (code !== 0) throw new Error('an SSE subscriber failed');
  clearInterval(watch);
  const slowestTailMs = Math.round(performance.now() - lastMs);
  print({ tails: TAILS, ...figures, slowestTailMs, moreMB: Math.round(most - before) });
}

for (const run of [produce, tails].filter(({ name }) => name === (process.argv[2] ?? name))) {
  const cluster = await startCluster({ portBase: 7600 });
  const client = new FlotillaClient({ hosts: cluster.hosts });
  try {
    const nodes = await client.status();
    const place = nodes.findIndex(({ role }) => role === 'leader');
    const url = `http://127.0.0.1:${8600 + place}/v1/streams/default/events`;
    await run({ client, url, pid: cluster.children[place].pid });
  } finally {
    await client.close();
    await cluster.stop();
  }
}
