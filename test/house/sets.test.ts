/** Checks which test files `npm test`, CI and a release run. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { ALWAYS, BUDGET_MINUTES, changedTests, ciSet, defaultBase, minutesOf, releaseSet } from '../runner/ci-set.ts';
import { batchesOf, isForRelease, isLong, secondsOf, setOf } from '../runner/sets.ts';
import { scratchDirectory } from '../storage/fixture.ts';
import { gitIn } from './planted-runner.ts';
import { houseFiles } from './tidy-rules.ts';

const ROOT = resolve(fileURLToPath(new URL('../..', import.meta.url)));
const ALL = houseFiles(ROOT).filter((path) => path.startsWith('test/') && /\.test\.[cm]?[jt]sx?$/.test(path));

/** Returns the files that the runner selects for a set. */
function listed(...sets: string[]): string[] {
  return printedBy('test/run.ts', '--list', ...sets);
}

function printedBy(...args: string[]): string[] {
  const output = execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' });
  return output.split('\n').filter((line) => line !== '');
}

const without = (files: string[], others: string[]) => files.filter((file) => !others.includes(file));
const isRequired = (file: string) => !isLong(file) || ALWAYS.some((prefix) => file.startsWith(prefix));

test('every test file is in exactly one set', () => {
  assert.deepEqual([...listed('quick'), ...listed('slow'), ...listed('long')].sort(), ALL.toSorted());
  assert.deepEqual(listed('quick', 'slow', 'long').sort(), ALL.toSorted());
});

test('the tests that need other programs than Node.js are long', () => {
  assert.deepEqual(
    listed('quick', 'slow').filter((file) => /^test\/(package|cluster\/(console|deployment))\//.test(file)),
    [],
  );
});

test('the quick set covers every layer, and a failover of real nodes', () => {
  const quick = listed('quick');
  const layers = readdirSync(join(ROOT, 'src')).map((name) => (name === 'cluster' ? 'group-zero' : name));
  const covered = quick.map((file) => file.split('/')[1]);
  assert.deepEqual(without([...layers, 'cli', 'web', 'features', 'contract'], covered), []);
  assert.ok(quick.includes('test/smoke/failover.test.ts'));
});

test('with npm test, CI always runs the slow tests and the safety set', () => {
  for (const prefix of ALWAYS)
    assert.ok(
      ALL.some((file) => file.startsWith(prefix)),
      `no test starts with ${prefix}`,
    );
  assert.deepEqual(without(ALL.filter(isRequired), [...listed('quick'), ...printedBy('test/runner/ci-set.ts')]), []);
  const safety = ALL.filter((file) => /^test\/(sim|storage|stream|features\/erasure)\/|released-clients\./.test(file));
  assert.deepEqual(without(safety.filter(isLong), ciSet(ALL, []).selected), []);
});

test('CI adds a changed long test, and no other', () => {
  const files = ['test/package/npx.test.ts', 'test/package/python.test.ts', 'test/sim/coverage.long.test.ts'];
  assert.deepEqual(ciSet(files, []), { selected: files.slice(2), omitted: [] });
  assert.deepEqual(ciSet(files, [files[1]]), { selected: files.slice(1), omitted: [] });
});

test('CI never selects the tests whose programs only a release installs', () => {
  const files = ['image', 'kubernetes'].map((name) => `test/cluster/deployment/${name}.release.test.ts`);
  assert.deepEqual(without(files, listed('long')), []);
  assert.deepEqual(ciSet(files, files), { selected: [], omitted: [] });
});

test('if every file has changed, CI keeps its budget and reports the longest ones as omitted', () => {
  const fixed = ciSet(ALL, []).selected;
  const { selected, omitted } = ciSet(ALL, ALL);
  assert.ok(minutesOf(selected) <= Math.max(BUDGET_MINUTES, minutesOf(fixed)));
  assert.deepEqual(without(fixed, selected), []);
  assert.deepEqual(
    [...ALL.filter((file) => setOf(file) === 'quick'), ...selected, ...omitted, ...ALL.filter(isForRelease)].sort(),
    ALL.toSorted(),
  );
  const each = (files: string[]) => files.map((file) => minutesOf([file]));
  assert.ok(Math.max(...each(without(selected, fixed))) <= Math.min(...each(omitted)));
});

test('edits since the last release count as changes, but moves, imports and commits do not', async (context) => {
  const cwd = await scratchDirectory(context);
  const git = gitIn(cwd);
  const pathOf = (name: string) => `test/a/${name}.test.ts`;
  const write = (name: string, head: string) =>
    writeFileSync(join(cwd, pathOf(name)), head + `${name}();\n`.repeat(50));
  const imports = "import { a } from './a.js';\nimport { b } from './b.js';\nawait import('./c.js');\n";
  mkdirSync(join(cwd, 'test/a'), { recursive: true });
  for (const name of ['deleted', 'edited', 'imports', 'moved', 'reworked']) write(name, imports);
  git('init', '-q');
  git('add', '.');
  git('commit', '-qm', 'Release');
  mkdirSync(join(cwd, 'test/compat/releases', git('rev-parse', '--short', 'HEAD')), { recursive: true });

  git('rm', '-q', pathOf('deleted'));
  for (const name of ['added', 'edited', 'reworked']) write(name, `${imports}more();\n`);
  for (const name of ['imports', 'moved'])
    write(name, "import { b } from './b.js';\nimport {\n  a,\n} from './z/a.js';\nawait import('./z/c.js');\n");
  for (const name of ['moved', 'reworked']) git('mv', pathOf(name), pathOf(`${name}.long`));
  git('add', '.');
  write('untracked', '');
  for (let commits = 0; commits < 3; commits++) {
    assert.deepEqual(
      changedTests(cwd, defaultBase(cwd)),
      ['added', 'edited', 'reworked.long', 'untracked'].map(pathOf),
    );
    git('commit', '--allow-empty', '-qm', 'Change');
  }
});

test('a release runs every file, but the benchmarks only if they changed since the last one', async (context) => {
  const benchmarks = 'test/bench/benchmarks.long.test.ts';
  assert.ok(ALL.includes(benchmarks));
  assert.deepEqual(without(ALL, [benchmarks, ...printedBy('test/runner/ci-set.ts', '--release')]), []);

  const cwd = await scratchDirectory(context);
  const git = gitIn(cwd);
  const commit = (path) => {
    writeFileSync(join(cwd, path), git('rev-list', '--all'));
    git('add', '.');
    git('commit', '-qm', 'Change');
  };
  const release = (name = git('rev-parse', '--short', 'HEAD')) => mkdirSync(join(cwd, 'test/compat/releases', name));
  const leftOut = () => without(ALL, releaseSet(cwd, ALL));
  for (const folder of ['bench', 'test/bench', 'test/compat/releases'])
    mkdirSync(join(cwd, folder), { recursive: true });
  git('init', '-q');
  commit('bench/main.ts');
  release('0123abc');
  assert.deepEqual(leftOut(), [], 'the commit of the release is unknown');
  release();
  commit('other.ts');
  assert.deepEqual(leftOut(), [benchmarks]);
  writeFileSync(join(cwd, 'bench/untracked.ts'), '');
  assert.deepEqual(leftOut(), []);
  rmSync(join(cwd, 'bench/untracked.ts'));
  for (const path of ['bench/main.ts', benchmarks]) {
    commit(path);
    assert.deepEqual(leftOut(), [], path);
    release();
    assert.deepEqual(leftOut(), [benchmarks], path);
  }
});

test('a large folder is divided among processes, and the longest batch starts first', () => {
  const features = ALL.filter((file) => file.startsWith('test/features/') && !isLong(file));
  const batches = batchesOf(features);
  assert.deepEqual(batches.flat().sort(), features.toSorted());
  const seconds = batches.map(secondsOf);
  assert.deepEqual(
    seconds,
    seconds.toSorted((a, b) => b - a),
  );
  assert.ok(seconds[0] < secondsOf(features) / 3);
});
