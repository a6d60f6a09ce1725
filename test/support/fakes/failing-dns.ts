import dns from 'node:dns/promises';
import { syncBuiltinESMExports } from 'node:module';
import type { TestContext } from 'node:test';

/** Makes `lookup` of `node:dns/promises` fail until the test ends, without querying a name server. */
export function failLookups(context: TestContext): void {
  const lookup = context.mock.method(dns, 'lookup', (host: string) =>
    Promise.reject(Object.assign(new Error(`getaddrinfo ENOTFOUND ${host}`), { code: 'ENOTFOUND' })),
  );
  syncBuiltinESMExports();
  context.after(() => {
    lookup.mock.restore();
    syncBuiltinESMExports();
  });
}
