/**
 * `npm run pack:client [DIRECTORY]`: writes the tarball of `flotilla-client`, which is `flotilla/client` without the
 * server. Its libraries are bundled: installed separately, they would take 15 MB and include a native addon.
 */
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type Metafile } from 'esbuild';
import { npmCommand } from './setup/install.ts';
import { run } from './setup/run.ts';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
const read = (path: string) => readFileSync(resolve(ROOT, path), 'utf8');

/** @bufbuild/protobuf has no license file. These sources start with its two licenses. */
const PROTOBUF_SOURCES = ['dist/cjs/wire/binary-encoding.js', 'dist/cjs/wire/varint.js'];

/** Lists the version and the license of each package that has code in the bundle. */
function notices({ outputs }: Metafile): string {
  const files = Object.values(outputs).flatMap(({ inputs }) => Object.keys(inputs));
  const folders = new Set(files.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []));
  const noticeOf = (folder: string) => {
    const { name, version } = JSON.parse(read(`${folder}/package.json`));
    const licenses =
      name === '@bufbuild/protobuf'
        ? PROTOBUF_SOURCES.map((file) => licenseComment(`${folder}/${file}`))
        : [read(`${folder}/${readdirSync(resolve(ROOT, folder)).find((file) => /^licen[cs]e/i.test(file))}`)];
    return [`${name} ${version}\n`, ...licenses].join('\n');
  };
  return [...folders].sort().map(noticeOf).join('\n\n');
}

function licenseComment(path: string): string {
  const comment = /(?:^\/\/.*\n)+/m.exec(read(path));
  if (comment === null) throw new Error(`${path} has no license comment; update PROTOBUF_SOURCES`);
  return comment[0].replace(/^\/\/ ?/gm, '');
}

function manifest(): object {
  const { version, license, engines, peerDependencies, peerDependenciesMeta } = JSON.parse(read('package.json'));
  const entry = { types: './client.d.cts', default: './client.cjs' };
  return {
    name: 'flotilla-client',
    version,
    description: 'The client of the Flotilla event store, without the server.',
    license,
    engines,
    type: 'commonjs',
    main: entry.default,
    types: entry.types,
    // With "./client", imports of `flotilla/client` work if the package is installed under the alias `flotilla`.
    exports: { '.': entry, './client': entry, './package.json': './package.json' },
    typesVersions: { '*': { client: [entry.types] } },
    sideEffects: false,
    peerDependencies,
    peerDependenciesMeta,
  };
}

const destination = resolve(process.argv[2] ?? '.');
const folder = mkdtempSync(join(tmpdir(), 'flotilla-client-'));
try {
  const { metafile } = await build({
    absWorkingDir: ROOT,
    entryPoints: ['src/client/index.ts'],
    outfile: join(folder, 'client.cjs'),
    bundle: true,
    metafile: true,
    // This entry point of msgpackr loads no native code.
    alias: { msgpackr: 'msgpackr/index-no-eval' },
    logOverride: { 'empty-import-meta': 'silent' },
    format: 'cjs',
    platform: 'node',
    target: 'es2025',
  });
  for (const path of ['dist/client.d.cts', 'LICENSE']) copyFileSync(join(ROOT, path), join(folder, basename(path)));
  copyFileSync(join(ROOT, 'scripts/release/client-readme.md'), join(folder, 'README.md'));
  writeFileSync(join(folder, 'NOTICE'), notices(metafile));
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest(), undefined, 2)}\n`);
  mkdirSync(destination, { recursive: true });
  const [command, ...first] = npmCommand();
  process.exitCode = await run(command, [...first, 'pack', '--loglevel=warn', '--pack-destination', destination], {
    cwd: folder,
    children: new Set(),
  });
} finally {
  rmSync(folder, { recursive: true, force: true });
}
