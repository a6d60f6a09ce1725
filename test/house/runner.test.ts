/** Tests of test/run.ts, which must never report success without running the tests. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { FAILS, PASSES, plant, ROOT, run, start, testFile } from './planted-runner.ts';

test('one failing test fails the run, and the output ends with a combined summary', async (context) => {
  const house = plant(context, { 'test/base/good.test.ts': PASSES, 'test/cluster/bad.test.ts': FAILS });
  const { code, output } = await run(house, 'test');
  assert.equal(code, 1);
  assert.match(
    output,
    /\nfailed: test\/cluster\/bad\.test\.ts: fails: on purpose\n1 passed, 1 failed in 2 of 2 files, \d+ s\n$/,
  );
  assert.match(output, /^ok .* s {2}test\/base\/good\.test\.ts {2}\(1 passed\)$/m);
  assert.match(output, /test\/cluster\/bad\.test\.ts:3:/, 'stack traces point to the source');
});

test('a passing run exits with 0, and the default set excludes the slow and long files', async (context) => {
  const house = plant(context, {
    'test/base/good.test.ts': PASSES,
    'test/cluster/bad.test.ts': FAILS,
    'test/sim/bad.slow.test.ts': FAILS,
  });
  for (const args of [[], ['quick'], ['test/base'], ['test/base/good.test.ts']]) {
    const { code, output } = await run(house, ...args);
    assert.equal(code, 0, output);
    assert.match(output, /^1 passed in 1 of 1 files/m);
  }
});

test('durations do not affect the sets, and --record updates them for the files that pass', async (context) => {
  const house = plant(context, {
    'test/base/bad.test.ts': FAILS,
    'test/base/good.test.ts': PASSES,
    'test/runner/durations.json': JSON.stringify({ 'test/base/bad.test.ts': 9, 'test/base/deleted.test.ts': 1 }),
  });
  assert.equal((await run(house, '--list', 'quick')).output, 'test/base/bad.test.ts\ntest/base/good.test.ts\n');
  await run(house, '--record');
  const recorded = JSON.parse(readFileSync(join(house, 'test/runner/durations.json'), 'utf8'));
  assert.deepEqual(Object.keys(recorded), ['test/base/bad.test.ts', 'test/base/good.test.ts']);
  assert.equal(recorded['test/base/bad.test.ts'], 9);
});

test('fails on no test files, an unknown path or a file without tests', async (context) => {
  const house = plant(context, { 'test/base/fixture.ts': 'export const fixture = 1;\n' });
  assert.deepEqual(await run(house), { code: 1, output: 'test: no test file found\n' });
  writeFileSync(join(house, 'test/base/empty.test.ts'), 'export const forgotten = 1;\n');
  const empty = await run(house);
  assert.equal(empty.code, 1);
  assert.match(empty.output, /test\/base\/empty\.test\.ts: no test ran/);
  const unknown = await run(house, 'test/bass');
  assert.equal(unknown.code, 1);
  assert.match(unknown.output, /test\/bass matches no test file/);
});

test('files named *.alone.test.ts run one at a time, after the others', async (context) => {
  const noted = testFile(
    "import { appendFileSync } from 'node:fs';",
    "import { setTimeout as sleep } from 'node:timers/promises';",
    "const note = (word) => appendFileSync('order.log', word + ' ' + import.meta.url.split('/').at(-1) + '\\n');",
    "test('is alone', async () => {",
    "  note('begin');",
    '  await sleep(100);',
    "  note('end');",
    '});',
  );
  const house = plant(context, {
    'test/codecs/c.test.ts': noted,
    'test/cluster/a.alone.test.ts': noted,
    'test/cluster/b.alone.test.ts': noted,
  });
  assert.equal((await run(house, 'test')).code, 0);
  const order = readFileSync(join(house, 'order.log'), 'utf8').trimEnd().split('\n');
  assert.deepEqual(
    order,
    ['c', 'a.alone', 'b.alone'].flatMap((file) => [`begin ${file}.test.ts`, `end ${file}.test.ts`]),
  );
});

test('a changed or deleted source file never runs from the compile cache', async (context) => {
  const house = plant(context, { 'test/base/a.test.ts': `import './part.ts';\n${PASSES}`, 'test/base/part.ts': '' });
  assert.equal((await run(house)).code, 0);
  writeFileSync(join(house, 'test/base/part.ts'), FAILS);
  assert.match((await run(house)).output, /: fails: on purpose/);
  rmSync(join(house, 'test/base/part.ts'));
  assert.match((await run(house)).output, /ERR_MODULE_NOT_FOUND/);
});

test('a soak run has only scalable tests, at their large size', async (context) => {
  const house = plant(context, {
    'test/support/scale.ts': readFileSync(join(ROOT, 'test/support/scale.ts'), 'utf8'),
    'test/base/random.test.ts': testFile(
      "import { scaled } from '../support/scale.ts';",
      "test('is large', () => { if (scaled(true, false)) throw new Error('small'); });",
    ),
    'test/base/bad.test.ts': FAILS,
  });
  const { code, output } = await run(house, '--soak');
  assert.equal(code, 0, output);
  assert.match(output, /^1 passed in 1 of 1 files/m);
});

test('without promise tracking, suites nest and an unhandled rejection fails the run', async (context) => {
  const house = plant(context, {
    'test/sim/a.test.ts': testFile(
      "test.describe('outer', () => void test('inner', () => Promise.reject(new Error('nested'))));",
      "test('rejects', () => new Promise((end) => { Promise.reject(new Error('lost')); setTimeout(end, 10); }));",
    ),
  });
  const { code, output } = await run(house);
  assert.equal(code, 1, output);
  assert.match(output, /outer > inner: nested/);
  assert.match(output, /Error: lost/);
});

for (const [fault, statement, reason] of [
  ['waits forever', 'await new Promise(() => setInterval(() => {}, 1000));', 'timed out after 5 s'],
  ['blocks the thread', 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);', 'timed out after 5 s'],
  ['exits with 0', 'process.exit(0);', 'the process exited with code 0'],
]) {
  test(`a test that ${fault} fails by name, and the other files of its process still run`, async (context) => {
    const house = plant(context, {
      'test/base/a.test.ts': PASSES,
      'test/base/b.test.ts': testFile(`test('culprit', async () => { ${statement} });`),
      'test/base/c.test.ts': PASSES,
    });
    process.env['TEST_TIMEOUT_SECONDS'] = '5';
    context.after(() => Reflect.deleteProperty(process.env, 'TEST_TIMEOUT_SECONDS'));
    const { code, output } = await run(house);
    assert.equal(code, 1);
    assert.ok(output.includes(`failed: test/base/b.test.ts: culprit: ${reason}\n2 passed, 1 failed in 3 of 3`), output);
  });
}

test('a failing top-level hook fails the run', async (context) => {
  for (const hook of ['before', 'after']) {
    const source = `${PASSES}test.${hook}(() => { throw new Error('in the hook'); });`;
    const { code, output } = await run(plant(context, { 'test/base/a.test.ts': source }));
    assert.equal(code, 1, output);
    assert.match(output, /in the hook/);
  }
});

test('a signal stops the running test files and fails the run', async (context) => {
  const waits = testFile(
    "import { renameSync, writeFileSync } from 'node:fs';",
    "test('waits', async () => {",
    // Write the file atomically. An empty file would be read as pid 0, which always appears to be running.
    "  writeFileSync('pid.new', String(process.pid));",
    "  renameSync('pid.new', 'pid');",
    '  await new Promise((resolve) => setTimeout(resolve, 60_000));',
    '});',
  );
  const house = plant(context, { 'test/base/waits.test.ts': waits });
  const runner = start(house);
  const pid = await until(() => existsSync(join(house, 'pid')) && Number(readFileSync(join(house, 'pid'), 'utf8')));
  runner.kill('SIGTERM');
  const [code] = await once(runner, 'exit');
  assert.equal(code, 143);
  await until(() => !isRunning(pid));
});

async function until<T>(condition: () => T | false): Promise<T> {
  const deadline = Date.now() + 20_000;
  for (;;) {
    const value = condition();
    if (value !== false) return value;
    assert.ok(Date.now() < deadline, 'timed out waiting for the condition');
    await sleep(20);
  }
}

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
