/** Tests of the runner's `--resume`, which must never count a pass for other code than that which passed. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFileSync, existsSync, readdirSync, readFileSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../support/until.ts';
import { FAILS, gitIn, PASSES, plant, run, start, testFile } from './planted-runner.ts';

// The files then run in the order of their folders, and those of a folder share a process.
process.env['TEST_JOBS'] = '1';

/** A test that waits to be killed if `.setup/hang` exists. */
const HANGS = testFile(
  "import { existsSync, renameSync, writeFileSync } from 'node:fs';",
  "test('hangs', async () => {",
  "  if (!existsSync('.setup/hang')) return;",
  "  writeFileSync('.setup/hang', String(process.pid));",
  "  renameSync('.setup/hang', '.setup/pid');",
  '  await new Promise(() => setInterval(() => {}, 1000));',
  '});',
);

/** A test that runs `statements` if `.setup/armed` exists, with the exports of `node:fs` as `fs`. */
const ifArmed = (statements) =>
  testFile(
    "import fs from 'node:fs';",
    `test('is armed', () => { if (fs.existsSync('.setup/armed')) { ${statements} } });`,
  );

/** Commits the files, each of which logs that it was loaded. Their names are folders and files below test/. */
function checkout(context, sources = { 'a/a': PASSES, 'z/z': HANGS }) {
  const files = Object.entries(sources).map(([name, source]) => [
    `test/${name}.test.ts`,
    `${source}\nprocess.getBuiltinModule('fs').appendFileSync('.setup/loaded', '${name} ');\n`,
  ]);
  const durations = Object.fromEntries(files.map(([file]) => [file, 0]));
  const house = plant(context, {
    ...Object.fromEntries(files),
    'test/runner/durations.json': JSON.stringify(durations),
    'source.ts': 'const { SOME_SEED } = process.env;\n',
    '.gitignore': 'node_modules\n.setup/\n',
    '.setup/armed': '',
  });
  const git = gitIn(house);
  git('init', '-q');
  git('add', '.');
  git('commit', '-qm', 'First');
  return { house, git };
}

/** Ends a run at the test that hangs. */
async function interrupt(house, { signal = 'SIGKILL', args = ['--resume'] } = {}) {
  const pidFile = join(house, '.setup/pid');
  appendFileSync(join(house, '.setup/hang'), '');
  const runner = start(house, ...args);
  const exit = once(runner, 'exit');
  await until('a test hangs', () => existsSync(pidFile));
  runner.kill(signal);
  await exit;
  if (signal === 'SIGKILL') process.kill(Number(readFileSync(pidFile, 'utf8')), signal);
  rmSync(pidFile);
}

/** Runs to the end, and also returns the files that were loaded. */
async function finish(house, args = ['--resume']) {
  const log = join(house, '.setup/loaded');
  rmSync(log, { force: true });
  const result = await run(house, ...args);
  return { ...result, loaded: readFileSync(log, 'utf8').trim() };
}

const disarm = (house) => rmSync(join(house, '.setup/armed'));

for (const signal of ['SIGKILL', 'SIGTERM'])
  test(`after ${signal}, a run skips the files that passed, and the run after it runs everything`, async (context) => {
    const { house, git } = checkout(context, { 'a/a': `${PASSES}test('too', () => {});`, 'b/b': PASSES, 'z/z': HANGS });
    await interrupt(house, { signal });
    const { code, output, loaded } = await finish(house);
    assert.deepEqual([code, loaded], [0, 'z/z'], output);
    assert.ok(output.startsWith(`Resuming an interrupted run on ${git('rev-parse', 'HEAD')}.`), output);
    assert.match(output, /^ok +earlier {2}test\/a\/a\.test\.ts {2}\(2 passed\)$/m);
    assert.match(output, /\n4 passed in 3 of 3 files \(2 of them in an interrupted run, 1 now\), \d+ s\n$/);
    const next = await finish(house);
    assert.equal(next.loaded, 'a/a b/b z/z');
    assert.match(next.output, /^All files run.*\n4 passed in 3 of 3 files, \d+ s\n$/s);
  });

test('a resumed run reports its failures, and a failed run is not resumed', async (context) => {
  const { house } = checkout(context, { 'a/a': PASSES, 'b/b': FAILS, 'z/z': HANGS });
  await interrupt(house);
  const { code, output, loaded } = await finish(house);
  assert.deepEqual([code, loaded], [1, 'b/b z/z']);
  assert.match(output, /\n2 passed, 1 failed in 3 of 3 files \(1 of them in an interrupted run, 2 now\)/);
  assert.equal((await finish(house)).loaded, 'a/a b/b z/z');
});

test('a run without --resume neither writes, reads nor deletes the record', async (context) => {
  const { house } = checkout(context);
  await interrupt(house, { args: [] });
  assert.equal((await finish(house)).loaded, 'a/a z/z');
  await interrupt(house);
  assert.equal((await finish(house, [])).loaded, 'a/a z/z');
  assert.equal((await finish(house)).loaded, 'z/z');
});

test('a pass counts only for its commit, selection and variables', async (context) => {
  const { house, git } = checkout(context);
  await interrupt(house);
  git('commit', '--allow-empty', '-qm', 'Second');
  assert.equal((await finish(house)).loaded, 'a/a z/z');
  git('reset', '-q', 'HEAD~');
  assert.equal((await finish(house, ['--resume', 'test/a'])).loaded, 'a/a');
  const loadedWith = async (variables) => {
    const original = process.env;
    process.env = { ...original, ...variables };
    const { loaded } = await finish(house).finally(() => {
      process.env = original;
    });
    return loaded;
  };
  for (const variables of [{ SOAK: '1' }, { SOME_SEED: '7' }, { NODE_OPTIONS: '--no-deprecation' }])
    assert.equal(await loadedWith(variables), 'a/a z/z', JSON.stringify(variables));
  assert.equal(await loadedWith({ TEST_JOBS: '2', SSH_TTY: '/dev/pts/9' }), 'z/z');
});

for (const path of ['source.ts', 'untracked.ts'])
  test(`with an uncommitted change to ${path}, no pass is used or recorded`, async (context) => {
    const { house, git } = checkout(context);
    appendFileSync(join(house, path), '// A change.\n');
    await interrupt(house);
    git('stash', '-q', '--include-untracked');
    assert.equal((await finish(house)).loaded, 'a/a z/z');
    await interrupt(house);
    git('stash', 'pop', '-q');
    const { output, loaded } = await finish(house);
    assert.equal(loaded, 'a/a z/z');
    assert.match(output, /^The checkout has uncommitted or untracked changes/);
  });

for (const [change, statements] of Object.entries({
  'an edit': "fs.appendFileSync('source.ts', ';');",
  'an edit that is undone at once':
    "const text = fs.readFileSync('source.ts'); for (const each of ['', text]) fs.writeFileSync('source.ts', each);",
  'a new file': "fs.writeFileSync('untracked.ts', '');",
}))
  test(`after ${change} during a run, no further pass is recorded`, async (context) => {
    const { house, git } = checkout(context, {
      'a/a': PASSES,
      'b/b': ifArmed(statements),
      'c/c': ifArmed("fs.rmSync('untracked.ts', { force: true });"),
      'z/z': HANGS,
    });
    await interrupt(house);
    disarm(house);
    git('restore', '.');
    assert.equal((await finish(house)).loaded, 'b/b c/c z/z');
  });

test('a resumed run fails if the checkout changes, because its skipped files passed on other code', async (context) => {
  const { house } = checkout(context, {
    'a/a': PASSES,
    'b/b': HANGS,
    'c/c': ifArmed("fs.appendFileSync('source.ts', ';');"),
  });
  await interrupt(house);
  const { code, output } = await finish(house);
  assert.equal(code, 1);
  assert.match(output, /\nThe checkout changed during this run\..*\n\n2 passed in 2 of 3 files, \d+ s\n$/);
});

for (const [fault, statements] of Object.entries({
  fails: "throw new Error('on purpose');",
  'ends the process': 'process.exit(0);',
  'fails at exit': "process.on('exit', () => process.reallyExit(3));",
}))
  test(`if a file ${fault}, it runs again with the earlier files of its process`, async (context) => {
    const { house } = checkout(context, {
      'a/1': PASSES,
      'a/2': PASSES,
      'a/3': ifArmed(statements),
      'b/b': PASSES,
      'z/z': HANGS,
    });
    await interrupt(house);
    disarm(house);
    // The runner itself repeats a file whose result was lost with the process, and that pass counts.
    const expected = fault === 'ends the process' ? /^(a\/1 )?(a\/2 )?a\/3 z\/z$/ : /^a\/1 a\/2 a\/3 z\/z$/;
    assert.match((await finish(house)).loaded, expected);
  });

for (const signal of ['SIGKILL', 'SIGTERM'])
  test(`the files of a process that ${signal} cuts short run again`, async (context) => {
    const { house } = checkout(context, { 'a/a': PASSES, 'z/1': PASSES, 'z/2': PASSES, 'z/3': HANGS, 'z/4': PASSES });
    await interrupt(house, { signal });
    assert.equal((await finish(house)).loaded, 'z/1 z/2 z/3 z/4');
  });

test('a file with a skipped test, or without tests, runs again', async (context) => {
  const { house } = checkout(context, {
    'a/1': PASSES,
    'a/2': `${PASSES}test('needs a program', { skip: !process.env.PROGRAM }, () => {});`,
    'b/b': '',
    'z/z': HANGS,
  });
  await interrupt(house);
  assert.equal((await finish(house)).loaded, 'a/2 b/b z/z');
});

test('a torn last line of the record is ignored, and does not corrupt the next one', async (context) => {
  const { house } = checkout(context, { 'a/a': PASSES, 'b/b': PASSES, 'z/z': HANGS });
  const tear = () => {
    const [name] = readdirSync(join(house, '.setup/passed'));
    const path = join(house, '.setup/passed', name);
    truncateSync(path, statSync(path).size - 1);
  };
  await interrupt(house);
  tear();
  assert.equal((await finish(house)).loaded, 'b/b z/z');
  await interrupt(house);
  tear();
  await interrupt(house);
  assert.equal((await finish(house)).loaded, 'z/z');
});
