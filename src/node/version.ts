import { createRequire } from 'node:module';

/** The package version. `package.json` is resolved by package name, which works in the source, build and bundle. */
export const VERSION = (createRequire(import.meta.url)('flotilla/package.json') as { readonly version: string })
  .version;
