/**
 * Writes the reference pages and the console's API types, which are derived from the source. With `--check`, it fails
 * if one of them is out of date. `npm run generate` runs it after generating the protocol code.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { consoleTypes } from './console-types.ts';
import { errorDocs } from './error-docs.ts';
import { protocolDocs } from './protocol-docs.ts';
import { REFERENCE_PAGES } from './reference-docs.ts';
import { warningDocs } from './warning-docs.ts';

const ROOT = join(import.meta.dirname, '../..');
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

const files: Record<string, string> = {
  'docs/reference/errors.md': errorDocs(),
  'docs/reference/warnings.md': warningDocs(),
  'web/gen/openapi.d.ts': await consoleTypes(),
  ...protocolDocs(),
};
for (const [path, generate] of Object.entries(REFERENCE_PAGES)) files[path] = await generate(read(path));

for (const [path, text] of Object.entries(files)) {
  if (!process.argv.includes('--check')) writeFileSync(join(ROOT, path), text);
  else if (read(path) !== text) {
    console.error(`${path} is out of date`);
    process.exitCode = 1;
  }
}
