/** Derives certificates and token keys from the cluster key, and hashes passwords. */

export { CertificateAuthority } from './certificates.js';
export { ClusterKey } from './cluster-key.js';
export { CursorCipher } from './cursor-cipher.js';
export { Passwords } from './passwords.js';
export { TokenKeys } from './token-keys.js';
