import { CertificateAuthority, ClusterKey } from '../../src/security/index.ts';

export interface ScratchKey {
  readonly text: string;
  readonly ca: string;
  /** Gives a client all permissions. It is also valid for a server on loopback. */
  readonly identity: { readonly certificate: string; readonly key: string };
}

/** Generates the key of a secure cluster. */
export function scratchKey(): ScratchKey {
  const key = ClusterKey.generate();
  const authority = new CertificateAuthority(key.authorityKey);
  return {
    text: key.text,
    ca: authority.certificate,
    identity: authority.issueIdentity('bench', ['localhost', '127.0.0.1']),
  };
}
