/** Checks the inputs of a release before anything is built. */
import { readFileSync } from 'node:fs';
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
      "the image's name in lower case and without a tag, as in HOST/OWNER/NAME",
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
