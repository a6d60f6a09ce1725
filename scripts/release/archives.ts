/** Packs the npm packages and the chart, with the addresses at which they are published. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { isMap, parseDocument } from 'yaml';
import { type Addresses, CHART } from './checks.ts';

export interface Packing extends Addresses {
  readonly root: string;
  /** A temporary folder, which receives the archives. */
  readonly work: string;
}

const NPM_PACK = ['npm', 'pack', '--loglevel=warn', '--pack-destination'];

/** `npm pack` builds first, if the sources have changed. */
export function packServer(packing: Packing): string {
  return repack(packing, archiveOf(packing, NPM_PACK, packing.root));
}

export function packClient(packing: Packing): string {
  return repack(packing, archiveOf(packing, [process.execPath, 'scripts/pack-client.ts'], packing.root));
}

export function packChart(packing: Packing): string {
  const { root, work, image, repository } = packing;
  const folder = mkdtempSync(join(work, 'chart-'));
  cpSync(join(root, CHART), folder, { recursive: true });
  edit(join(folder, 'Chart.yaml'), (text) => String(parseDocument(`${text}\nhome: ${repository}`)));
  edit(join(folder, 'values.yaml'), (text) => {
    const values = parseDocument(text);
    values.setIn(['image', 'repository'], image);
    // The comment above the key asks the reader to build an image.
    for (const { key } of isMap(values.contents) ? values.contents.items : [])
      if (String(key) === 'image') key.commentBefore = null;
    return values.toString({ lineWidth: 0 });
  });
  return archiveOf(packing, ['helm', 'package', '.', '--destination'], folder);
}

/** Gives a package its published name and its repository. Its code is the same under every name. */
function repack(packing: Packing, tarball: string): string {
  const { root, work, scope, repository } = packing;
  const folder = mkdtempSync(join(work, 'package-'));
  run(root, ['tar', '-xzf', tarball, '--strip-components=1'], folder);
  // The scripts and their tools work only in a checkout.
  const { name, scripts, devDependencies, overrides, ...rest } = JSON.parse(
    readFileSync(join(folder, 'package.json'), 'utf8'),
  );
  const published = scope === '' ? name : `${scope}/${name}`;
  const manifest = { name: published, ...rest, repository: { type: 'git', url: `git+${repository}.git` } };
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
  // With an alias, the imports in the manual and the examples work under any scope.
  const install = `\`\`\`sh\nnpm install ${scope === '' ? name : `${name}@npm:${published}`}\n\`\`\`\n\n`;
  edit(join(folder, 'README.md'), (text) => text.replace(/^# .*\n\n(.+\n)+\n/, (opening) => opening + install));
  return archiveOf(packing, NPM_PACK, folder);
}

/** Runs a command whose last argument is the folder for its archive, and returns the archive's path. */
function archiveOf({ root, work }: Packing, command: readonly string[], cwd: string): string {
  const folder = mkdtempSync(join(work, 'archive-'));
  run(root, [...command, folder], cwd);
  return join(folder, ...readdirSync(folder));
}

function run(root: string, [program = '', ...args]: readonly string[], cwd: string): void {
  // .ci/run installs Helm in this folder.
  const Path = [process.env['PATH'], join(root, '.setup/helm/bin')].join(delimiter);
  const { error, status, stdout, stderr } = spawnSync(program, args, { cwd, env: { ...process.env, PATH: Path } });
  if (error !== undefined) throw new Error(`cannot run ${program} (${error.message}); install it and try again`);
  if (status !== 0) throw new Error(`${[program, ...args].join(' ')} failed:\n${stdout}${stderr}`.trimEnd());
}

function edit(path: string, change: (text: string) => string): void {
  writeFileSync(path, change(readFileSync(path, 'utf8')));
}
