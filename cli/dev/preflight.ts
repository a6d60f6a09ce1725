import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer } from 'node:net';
import { actorId, LIMITS, messageOf } from '../../src/base/index.ts';
import { resolveConfig, type ServerConfig } from '../../src/node/config/index.ts';
import { systemCodeOf } from '../../src/platform/index.ts';
import { actorsIn, nodePathOf, securedMarkerPath } from '../../src/storage/directory/index.ts';
import { warn } from '../io/output.ts';
import { readTextFile } from '../io/text-file.ts';
import { type DevOptions, HOST, layoutOf, layoutsOf } from './layout.ts';

/** Throws if the cluster cannot start. Returns the configuration of node 1. */
export async function preflight(options: DevOptions): Promise<ServerConfig> {
  const resolution = await resolveConfig({
    flags: layoutOf(options, 1).flags,
    env: process.env,
    readFile: (path) => readTextFile(path, LIMITS.configFileBytes),
  });
  if ('problems' in resolution) throw new Error(resolution.problems.join('; '));
  requireKeyIfSecured(options, resolution.config);
  for (const port of layoutsOf(options).flatMap((node) => [node.port, node.httpPort])) await requireFree(port);
  await checkExistingNodes(options);
  return resolution.config;
}

/** The nodes would refuse too, but their error names flags that this command does not have. */
function requireKeyIfSecured({ dataDir }: DevOptions, { clusterKeys, insecure }: ServerConfig): void {
  if (clusterKeys.length > 0 || insecure || !existsSync(securedMarkerPath(nodePathOf(dataDir, actorId(1))))) return;
  throw new Error(
    `${dataDir} belongs to a secured cluster; set FLOTILLA_SERVER_CLUSTER_KEY, ` +
      'or set FLOTILLA_SERVER_INSECURE=true to give every caller full access',
  );
}

async function requireFree(port: number): Promise<void> {
  const server = createServer((socket) => socket.destroy());
  try {
    await once(server.listen({ port, host: HOST, exclusive: true }), 'listening');
  } catch (error) {
    const isTaken = systemCodeOf(error) === 'EADDRINUSE';
    const advice =
      'stop the program that uses it, or change --port-base; a second cluster also needs its own --data-dir';
    throw new Error(isTaken ? `port ${port} is taken: ${advice}` : `cannot use port ${port}: ${messageOf(error)}`);
  }
  await once(server.close(), 'close');
}

async function checkExistingNodes({ dataDir, nodes }: DevOptions): Promise<void> {
  const { length } = await actorsIn(dataDir);
  if (length <= nodes) return;
  const problem = `${dataDir} contains the data of ${length} nodes; use --nodes ${length} or another --data-dir`;
  // Fail only if no majority is possible. Extra directories may belong to removed or manually started members.
  if (nodes < 3 && 2 * nodes <= length) throw new Error(problem);
  warn(problem);
}
