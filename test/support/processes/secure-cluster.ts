import { writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { type ChannelSecurity, channelSecurity, type Identity, NODE_NAME } from '../../../src/grpc-transport/index.ts';
import { CertificateAuthority, ClusterKey } from '../../../src/security/index.ts';

/** A cluster key in a file, with its CA certificate and a TLS identity signed by it. */
export class TestKey {
  readonly path: string;
  /** The CA certificate in PEM format. */
  readonly ca: string;
  readonly identity: Identity;

  constructor(folder: string, name: string) {
    const key = ClusterKey.generate();
    this.path = join(folder, name);
    writeFileSync(this.path, `${key.text}\n`, { mode: 0o600 });
    const authority = new CertificateAuthority(key.authorityKey);
    this.ca = authority.certificate;
    this.identity = authority.issueIdentity('a test', []);
  }
}

/** Returns channel security that trusts all `keys` and authenticates with the first, or undefined if there are none. */
export function channelWith(keys: readonly TestKey[]): ChannelSecurity | undefined {
  const [first] = keys;
  return first && channelSecurity({ authorities: keys.map(({ ca }) => ca), identity: first.identity });
}

export interface HttpResult {
  readonly status: number;
  readonly text: string;
}

/** Sends an HTTPS request, by default a GET. Rejects unless `ca` validates the server certificate for `servername`. */
export function getOverTls(
  url: string,
  ca: readonly string[],
  headers: Readonly<Record<string, string>> = {},
  servername = NODE_NAME,
  { method, body }: { readonly method?: string; readonly body?: string | undefined } = {},
): Promise<HttpResult> {
  return new Promise((resolve, reject) => {
    const options = { method, ca: [...ca], headers, servername, timeout: 5_000, agent: false };
    const sent = request(url, options, (response) => {
      let text = '';
      response.setEncoding('utf8');
      response.on('data', (piece: string) => {
        text += piece;
      });
      response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
    });
    sent.on('error', reject).end(body);
  });
}
