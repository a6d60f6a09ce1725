/**
 * Checks types and adds the type declarations to a finished build. This takes many times as long as the build, so only
 * packaging and the checks of the public types do it. It leaves the JavaScript alone, which running nodes may be using.
 */
import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { type Children, run } from './run.ts';

/** Written last, so its presence means that the declarations are complete. A rebuild deletes it. */
const CLIENT_TYPES = 'dist/client.d.cts';

/** The Node.js or DOM types that the client's declarations need, for programs that have neither. */
const GLOBAL_TYPES = `/// <reference lib="esnext.disposable" />
declare global {
  interface AbortSignal {}
}
`;

export function hasDeclarations(root: string): boolean {
  return existsSync(join(root, CLIENT_TYPES));
}

export async function addDeclarations(root: string, children: Children): Promise<void> {
  const modules = join(root, '.setup', 'types');
  rmSync(modules, { recursive: true, force: true });
  const compiler = join(root, 'node_modules', 'typescript-native', 'bin', 'tsc');
  const options = ['-p', join(root, 'tsconfig.build.json'), '--outDir', modules];
  const code = await run(process.execPath, [compiler, ...options], { cwd: root, children });
  if (code !== 0) throw new Error('the type check failed; see the compiler output above');

  const write = (path: string, text: string): void => writeFileSync(join(root, path), text);
  write('dist/node.d.cts', await bundleTypes(modules, 'node', './client.cjs'));
  write('dist/bin/node.d.ts', "export * from '../node.cjs';\n");
  write('dist/bin/offline.d.ts', await bundleTypes(modules, 'offline', '../client.cjs'));
  write('dist/testing.d.cts', await bundleTypes(modules, 'testing', './client.cjs'));
  write('.setup/client.d.cts', GLOBAL_TYPES + (await bundleTypes(modules, 'client')));
  renameSync(join(root, '.setup/client.d.cts'), join(root, CLIENT_TYPES));
}

/**
 * Returns the declarations that a folder of src exports, and those that they use, as one file. It imports the client's
 * types from `clientPath`, because TypeScript treats a copy of a class with private members as another type.
 */
async function bundleTypes(modules: string, folder: string, clientPath?: string): Promise<string> {
  const { rollup } = await import('rollup');
  const { dts } = await import('rollup-plugin-dts');
  const isClient = (id: string): boolean => clientPath !== undefined && /\/client\/index\.ts$/.test(id);
  await using bundle = await rollup({
    input: join(modules, 'src', folder, 'index.d.ts'),
    plugins: [
      { name: 'shared-client', resolveId: (id) => (isClient(id) ? { id: `${clientPath}`, external: true } : null) },
      dts(),
    ],
    // Packages are reached only through modules whose types are dropped, so their imports are dropped too.
    external: (id) => !id.startsWith('.') && !isAbsolute(id),
    treeshake: { moduleSideEffects: false },
    makeAbsoluteExternalsRelative: false,
  });
  const { output } = await bundle.generate({});
  return output[0].code;
}
