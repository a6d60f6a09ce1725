/** Shows which calls come from the same client, so that a full stream can accept the appends of its job handlers. */
export const CLIENT_ID_HEADER = 'flotilla-client-id';

const LENGTH_MAX = 64;

export function clientIdIn(value: unknown): { readonly clientId?: string } {
  return typeof value === 'string' && value !== '' ? { clientId: value.slice(0, LENGTH_MAX) } : {};
}
