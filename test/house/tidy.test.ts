import assert from 'node:assert/strict';
import { readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import semver from 'semver';
import * as v from 'valibot';
import { callbacksIntoDecisions, impurities } from './pure-rules.ts';
import {
  type Finding,
  foldersWithoutEntry,
  hiddenAssertions,
  postponedWork,
  shellSyntax,
  tracesOfWorkplace,
  unawaitedProperties,
  unrunTests,
  vagueNames,
  wideLines,
} from './tidy-rules.ts';
import { lateFields } from './wiring-rules.ts';

const ROOT = resolve(fileURLToPath(new URL('../..', import.meta.url)));
const versions = v.record(v.string(), v.string());
const manifest = v.parse(
  v.object({
    engines: v.object({ node: v.string() }),
    scripts: versions,
    dependencies: versions,
    devDependencies: versions,
    overrides: versions,
  }),
  JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')),
);
const lockfileText = readFileSync(join(ROOT, 'package-lock.json'), 'utf8');
const lockfile = v.parse(
  v.object({
    packages: v.record(
      v.string(),
      v.object({
        version: v.optional(v.string()),
        dev: v.optional(v.boolean()),
        engines: v.optional(v.object({ node: v.optional(v.string()) })),
        dependencies: v.optional(versions),
        devDependencies: v.optional(versions),
        optionalDependencies: v.optional(versions),
      }),
    ),
  }),
  JSON.parse(lockfileText),
);

/**
 * Minimum versions that fix remote crashes: CVE-2026-48068 and -48069 in grpc-js, and malformed input in protobufjs.
 */
const FLOORS = { '@grpc/grpc-js': '1.14.4', protobufjs: '7.6.1' };

const none = (findings: readonly Finding[]): void => assert.deepEqual(findings, []);

test('no line exceeds 120 columns', () => none(wideLines(ROOT)));
test('no file or directory has a vague name such as utils', () => none(vagueNames(ROOT)));
test('every directory of src has an index.ts', () => none(foldersWithoutEntry(ROOT)));
test('no test is skipped or marked as only', () => none(unrunTests(ROOT)));
test('every property-based test awaits its result', () => none(unawaitedProperties(ROOT)));
test('the source has no markers of postponed work and no suppressed compiler errors', () => none(postponedWork(ROOT)));
test('the node ignores failures only with ignoreFailure', () => none(hiddenAssertions(ROOT)));
test('no file contains local paths or registry hosts', () => none(tracesOfWorkplace(ROOT)));
test('pure folders use no clock, randomness, async code or process state', () => none(impurities(ROOT)));
test('pure folders take no injected callbacks', () => none(callbacksIntoDecisions(ROOT)));

test('no class exposes a field before it is assigned', () => none(lateFields(ROOT)));

test('npm scripts use no shell syntax beyond &&', () => none(shellSyntax(manifest.scripts)));

/** The dependencies whose internals are used (ADR 26). */
const PINNED = ['@bufbuild/protobuf', '@grpc/grpc-js', 'ajv', 'classic-level'];

test('dependencies use caret ranges unless their internals are used, and development tools are pinned', () => {
  const all = Object.entries({ ...manifest.dependencies, ...manifest.devDependencies, ...manifest.overrides });
  const formOf = (name: string): RegExp =>
    name in manifest.dependencies && !PINNED.includes(name) ? /^\^\d+\.\d+\.\d+$/ : /^(npm:[\w-]+@)?\d+\.\d+\.\d+$/;
  none(all.filter(([name, version]) => !formOf(name).test(version)).map(([name, version]) => `${name} ${version}`));
});

test('the lockfile matches package.json', () => {
  assert.deepEqual(lockfile.packages['']?.dependencies, manifest.dependencies);
  assert.deepEqual(lockfile.packages['']?.devDependencies, manifest.devDependencies);
});

test('the lockfile lists the optional packages of every platform, as npm ci requires', () => {
  // If this fails, run `node scripts/complete-lockfile.ts` to add them.
  const listed = Object.entries(lockfile.packages).flatMap(([path, { optionalDependencies = {} }]) =>
    Object.keys(optionalDependencies).map((name) => [`node_modules/${name}`, `${path}/node_modules/${name}`] as const),
  );
  assert.ok(listed.length > 0);
  none(
    listed.filter((places) => !places.some((place) => Object.hasOwn(lockfile.packages, place))).map(([place]) => place),
  );
});

test('every dependency runs on all supported versions of Node.js, and every tool on the oldest', () => {
  const supported = manifest.engines.node;
  const oldest = String(semver.minVersion(supported));
  const unfit = Object.entries(lockfile.packages).filter(
    ([, { dev, engines }]) => !semver.subset(dev ? oldest : supported, engines?.node ?? '*'),
  );
  none(unfit.map(([path, { engines }]) => `${path} needs Node.js ${engines?.node}`));
});

test('npm installs the tools on every supported version of Node.js, although some of them exclude a few', () => {
  assert.doesNotMatch(readFileSync(join(ROOT, '.npmrc'), 'utf8'), /^engine-strict/m);
});

test('the lockfile contains no registry URLs', () => assert.ok(!lockfileText.includes('"resolved"')));

for (const [name, floor] of Object.entries(FLOORS)) {
  test(`every ${name} in the lockfile is at least ${floor}`, () => {
    const found = Object.entries(lockfile.packages).filter(([path]) => path.endsWith(`node_modules/${name}`));
    assert.ok(found.length > 0, `${name} is not in the lockfile: is its minimum still needed?`);
    none(
      found
        .filter(([, entry]) => semver.lt(entry.version ?? '0.0.0', floor))
        .map(([path, entry]) => `${path} ${entry.version}`),
    );
  });
}

test('the CI script is executable', () => {
  for (const path of ['.ci/run'])
    assert.ok((statSync(join(ROOT, path)).mode & 0o111) !== 0, `${path} is not executable`);
});
