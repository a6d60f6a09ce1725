// Usage: npm run setup && node bench/reactions.mjs
// Measures how quickly a cluster reacts to rejections and failures. Prints one JSON line per reaction, with the
// expected limit.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, openSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlotillaClient } from '../dist/src/client/index.js';
import { LogSink } from '../dist/src/telemetry/log-sink.js';
import { startCluster } from './cluster.mjs';
import { print } from './slices.mjs';

const PORT = 7200;

async function time(reaction, expectedMs, run) {
  const startMs = performance.now();
  await run();
  print({ reaction, ms: Math.round(performance.now() - startMs), expectedMs });
}

/** Polls an HTTP path on the node with this index until the response matches. */
async function untilShown(position, path, pattern) {
  const url = `http://127.0.0.1:${PORT + 1000 + position}${path}`;
  for (let polls = 0; polls < 2000; polls++) {
    const response = await fetch(url).catch(() => undefined);
    if (pattern.test((await response?.text()) ?? '')) return;
    await sleep(5);
  }
  throw new Error(`${url} never showed ${pattern}`);
}

const untilLink = (state) =>
  untilShown(1, '/metrics', new RegExp(`peer_link_state\\{.*peer="1".*state="${state}".*\\} 1`));

const cluster = await startCluster({ portBase: PORT, serverArguments: ['--rate-limit', 'read=1/h'] });
const client = new FlotillaClient({ hosts: cluster.hosts[1], followLeader: false });
try {
  const { id } = await client.produce({ namespace: '/a' });
  await client.get(id);
  await time('refuse a rate-limited read', 1000, () => assert.rejects(client.get(id), { code: 'TOO_MANY_REQUESTS' }));

  // Draining moves all leaderships away from node 1.
  await client.drainMember(1);
  await client.endDrain(1);
  await untilLink('open');
  cluster.children[0].kill('SIGSTOP');
  await time('create a stream while a member is paused', 1500, () => client.createStream('orders', { replicas: 1 }));

  cluster.children[0].kill('SIGKILL');
  await time('notice a killed peer', 200, () => untilLink('refused'));
  cluster.restart(0);
  await untilShown(0, '/livez', /./);
  await time('reconnect to a restarted peer', 1000, () => untilLink('open'));

  cluster.children[2].kill('SIGTERM');
  await time('stop after SIGTERM', 5000, () => once(cluster.children[2], 'exit'));

  const pipe = join(cluster.directory, 'pipe');
  execFileSync('mkfifo', [pipe]);
  const reader = openSync(pipe, constants.O_RDONLY | constants.O_NONBLOCK);
  const sink = new LogSink(openSync(pipe, 'w'));
  await time('log 2,000 lines to a stalled reader', 5000, () => {
    for (let line = 0; line < 2000; line++) sink.write(`${'.'.repeat(1023)}\n`);
  });
  closeSync(reader);
} finally {
  await client.close();
  await cluster.stop();
}
