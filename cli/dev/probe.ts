import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import { messageOf } from '../../src/base/index.ts';
import { proto } from '../../src/codecs/index.ts';
import { channelSecurity, type Identity, NODE_NAME, RpcClient } from '../../src/grpc-transport/index.ts';
import type { ServerConfig } from '../../src/node/config/index.ts';
import { HOST, type NodeLayout } from './layout.ts';

const TIMEOUT_MS = 2000;

export interface Credentials {
  readonly ca: string;
  readonly identity: Identity;
}

/** Returns undefined unless the environment gives the nodes a cluster key. */
export async function credentialsOf({ clusterKeys: [key] }: ServerConfig): Promise<Credentials | undefined> {
  if (key === undefined) return undefined;
  const { CertificateAuthority } = await import('../../src/security/index.ts');
  const authority = new CertificateAuthority(key.authorityKey);
  return { ca: authority.certificate, identity: authority.issueIdentity('flotilla', []) };
}

/** Queries one node for its local status, which also works during a partition. */
export class Probe {
  private readonly httpPort: number;
  private readonly ca: string | undefined;
  private readonly client: RpcClient<typeof proto.ClusterServiceDefinition>;

  constructor({ port, httpPort }: NodeLayout, credentials: Credentials | undefined) {
    this.httpPort = httpPort;
    this.ca = credentials?.ca;
    const security = credentials && channelSecurity({ authorities: [credentials.ca], identity: credentials.identity });
    this.client = new RpcClient(proto.ClusterServiceDefinition, `${HOST}:${port}`, { security });
  }

  /** Returns the reason that the node is not ready, if any. Avoids `fetch`, which blocks some ports, such as 6000. */
  async notReadyReason(): Promise<string | undefined> {
    const { ca, httpPort: port } = this;
    const target = { host: HOST, port, path: '/readyz', signal: AbortSignal.timeout(TIMEOUT_MS) };
    const request = ca === undefined ? http.get(target) : https.get({ ca, servername: NODE_NAME, ...target });
    // An error after the response has begun also fails the body.
    request.on('error', () => undefined);
    try {
      const [response] = await once(request, 'response');
      const body = await text(response);
      return response.statusCode === 200 ? undefined : body.trim();
    } catch (error) {
      return `no response on HTTP port ${port} (${messageOf(error)})`;
    }
  }

  /** Returns undefined if the node does not respond. */
  status(): Promise<proto.NodeStatus | undefined> {
    return this.client.unary('getStatus', { localOnly: true }, { timeoutMs: TIMEOUT_MS }).then(
      ({ nodes }) => nodes[0],
      () => undefined,
    );
  }
}
