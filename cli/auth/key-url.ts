import type { Permission } from '../../src/base/index.ts';
import type { ClientOptions } from '../../src/client/index.ts';
import { formatConnectionString, streamForKey } from '../../src/operations/index.ts';
import { type Connection, type Settings, streamOf } from '../io/options.ts';
import { warn } from '../io/output.ts';

/** Returns a connection string for a new key. It reaches and verifies the cluster in the same way as this command. */
export async function keyUrlOf(
  settings: Settings,
  { endpoint, access }: Connection,
  { secret, permissions }: { readonly secret: string; readonly permissions: readonly Permission[] },
): Promise<string> {
  return formatConnectionString({
    ...endpoint,
    fingerprints: (await pinsOf(access, endpoint.hosts)) ?? endpoint.fingerprints,
    secret,
    stream: streamForKey(permissions, settings.isGiven('stream') ? streamOf(settings) : undefined),
  });
}

/** A client downloads a pinned certificate from the server, so only one that the server presents can be pinned. */
async function pinsOf({ ca }: Pick<ClientOptions, 'ca'>, hosts: readonly string[]): Promise<string[] | undefined> {
  if (ca === undefined) return undefined;
  const { fetchRoot, fingerprintsOf, isClusterAuthority } = await import('../../src/grpc-transport/index.ts');
  const trusted = [...new Set(fingerprintsOf(ca))];
  if (isClusterAuthority(ca)) return trusted;
  const roots = await Promise.all(
    hosts.map((address) => {
      const host = address.replace(/^\[|\]?:\d+$/g, '');
      return fetchRoot({ host, port: Number(address.split(':').at(-1)) }, host).catch(() => undefined);
    }),
  );
  const presented = fingerprintsOf(roots.join(''));
  const pins = trusted.filter((fingerprint) => presented.includes(fingerprint));
  if (pins.length === 0)
    warn('the connection string has no "ca", because the server omits its root certificate; clients need the CA file');
  return pins;
}
