/** Tests scripts/release.ts by installing its packages outside the checkout, and the workflow that publishes them. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { parse } from 'yaml';
import { addressesIn, CHART, disagreements, untrackedFiles } from '../../scripts/release/checks.ts';
import { VERSION } from '../../src/node/version.ts';
import { outputOf } from '../cluster/deployment/programs.ts';
import { CommandProcess, killCommands } from '../support/processes/command-process.ts';
import { freePortRange } from '../support/processes/free-ports.ts';
import { ROOT, run } from './packed-package.ts';
import { install, projectWith } from './tools.ts';

const TAG = `v${VERSION}`;
const ADDRESSES = {
  RELEASE_REPOSITORY: 'https://example.com/acme/flotilla',
  RELEASE_IMAGE: 'example.com/acme/images/flotilla',
};

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8');
const work = mkdtempSync(join(tmpdir(), 'flotilla-releases-'));
after(() => rmSync(work, { recursive: true }));

// A copy of this checkout with a dated changelog. It includes the build, so that nothing is compiled again.
const checkout = join(work, 'checkout');
await run(process.execPath, ['scripts/setup.ts', '--declarations'], { cwd: ROOT });
const listed = await run('git', ['ls-files', '-z', '-co', '--exclude-standard', ':!test', ':!bench'], { cwd: ROOT });
for (const path of [...listed.stdout.split('\0'), 'dist', '.setup/installed'])
  if (path !== '' && existsSync(join(ROOT, path))) cpSync(join(ROOT, path), join(checkout, path), { recursive: true });
for (const path of ['node_modules', '.setup/helm']) symlinkSync(join(ROOT, path), join(checkout, path));
// Between releases, the changelog starts with the next version, which has no date yet.
const changelog = read(ROOT, 'CHANGELOG.md').replace(/^## .*/m, `## ${VERSION} (2030-01-01)`);
writeFileSync(join(checkout, 'CHANGELOG.md'), changelog);

/** Runs the command outside the checkout, so a relative folder is in `work`. */
function release(args: string[], env: Record<string, string>) {
  const line = [join(checkout, 'scripts/release.ts'), ...args];
  return run(process.execPath, line, { cwd: work, env: { ...process.env, RELEASE_NPM_SCOPE: '', ...env } });
}

function blocksIn(readme: string, language: string): string[] {
  return [...readme.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, 'gms'))].map(([, text = '']) => text);
}

/** Follows "Start a cluster by hand" in the README, with 3000 replaced by `port`. The nodes keep running. */
async function startCluster(cwd: string, readme: string, port: number): Promise<void> {
  const [nodes = [], commands = []] = blocksIn(readme.slice(readme.indexOf('## Start a cluster by hand')), 'sh').map(
    (block) => block.trimEnd().split('\n'),
  );
  const start = (line: string): CommandProcess => {
    const command = line
      .replace('npx flotilla', 'node_modules/.bin/flotilla')
      .replace(/\b[34]00\d\b/g, (each) => String(Number(each) - 3000 + port));
    return new CommandProcess('sh', ['-c', `exec ${command}`], { cwd, env: { FLOTILLA_CLIENT_PORT: String(port) } });
  };
  assert.equal(nodes.length, 3);
  await Promise.all(nodes.map((line) => start(line).waitForOutput(/"msg":"ready"/)));
  for (const [index, expected] of [/produced 1 events/, /I made some eggs/, /^flotilla_/m].entries()) {
    const { stdout, stderr } = await start(commands[index] ?? '').result();
    assert.match(stdout, expected, stderr);
  }
}

async function outputOfExample(cwd: string, readme: string, port: number): Promise<string> {
  writeFileSync(join(cwd, 'example.mjs'), String(blocksIn(readme, 'js')[0]).replace(':3000', `:${port}`));
  return (await run(process.execPath, ['example.mjs'], { cwd })).stdout;
}

for (const scope of ['', '@acme'])
  test(`the packages of a release ${scope ? 'with' : 'without'} a scope run their READMEs`, async (context) => {
    context.after(killCommands);
    const folder = join(work, `release${scope}`);
    await release([TAG, `release${scope}`], { ...ADDRESSES, RELEASE_NPM_SCOPE: scope });
    const names = ['flotilla', 'flotilla-client'];
    const archives = ['flotilla-chart', ...names].map((name) => `${name}-${VERSION}.tgz`);
    assert.deepEqual(readdirSync(folder).sort(), ['SHA256SUMS', ...archives].sort());
    const { stdout: verified } = await run('sha256sum', ['--check', 'SHA256SUMS'], { cwd: folder });
    assert.equal(verified, archives.map((name) => `${name}: OK\n`).join(''));

    const [chart = '', ...tarballs] = archives.map((name) => join(folder, name));
    const images = (await outputOf('helm', 'template', chart)).match(/(?<= image: ).*/g);
    assert.deepEqual([...new Set(images)], [`"${ADDRESSES.RELEASE_IMAGE}:${VERSION}"`]);

    const cwd = await projectWith(tarballs);
    const [readme = '', clientReadme = ''] = names.map((name) => {
      const installed = join(cwd, 'node_modules', scope, name);
      const { version, repository } = JSON.parse(read(installed, 'package.json'));
      assert.deepEqual([version, repository.url], [VERSION, `git+${ADDRESSES.RELEASE_REPOSITORY}.git`]);
      const text = read(installed, 'README.md');
      assert.equal(blocksIn(text, 'sh')[0], `npm install ${name}${scope && `@npm:${scope}/${name}`}\n`);
      return text;
    });
    const port = await freePortRange(3);
    await startCluster(cwd, readme, port);

    const aliases = names.map((name, index) => `${name}@file:${tarballs[index]}`);
    if (scope !== '') await install(cwd, aliases);
    symlinkSync(join(ROOT, 'node_modules/zod'), join(cwd, 'node_modules/zod'));
    assert.equal(await outputOfExample(cwd, readme, port), 'pack 1 teapot\n');
    assert.equal(await outputOfExample(cwd, clientReadme, port), '/greetings/ann hello\n');
  });

test('a refused release reports every problem, and writes nothing', async () => {
  const folder = join(work, 'used');
  mkdirSync(join(folder, 'earlier'), { recursive: true });
  await assert.rejects(release(['v99.0.0', folder], { ...ADDRESSES, RELEASE_IMAGE: '' }), ({ code, stderr }) => {
    assert.equal(code, 1);
    assert.match(
      stderr,
      /^release: RELEASE_IMAGE is not set;.*\n(release: .* the tag is v99.0.0\n){7}.* is not empty;/,
    );
    return true;
  });
  assert.deepEqual(readdirSync(folder), ['earlier']);
});

test('each file that disagrees with the tag is named', () => {
  assert.deepEqual(disagreements(checkout, TAG), []);
  assert.match(disagreements(checkout, VERSION).join(), /is not a valid tag/);
  for (const [path, place, problem] of [
    ['package.json', '"version": "', /^the version in package.json is 9\d/],
    ['package-lock.json', '"version": "', /^the version in package-lock.json is 9\d/],
    ['package-lock.json', '      "version": "', /^the version of the root package in package-lock.json is 9\d/],
    ['src/base/package-version.ts', " = '", /^PACKAGE_VERSION in \S+ is 9\d/],
    [`${CHART}/Chart.yaml`, '\nversion: ', /^the version in \S+Chart.yaml is 9\d/],
    [`${CHART}/Chart.yaml`, 'appVersion: ', /^the appVersion in \S+Chart.yaml is 9\d/],
    ['CHANGELOG.md', '\n## ', /^the newest release in CHANGELOG.md is 9\d/],
    ['CHANGELOG.md', `## ${VERSION} (`, /^the heading .* has no date/],
  ] as const) {
    const text = read(checkout, path);
    writeFileSync(join(checkout, path), text.replace(place, `${place}9`));
    const found = disagreements(checkout, TAG);
    writeFileSync(join(checkout, path), text);
    assert.equal(found.length, 1, found.join('\n'));
    assert.match(found.join(), problem);
  }
});

test('an invalid address is refused without being repeated', () => {
  for (const [name, ...values] of [
    ['RELEASE_REPOSITORY', 'git@example.com:acme/flotilla', 'https://acme:secret@example.com/acme/flotilla'],
    ['RELEASE_IMAGE', 'acme/flotilla', 'example.com/acme/flotilla:1', 'example.com/Acme/flotilla'],
    ['RELEASE_NPM_SCOPE', 'acme', '@acme/'],
  ] as const)
    for (const value of values) {
      const problems = addressesIn({ ...ADDRESSES, [name]: value }).problems.join('\n');
      assert.match(problems, new RegExp(`^${name} is invalid;.*$`));
      assert.ok(!problems.includes(value));
    }
  const { addresses } = addressesIn({ ...ADDRESSES, RELEASE_REPOSITORY: `${ADDRESSES.RELEASE_REPOSITORY}.git` });
  assert.equal(addresses.repository, ADDRESSES.RELEASE_REPOSITORY);
});

test('the workflow passes actionlint, and a job can publish only after all checks have passed', async () => {
  const path = join(ROOT, '.github/workflows/release.yml');
  await outputOf('actionlint', path);
  const { jobs } = parse(read(path));
  const needsOf = (name: string): string[] => [jobs[name].needs ?? []].flat().flatMap((it) => [it, ...needsOf(it)]);
  const checks = Object.keys(jobs).filter((name) => !/secrets\.|"write"/.test(JSON.stringify(jobs[name])));
  assert.deepEqual(checks, ['test', 'pack', 'image']);
  for (const name of Object.keys(jobs).filter((each) => !checks.includes(each)))
    assert.deepEqual(needsOf(name).slice(-3), checks, name);
});

test('an untracked file in a published folder is named, even if git ignores it', async () => {
  const cwd = join(work, 'untracked');
  for (const folder of [CHART, 'dist']) mkdirSync(join(cwd, folder), { recursive: true });
  for (const path of ['package.json', '.gitignore', `${CHART}/Chart.yaml`]) cpSync(join(ROOT, path), join(cwd, path));
  await run('sh', ['-c', 'git init && git add .'], { cwd });
  const packed = [`${CHART}/cluster.key`, `${CHART}/old.tgz`];
  for (const path of [...packed, 'cluster.key', 'dist/node.cjs']) writeFileSync(join(cwd, path), '');
  const named = untrackedFiles(cwd).map((problem) => problem.split(' ')[0]);
  assert.deepEqual(named, packed);
});

/** Runs the last step of a job for v1.2.3. `stub` defines a shell function in place of the program that publishes. */
async function outputOfJob(job: string, cwd: string, stub: string): Promise<string> {
  const script = parse(read(ROOT, '.github/workflows/release.yml')).jobs[job].steps.at(-1).run;
  const env = { PATH: process.env['PATH'], GITHUB_REF_NAME: 'v1.2.3', PACKAGE: 'flotilla' };
  return (await run('bash', ['-eo', 'pipefail', '-c', `${stub}\n${script}`], { cwd, env })).stdout;
}

test('if npm refuses a package, the job passes only if npm has the same archive', async () => {
  const cwd = join(work, 'rerun');
  const archive = join(cwd, 'flotilla-1.2.3.tgz');
  mkdirSync(join(cwd, 'package'), { recursive: true });
  writeFileSync(join(cwd, 'package/package.json'), '{"name":"@acme/flotilla"}');
  await run('tar', ['-czf', archive, 'package'], { cwd });
  const integrity = `sha512-${createHash('sha512').update(readFileSync(archive)).digest('base64')}`;
  const attempt = (publish: string, view: string) =>
    outputOfJob('publish-package', cwd, `npm() { case $1 in publish) ${publish};; view) ${view};; esac; }`);
  assert.equal(await attempt('true', 'false'), '');
  assert.match(await attempt('false', `echo ${integrity}`), /@acme\/flotilla@1.2.3 .* the same contents/);
  await assert.rejects(attempt('false', 'echo sha512-other'), { stdout: /different contents/ });
  for (const view of ['false', 'true']) await assert.rejects(attempt('false', view), { stdout: /Could not publish/ });
});

test('the archives are attached to a release that already exists', async () => {
  assert.equal(await outputOfJob('publish-files', work, 'gh() { echo $2; }'), 'view\nupload\nedit\n');
  assert.equal(await outputOfJob('publish-files', work, 'gh() { [[ $2 != view ]] && echo $2; }'), 'create\n');
});
