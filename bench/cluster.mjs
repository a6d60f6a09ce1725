// Runs a cluster of the built server in a temporary directory, for the benchmarks. It has three nodes by default.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { openSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import http from 'node:http';
import https from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const COMMAND = fileURLToPath(new URL('../cli/flotilla.cjs', import.meta.url));
const READY_TIMEOUT_MS = 120_000;

/** `ca` is the cluster's CA certificate, which is needed if `serverArguments` include a cluster key. */
export async function startCluster({ portBase = 7200, size = 3, serverArguments = [], ca } = {}) {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-bench-'));
  const ports = Array.from({ length: size }, (_, offset) => portBase + offset);
  const hosts = ports.map((port) => `127.0.0.1:${port}`);
  const start = (position) => {
    const peers = hosts.filter((_, other) => other !== position).flatMap((host) => ['--peer-addr', host]);
    const log = openSync(join(directory, `node-${position + 1}.log`), 'a');
    return spawn(
      process.execPath,
      [
        COMMAND,
        '-d',
        directory,
        '-p',
        String(ports[position]),
        '--actor-id',
        String(position + 1),
        ...peers,
        ...serverArguments,
      ],
      { stdio: ['ignore', log, log] },
    );
  };
  const ready = (position) => untilReady(ports[position] + 1000, ca);
  const children = ports.map((_, position) => start(position));
  // Fail if a node exits. Otherwise another cluster that is listening on its port would be measured.
  const failed = children.map((child, position) =>
    once(child, 'exit').then(() => Promise.reject(new Error(`node ${position + 1} did not start; see ${directory}`))),
  );
  await Promise.race([Promise.all(ports.map((_, position) => ready(position))), ...failed]);
  for (const failure of failed) failure.catch(() => undefined);
  return {
    hosts,
    children,
    directory,
    /** Sends a signal to a node, and waits until it has exited. */
    async kill(position, signal) {
      const child = children[position];
      if (child.kill(signal)) await once(child, 'exit');
    },
    restart(position) {
      children[position] = start(position);
    },
    ready,
    async stop() {
      for (const child of children) child.kill('SIGKILL');
      await rm(directory, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}

async function untilReady(httpPort, ca) {
  const deadline = Date.now() + READY_TIMEOUT_MS;
  while (Date.now() < deadline) {
    const request = (ca === undefined ? http : https).get({ host: '127.0.0.1', port: httpPort, path: '/readyz', ca });
    const [response] = await once(request, 'response').catch(() => []);
    if (response?.resume().statusCode === 200) return;
    await sleep(50);
  }
  throw new Error(`port ${httpPort} did not become ready`);
}

const TICK_US = 10_000;

/** The CPU time of these processes in microseconds, including threads that have exited. */
export function processorTimeUs(children) {
  return children.reduce((sum, { pid }) => {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ');
    const [user, system] = fields.slice(11, 13).map(Number);
    return sum + (user + system) * TICK_US;
  }, 0);
}
