// Creates the cluster key for benchmarks of a secure cluster.
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CertificateAuthority, ClusterKey } from '../dist/src/security/index.js';

/** Generates a key in a temporary file. `ca` and `identity` configure a client with full permissions. */
export async function scratchKey() {
  const folder = await mkdtemp(join(tmpdir(), 'flotilla-bench-key-'));
  const key = ClusterKey.generate();
  const keyFile = join(folder, 'cluster.key');
  await writeFile(keyFile, key.text, { mode: 0o600 });
  const authority = new CertificateAuthority(key.authorityKey);
  const removeKey = () => rm(folder, { recursive: true });
  return { keyFile, ca: authority.certificate, identity: authority.identify('bench', []), removeKey };
}
