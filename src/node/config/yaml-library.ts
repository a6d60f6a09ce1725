import { createRequire } from 'node:module';
import type * as Yaml from 'yaml';

/** Loads the parser on first use, so that a process without a configuration file starts faster. */
export function yaml(): typeof Yaml {
  return createRequire(import.meta.url)('yaml');
}
