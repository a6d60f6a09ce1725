/** Tests that the output of `npm pack` runs outside this checkout with only its `dependencies`. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import * as v from 'valibot';
import { checkExamples } from '../house/manual-examples.ts';
import { missingPages } from '../support/named-pages.ts';
import { packedPackage, ROOT, run } from './packed-package.ts';

const manifest = v.parse(
  v.object({ version: v.string(), bin: v.object({ flotilla: v.string() }) }),
  JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')),
);

test("the installed package's command runs and prints its version", async () => {
  const { folder, installed } = await packedPackage();
  const command = join(installed, manifest.bin.flotilla);
  assert.equal(statSync(command).mode & 0o111, 0o111, 'not executable');
  const { stdout } = await run(command, ['--version'], { cwd: folder });
  assert.equal(stdout, `${manifest.version}\n`);
});

test('the exports of the installed package load', async () => {
  const { folder } = await packedPackage();
  const program = [
    "import { open } from 'flotilla'; import { FlotillaClient } from 'flotilla/client';",
    "import { verifyBackup } from 'flotilla/offline';",
    'console.log(typeof open, typeof FlotillaClient, typeof verifyBackup);',
  ].join(' ');
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', program], { cwd: folder });
  assert.equal(stdout, 'function function function\n');
});

test('the examples of the manual compile against the packed declarations', async () => {
  const { installed } = await packedPackage();
  checkExamples({
    flotilla: [join(installed, 'dist/bin/node.d.ts')],
    'flotilla/offline': [join(installed, 'dist/bin/offline.d.ts')],
    'flotilla/*': [join(installed, 'dist/*.d.cts')],
  });
});

test('the package contains only the expected files', async () => {
  const { installed } = await packedPackage();
  assert.deepEqual(readdirSync(installed).sort(), [
    'CHANGELOG.md',
    'CONTRIBUTING.md',
    'LICENSE',
    'README.md',
    'SECURITY.md',
    'cli',
    'cluster-examples',
    'dist',
    'docs',
    'package.json',
    'proto',
  ]);
  const files = readdirSync(installed, { recursive: true, encoding: 'utf8' }).filter((path) =>
    statSync(join(installed, path)).isFile(),
  );
  const strange = files
    .filter((path) => !/\.(c?js|d\.c?ts|proto|binpb|md|html|json)$|^LICENSE$/.test(path))
    .filter((path) => !/^cluster-examples\/.*\.(ts|mjs|py|css|ya?ml|tpl|txt|service)$/.test(path))
    .filter((path) => !/^docs\/images\/[\w-]+\.(png|svg)$/.test(path))
    .filter((path) => !/^dist\/rapidoc\/.*LICENSE\.txt$/.test(path))
    .filter((path) => !/^dist\/console\/(licenses\/.*|[\w-]+\.(css|svg|woff2))$/.test(path));
  assert.deepEqual(strange, []);
  assert.ok(files.length <= 500, `${files.length} files`);
  const bytes = files.reduce((total, path) => total + statSync(join(installed, path)).size, 0);
  assert.ok(bytes <= 19e6, `${bytes} bytes`);
});

test('the package contains every file that its pages link to', async () => {
  const { installed } = await packedPackage();
  await assert.doesNotReject(run(process.execPath, [join(ROOT, 'scripts/check-links.ts'), installed]));
});

test('the package contains every page of the manual that the code names', async () => {
  assert.deepEqual(missingPages((await packedPackage()).installed), []);
});
