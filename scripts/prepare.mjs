/**
 * npm runs this to build the package when it is installed from git. It also runs after `npm install` and `npm ci` in a
 * checkout, so an existing build is kept. Otherwise `npm ci --omit=dev` would reinstall the compiler. Setup installs
 * packages with `--ignore-scripts`, so the two do not call each other.
 */
import { existsSync, readFileSync } from 'node:fs';
import module from 'node:module';

if (!existsSync(new URL('../dist', import.meta.url))) {
  // A package manager may clone into a folder below node_modules, where Node.js does not strip types itself.
  if (import.meta.url.includes('/node_modules/')) module.registerHooks({ load: loadWithoutTypes });
  const { setup } = await import('./setup.ts');
  await setup({ declarations: true });
}

/** @type {import('node:module').LoadHookSync} */
function loadWithoutTypes(url, context, next) {
  if (!url.endsWith('.ts')) return next(url, context);
  const source = module.stripTypeScriptTypes(readFileSync(new URL(url), 'utf8'));
  return { format: 'module', source, shortCircuit: true };
}
