/** Starts three replicas of either store. With a key, both clients and replication use TLS. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterOptions, startCluster } from '../harness/cluster.js';
import type { ScratchKey } from '../harness/cluster-key.js';
import { print } from '../harness/figures.js';
import { PostgresCluster } from '../postgres/postgres-cluster.js';
import type { Address } from './backend.js';

export interface Servers extends AsyncDisposable, Pick<Address, 'hosts' | 'credentials'> {
  cpuTimeUs(): number;
}

export async function startFlotilla(options: ClusterOptions, key: ScratchKey | undefined): Promise<Servers> {
  if (key === undefined) return await startCluster(options);
  const cluster = await startCluster({ ...options, key });
  await using admin = cluster.connect({ identity: key.identity });
  const { secret } = await admin.access.createKey('service', [{ actions: ['append', 'read'] }]);
  // A new key reaches every node within a second.
  await sleep(1000);
  return { ...cluster, credentials: { ca: key.ca, apiKey: secret } };
}

export function startPostgres(bin: string, port: number, key: ScratchKey | undefined): Servers {
  const cluster = new PostgresCluster(bin, port);
  cluster.create(key);
  print({ version: cluster.version });
  return {
    hosts: [`127.0.0.1:${port}`],
    credentials: key && { ca: key.ca },
    cpuTimeUs: () => cluster.cpuTimeUs(),
    [Symbol.asyncDispose]: async () => cluster.remove(),
  };
}
