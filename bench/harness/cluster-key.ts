import type { ClientOptions } from '../../src/client/index.js';
import { CertificateAuthority, ClusterKey } from '../../src/security/index.js';

/** Generates the key of a secure cluster. A client with `identity` has all permissions. */
export function scratchKey(): { text: string; ca: string; identity: ClientOptions['identity'] } {
  const key = ClusterKey.generate();
  const authority = new CertificateAuthority(key.authorityKey);
  return { text: key.text, ca: authority.certificate, identity: authority.issueIdentity('bench', []) };
}
