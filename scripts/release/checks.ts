/** Checks the inputs of a release before anything is built. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';

export const CHART = 'cluster-examples/helm';

/** Build metadata is excluded, because an image's tag cannot contain a plus sign. */
const TAG = /^v\d+\.\d+\.\d+(-[\da-z-]+(\.[\da-z-]+)*)?$/;

/** Where a release is published. The checkout itself names no address. */
export interface Addresses {
  readonly repository: string;
  /** The image's name with its registry, and without a tag. */
  readonly image: string;
  /** The npm scope with its `@`, or an empty string. */
  readonly scope: string;
}

export function addressesIn(env: NodeJS.ProcessEnv): { addresses: Addresses; problems: string[] } {
  const problems: string[] = [];
  const read = (name: string, form: RegExp, wanted: string): string => {
    const value = env[name] ?? '';
    // The value is not repeated, because a URL can contain a password.
    if (!form.test(value)) problems.push(`${name} is ${value === '' ? 'not set' : 'invalid'}; set it to ${wanted}`);
    return value;
  };
  const addresses = {
    repository: read(
      'RELEASE_REPOSITORY',
      /^https:\/\/[\w.:-]+(\/[\w.~-]+)+\/?$/,
      "the repository's web address, as in https://HOST/OWNER/NAME",
    ).replace(/(\.git)?\/?$/, ''),
    image: read(
      'RELEASE_IMAGE',
      /^[a-z\d-]+(?=[.:])[a-z\d.-]*(:\d+)?(\/[a-z\d][a-z\d._-]*)+$/,
      'HOST/OWNER/NAME in lower case and without a tag; HOST must contain a dot or a port',
    ),
    scope: read('RELEASE_NPM_SCOPE', /^(@[a-z\d][a-z\d._-]*)?$/, '@NAME in lower case, or leave it unset'),
  };
  return { addresses, problems };
}

/** Returns a message for each place in the checkout that does not describe the release with this tag. */
export function disagreements(root: string, tag: string): string[] {
  if (!TAG.test(tag)) return [`${tag} is not a valid tag; use the form v1.2.3 or v1.2.3-rc.1`];
  const read = (path: string): string => readFileSync(join(root, path), 'utf8');
  const lockfile = JSON.parse(read('package-lock.json'));
  const chart = parse(read(`${CHART}/Chart.yaml`));
  const constant = 'src/base/package-version.ts';
  const [heading = '', newest, date = ''] = /^## (\S+)(.*)/m.exec(read('CHANGELOG.md')) ?? [];
  const versions: Record<string, unknown> = {
    // The manifest of flotilla-client is derived from this one.
    'the version in package.json': JSON.parse(read('package.json')).version,
    'the version in package-lock.json': lockfile.version,
    'the version of the root package in package-lock.json': lockfile.packages[''].version,
    [`PACKAGE_VERSION in ${constant}`]: /PACKAGE_VERSION = '(.*)'/.exec(read(constant))?.[1],
    [`the version in ${CHART}/Chart.yaml`]: chart.version,
    [`the appVersion in ${CHART}/Chart.yaml`]: chart.appVersion,
    'the newest release in CHANGELOG.md': newest,
  };
  const problems = Object.entries(versions)
    .filter(([, version]) => `v${version}` !== tag)
    .map(([place, version]) => `${place} is ${version ?? 'missing'}, but the tag is ${tag}`);
  if (newest !== undefined && !/^ \(\d{4}-\d\d-\d\d\)$/.test(date))
    problems.push(`the heading "${heading}" in CHANGELOG.md has no date; write "## ${newest} (YYYY-MM-DD)"`);
  return problems;
}

/** Returns a message for each untracked file in a published folder, such as a key left from trying an example. */
export function untrackedFiles(root: string): string[] {
  // An unpacked source archive has no list of tracked files.
  if (!existsSync(join(root, '.git'))) return [];
  const { files }: { files: string[] } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const published = files.filter((path) => path !== 'dist' && !path.startsWith('!'));
  // Ignored files count too, because neither Helm nor npm applies the root's .gitignore to these folders.
  const args = ['ls-files', '-z', '--others', '--directory', '--no-empty-directory', '--', ...published];
  return execFileSync('git', args, { cwd: root, encoding: 'utf8' })
    .split('\0')
    .filter((path) => path !== '')
    .map((path) => `${path} is in a published folder, but git does not track it; move it away or commit it`);
}
