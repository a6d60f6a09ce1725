/** Derives certificates and token keys from the cluster key, and hashes passwords. */

export { CertificateAuthority } from './certificates.ts';
export { ClusterKey } from './cluster-key.ts';
export { CursorCipher } from './cursor-cipher.ts';
export { Passwords } from './passwords.ts';
export { TokenKeys } from './token-keys.ts';
