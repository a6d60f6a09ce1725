/** Runs a cluster of a built checkout in a temporary directory, and connects that checkout's client to it. */

import { once } from 'node:events';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClientOptions, FlotillaClient } from '../../src/client/index.ts';
import { builtClient } from './built-client.ts';
import { sum } from './figures.ts';
import { times } from './load.ts';
import { NodeProcess } from './node-process.ts';
import { UsageError } from './options.ts';

const HTTP_OFFSET = 1000;
/** The distance between the first ports of two clusters that run at once. */
export const SECOND_PORT_OFFSET = 10;

export interface ClusterOptions {
  readonly checkout: string;
  readonly port: number;
  readonly nodes?: number;
  readonly serverArguments?: readonly string[];
  /** A data directory whose copy the nodes start with. */
  readonly copyOf?: string;
  readonly env?: NodeJS.ProcessEnv;
  /** The text of a cluster key, and its CA certificate. */
  readonly key?: { readonly text: string; readonly ca: string };
}

/** Disposing closes the clients, kills the nodes and deletes their data. */
export interface Cluster extends AsyncDisposable {
  readonly hosts: string[];
  readonly nodes: readonly NodeProcess[];
  readonly directory: string;
  connect(options?: ClientOptions): FlotillaClient;
  cpuTimeUs(): number;
}

export async function startCluster(options: ClusterOptions): Promise<Cluster> {
  const { checkout, nodes: size = 3, serverArguments = [], env = process.env, key } = options;
  const built = builtClient(checkout);
  const ports = times(size, (at) => options.port + at);
  await Promise.all(ports.flatMap((port) => [port, port + HTTP_OFFSET]).map(requireFree));
  const hosts = ports.map((port) => `127.0.0.1:${port}`);
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-'));
  if (options.copyOf !== undefined) cpSync(options.copyOf, directory, { recursive: true, preserveTimestamps: true });
  const shared = [join(checkout, 'cli/flotilla.cjs'), '-d', directory, ...serverArguments];
  if (key !== undefined) {
    const keyFile = join(directory, 'bench.key');
    writeFileSync(keyFile, key.text, { mode: 0o600 });
    shared.push('--cluster-key', keyFile);
  }
  const nodes = ports.map((port, at) => {
    const peers = hosts.toSpliced(at, 1).flatMap((host) => ['--peer-addr', host]);
    const args = [...shared, '-p', String(port), '--actor-id', String(at + 1), ...peers];
    const logFile = join(directory, `node-${at + 1}.log`);
    return new NodeProcess({ args, env, logFile, httpPort: port + HTTP_OFFSET, ca: key?.ca });
  });
  const remove = (): void => {
    for (const node of nodes) node.signal('SIGKILL');
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  };
  process.once('exit', remove);
  await Promise.all(nodes.map((node) => node.ready()));
  const clients: FlotillaClient[] = [];
  return {
    hosts,
    nodes,
    directory,
    connect(clientOptions) {
      const client = new built.FlotillaClient({ hosts, ...(key && { ca: key.ca }), ...clientOptions });
      clients.push(client);
      return client;
    },
    cpuTimeUs: () => sum(nodes.map((node) => node.cpuTimeUs())),
    async [Symbol.asyncDispose]() {
      await Promise.all(clients.map((client) => client.close()));
      await Promise.all(nodes.map((node) => node.stop('SIGKILL')));
      process.off('exit', remove);
      remove();
    },
  };
}

/** Without this check, the benchmark could write to another cluster that is listening on the port. */
export async function requireFree(port: number): Promise<void> {
  const server = createServer();
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
  } catch (error) {
    throw new UsageError(`cannot use port ${port} (${(error as NodeJS.ErrnoException).code}); choose another --port`);
  }
  await once(server.close(), 'close');
}
