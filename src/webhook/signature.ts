import { createHmac, randomBytes } from 'node:crypto';
import { invalidArgument } from '../base/index.ts';

/* https://github.com/standard-webhooks/standard-webhooks/blob/main/spec/standard-webhooks.md */

const PREFIX = 'whsec_';
const NEW_BYTES = 32;
const BYTES_MIN = 24;
const BYTES_MAX = 64;

export function newSecret(): string {
  return PREFIX + randomBytes(NEW_BYTES).toString('base64');
}

/** Throws INVALID_ARGUMENT if the secret is malformed. The message does not quote it. */
export function checkSecret(secret: string, field: string): void {
  const key = keyOf(secret);
  const isWhole = PREFIX + key.toString('base64') === secret;
  if (isWhole && key.byteLength >= BYTES_MIN && key.byteLength <= BYTES_MAX) return;
  throw invalidArgument(`${field}: must be ${PREFIX} and the Base64 of ${BYTES_MIN} to ${BYTES_MAX} random bytes`);
}

/** The value of the `webhook-signature` header, with one signature per secret. */
export function signatures(secrets: readonly string[], id: string, timestamp: number, body: string): string {
  const signed = `${id}.${timestamp}.${body}`;
  return secrets.map((secret) => `v1,${createHmac('sha256', keyOf(secret)).update(signed).digest('base64')}`).join(' ');
}

function keyOf(secret: string): Buffer {
  return Buffer.from(secret.startsWith(PREFIX) ? secret.slice(PREFIX.length) : '', 'base64');
}
