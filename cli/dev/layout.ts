import { join } from 'node:path';
import type { Flags } from '../../src/node/config/index.ts';

export const HOST = '127.0.0.1';
export const HTTP_OFFSET = 1000;

export interface DevOptions {
  readonly nodes: number;
  readonly portBase: number;
  readonly dataDir: string;
  readonly demo: boolean;
  readonly plain: boolean;
}

export interface NodeLayout {
  readonly actor: number;
  readonly port: number;
  readonly httpPort: number;
  readonly logPath: string;
  readonly flags: Flags;
}

export function layoutOf({ nodes, portBase, dataDir }: DevOptions, actor: number): NodeLayout {
  const port = portBase + actor - 1;
  const httpPort = port + HTTP_OFFSET;
  const peers = Array.from({ length: nodes }, (_, at) => portBase + at).filter((other) => other !== port);
  const flags = {
    'data-dir': dataDir,
    port: String(port),
    'http-port': String(httpPort),
    'actor-id': String(actor),
    'peer-addr': peers.map((other) => `${HOST}:${other}`),
  };
  return { actor, port, httpPort, flags, logPath: join(dataDir, 'logs', `node-${actor}.log`) };
}

export function layoutsOf(options: DevOptions): NodeLayout[] {
  return Array.from({ length: options.nodes }, (_, at) => layoutOf(options, at + 1));
}

export function serveArguments({ flags }: NodeLayout): string[] {
  const pairs = Object.entries(flags).map(([name, values]) => [values].flat().map((each) => [`--${name}`, `${each}`]));
  return ['serve', ...pairs.flat(2)];
}
