import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

/** Arguments of `node` that run a TypeScript file of this checkout: precompiled under test/run.mjs, else with tsx. */
export function programArguments(path: string): string[] {
  const compiled = process.env['COMPILED_TESTS'];
  if (compiled === undefined) return ['--import', import.meta.resolve('tsx'), path];
  return [join(compiled, relative(ROOT, path).replace(/\.ts$/, '.js'))];
}
