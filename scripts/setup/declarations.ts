/**
 * Checks types and adds the type declarations to a finished build. This takes many times as long as the build, so only
 * packaging and the checks of the public types do it. It leaves the JavaScript alone, which running nodes may be using.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageFile } from './build.ts';
import { run } from './run.ts';

/** Written last, so its presence means that the declarations are complete. A rebuild deletes it. */
const CLIENT_TYPES = 'dist/client.d.cts';

/** The Node.js or DOM types that the client's declarations need, for programs that have neither. */
const GLOBAL_TYPES = `/// <reference lib="esnext.disposable" />
declare global {
  interface AbortSignal {}
}
`;

/** @param {string} root */
export function hasDeclarations(root) {
  return existsSync(join(root, CLIENT_TYPES));
}

/**
 * @param {string} root
 * @param {import('./run.ts').Children} children
 */
export async function addDeclarations(root, children) {
  const dist = join(root, 'dist');
  const compiler = join(root, 'node_modules', 'typescript-native', 'bin', 'tsc');
  const options = ['-p', join(root, 'tsconfig.build.json'), '--emitDeclarationOnly', '--noEmitOnError'];
  const code = await run(process.execPath, [compiler, ...options], { cwd: root, children });
  if (code !== 0) throw new Error('the type check failed; see the compiler output above');
  shareClient(dist, 'd.ts');
  const testing = readFileSync(join(dist, 'src/testing/index.d.ts'), 'utf8');
  writeFileSync(join(dist, 'testing.d.cts'), testing.replaceAll('../client/index.js', './client.cjs'));
  writeFileSync(join(dist, 'node.d.cts'), "export * from './src/node/index.js';\n");
  const temporary = join(root, '.setup', 'client.d.cts');
  writeFileSync(temporary, await bundleClientTypes(root));
  renameSync(temporary, join(root, CLIENT_TYPES));
}

/**
 * Returns the client's declarations as one file, which works with every TypeScript module mode.
 * @param {string} root
 */
async function bundleClientTypes(root) {
  const { generateDtsBundle } = await import(packageFile(root, 'dts-bundle-generator/dist/bundle-generator.js'));
  await cacheTypeUsage(root);
  const [types] = generateDtsBundle(
    [{ filePath: join(root, 'dist/src/client/index.d.ts'), output: { noBanner: true, exportReferencedTypes: false } }],
    { preferredConfigPath: join(root, 'tsconfig.build.json') },
  );
  // The generator renames types that collide with globals, and editors would show the new name.
  return `${GLOBAL_TYPES}${types.replaceAll('Event$1', 'Event')}`;
}

/**
 * dts-bundle-generator searches its graph of types once for each pair of a declaration and an export, which would
 * double the build time. This replacement returns the same results with one search per declaration.
 * @param {string} root
 */
async function cacheTypeUsage(root) {
  const { TypesUsageEvaluator } = await import(packageFile(root, 'dts-bundle-generator/dist/types-usage-evaluator.js'));
  const usersBySymbol = new WeakMap();
  /**
   * @param {object} symbol
   * @param {object} by
   */
  TypesUsageEvaluator.prototype.isSymbolUsedBySymbol = function (symbol, by) {
    if (!usersBySymbol.has(symbol)) {
      const users = new Set([this.getActualSymbol(symbol)]);
      for (const user of users) for (const next of this.nodesParentsMap.get(user) ?? []) users.add(next);
      usersBySymbol.set(symbol, users);
    }
    return usersBySymbol.get(symbol).has(this.getActualSymbol(by));
  };
}
