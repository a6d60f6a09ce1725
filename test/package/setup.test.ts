/**
 * Tests scripts/setup.ts in a small checkout with a fake npm, esbuild and compiler that log their calls.
 * pack.test.ts uses the real ones.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { hostname, tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const ROOT = resolve(fileURLToPath(new URL('../..', import.meta.url)));

const LOCKFILE = {
  packages: {
    '': {},
    'node_modules/one': { version: '1.0.0', integrity: 'sha512-1' },
    'node_modules/esbuild': { version: '0.28.0', integrity: 'sha512-4', dev: true },
    'node_modules/typescript': { version: '6.0.0', integrity: 'sha512-2', dev: true },
    'node_modules/other-platform': { version: '1.0.0', integrity: 'sha512-3', optional: true, os: ['plan9'] },
  },
};

/**
 * A fake npm. Logs its arguments, waits while `hold` exists, then "installs" every non-optional package, a compiler and
 * the bundlers.
 */
const NPM = `
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
appendFileSync('npm.log', process.argv.slice(2).join(' ') + '\\n');
if (existsSync('offline')) { console.error('npm error: no network'); process.exit(1); }
while (existsSync('hold')) await new Promise((resolve) => setTimeout(resolve, 20));
const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'));
const installed = Object.entries(packages).filter(([path, entry]) => path !== '' && !entry.optional);
mkdirSync('node_modules/typescript-native/bin', { recursive: true });
writeFileSync('node_modules/typescript-native/bin/tsc', readFileSync('compiler.cjs'));
for (const [name, file] of [['esbuild', 'bundler.cjs'], ['rollup', 'types.cjs'], ['rollup-plugin-dts', 'types.cjs']]) {
  mkdirSync('node_modules/' + name, { recursive: true });
  writeFileSync('node_modules/' + name + '/index.js', readFileSync(file));
}
mkdirSync('node_modules/rapidoc/dist', { recursive: true });
for (const file of ['dist/rapidoc-min.js', 'dist/rapidoc-min.js.LICENSE.txt', 'LICENSE.txt'])
  writeFileSync('node_modules/rapidoc/' + file, '');
writeFileSync('node_modules/.package-lock.json', JSON.stringify({ packages: Object.fromEntries(installed) }));
`;

/** A fake compiler. Waits while `hold-tsc` exists, and fails if src/index.ts contains `mistyped`. */
const COMPILER = `
import('node:fs').then(async ({ appendFileSync, existsSync, mkdirSync, readFileSync }) => {
  appendFileSync('tsc.log', 'compiled\\n');
  if (readFileSync('src/index.ts', 'utf8').includes('mistyped')) { console.error('type error'); process.exit(2); }
  mkdirSync('.setup/types');
  while (existsSync('hold-tsc')) await new Promise((resolve) => setTimeout(resolve, 20));
});
`;

/**
 * A fake esbuild, which only bundles the command. It waits for SIGTERM if `hold-esbuild` exists, copies each file in
 * src, and fails on one that contains `wrong`.
 */
const BUNDLER = `
const { appendFileSync, cpSync, existsSync, readdirSync, readFileSync } = require('node:fs');
exports.build = async ({ entryPoints, outdir }) => {
  if (entryPoints?.main === undefined) return;
  appendFileSync('esbuild.log', 'bundled\\n');
  if (existsSync('hold-esbuild')) {
    const alive = setInterval(() => undefined, 1000);
    await new Promise((resolve) => process.once('SIGTERM', resolve));
    clearInterval(alive);
  }
  for (const path of [entryPoints.main, ...readdirSync('src').map((name) => 'src/' + name)]) {
    if (readFileSync(path, 'utf8').includes('wrong')) { console.error(path + ' is wrong'); throw { errors: [path] }; }
    cpSync(path, outdir + '/' + path.split('/')[1].replace('.ts', '.js'));
  }
};
`;

/** A fake of both rollup and its plugin. */
const TYPES = `
exports.dts = () => undefined;
exports.rollup = () => ({ generate: () => ({ output: [{ code: '' }] }), [Symbol.asyncDispose]: async () => undefined });
`;

test('installs and builds a fresh checkout, and does nothing on the next run', async (context) => {
  const checkout = new Checkout(context);
  const first = await checkout.setup();
  assert.equal(first.code, 0, first.output);
  assert.match(first.output, /installing[\s\S]*building[\s\S]*ready/);
  assert.deepEqual(checkout.calls('npm'), ['ci --include=dev --ignore-scripts --no-audit --no-fund --loglevel=error']);
  assert.equal(statSync(checkout.path('dist/bin/main.js')).mode & 0o111, 0o111);
  const second = await checkout.setup();
  assert.deepEqual(second, { code: 0, output: '' });
  assert.equal(checkout.calls('npm').length, 1);
  assert.equal(checkout.calls('esbuild').length, 1);
  assert.ok(!existsSync(checkout.path('.setup/lock')));
});

test('runs the compiler only for --declarations, once per build', async (context) => {
  const checkout = await Checkout.ready(context);
  assert.deepEqual(checkout.calls('tsc'), []);
  assert.equal((await checkout.setup('--declarations')).code, 0);
  assert.deepEqual(await checkout.setup('--declarations'), { code: 0, output: '' });
  assert.deepEqual(await checkout.setup(), { code: 0, output: '' });
  assert.deepEqual([checkout.calls('esbuild').length, checkout.calls('tsc').length], [1, 1]);
  assert.ok(existsSync(checkout.path('dist/client.d.cts')));

  checkout.write('src/index.ts', 'changed');
  assert.equal((await checkout.setup()).code, 0);
  assert.ok(!existsSync(checkout.path('dist/client.d.cts')), 'stale declarations were kept');
  assert.equal((await checkout.setup('--declarations')).code, 0);
  assert.deepEqual([checkout.calls('esbuild').length, checkout.calls('tsc').length], [2, 2]);
});

test('a type error fails every run with --declarations, but no run without it', async (context) => {
  const checkout = new Checkout(context);
  checkout.write('src/index.ts', 'mistyped');
  for (let run = 0; run < 2; run++) {
    const failed = await checkout.setup('--declarations');
    assert.equal(failed.code, 1);
    assert.match(failed.output, /type error[\s\S]*the type check failed/);
  }
  assert.equal((await checkout.setup()).code, 0);
});

test('completes interrupted declarations on the next run', async (context) => {
  const checkout = await Checkout.ready(context);
  checkout.write('hold-tsc', '');
  const setup = checkout.start('--declarations');
  await until(() => existsSync(checkout.path('.setup/types')));
  setup.process.kill('SIGTERM');
  assert.equal(await setup.ended, 'SIGTERM');
  rmSync(checkout.path('hold-tsc'));
  assert.equal((await checkout.setup('--declarations')).code, 0);
  assert.equal(checkout.calls('tsc').length, 2);
  assert.ok(existsSync(checkout.path('dist/client.d.cts')));
});

test('a signal during the build also cancels the declarations', async (context) => {
  const checkout = new Checkout(context);
  checkout.write('hold-esbuild', '');
  const setup = checkout.start('--declarations');
  await until(() => checkout.calls('esbuild').length === 1);
  setup.process.kill('SIGTERM');
  assert.equal(await setup.ended, 'SIGTERM');
  assert.ok(!existsSync(checkout.path('dist/client.d.cts')));
});

test('works offline if all dependencies are installed', async (context) => {
  const checkout = await Checkout.ready(context);
  checkout.write('offline', '');
  checkout.write('src/new.ts', 'new');
  assert.equal((await checkout.setup()).code, 0);
  assert.equal(checkout.calls('npm').length, 1);
});

test('rebuilds when a source is changed, added or removed, and deletes stale output', async (context) => {
  const checkout = await Checkout.ready(context);
  for (const [change, builds] of [
    [() => checkout.write('src/index.ts', 'changed'), 2],
    [() => checkout.write('src/more.ts', 'more'), 3],
    [() => rmSync(checkout.path('src/more.ts')), 4],
  ] as const) {
    change();
    assert.equal((await checkout.setup()).code, 0);
    assert.equal(checkout.calls('esbuild').length, builds);
  }
  assert.equal(readFileSync(checkout.path('dist/bin/index.js'), 'utf8'), 'changed');
  assert.ok(!existsSync(checkout.path('dist/bin/more.js')));
  assert.equal(checkout.calls('npm').length, 1);
});

test('reinstalls if node_modules does not match the lockfile', async (context) => {
  const checkout = await Checkout.ready(context);
  const installed = { ...LOCKFILE.packages };
  const { 'node_modules/typescript': _compiler, ...withoutDevelopment } = installed;
  const states: readonly unknown[] = [
    { packages: withoutDevelopment },
    { packages: { ...installed, 'node_modules/one': { version: '0.9.0', integrity: 'sha512-0' } } },
    { packages: { ...installed, 'node_modules/stranger': { version: '1.0.0' } } },
    undefined,
  ];
  for (const [position, state] of states.entries()) {
    if (state === undefined) rmSync(checkout.path('node_modules/.package-lock.json'));
    else checkout.write('node_modules/.package-lock.json', JSON.stringify(state));
    assert.equal((await checkout.setup()).code, 0);
    assert.equal(checkout.calls('npm').length, position + 2, JSON.stringify(state));
  }
});

test('reports a failed installation and retries it on the next run', async (context) => {
  const checkout = new Checkout(context);
  checkout.write('offline', '');
  const failed = await checkout.setup();
  assert.equal(failed.code, 1);
  assert.match(failed.output, /npm error: no network[\s\S]*npm ci failed/);
  assert.ok(!/\n\s+at /.test(failed.output), failed.output);
  rmSync(checkout.path('offline'));
  assert.equal((await checkout.setup()).code, 0);
});

test('a failed build keeps the previous build', async (context) => {
  const checkout = await Checkout.ready(context);
  checkout.write('src/index.ts', 'wrong');
  const failed = await checkout.setup();
  assert.equal(failed.code, 1);
  assert.match(failed.output, /index\.ts is wrong[\s\S]*the build failed/);
  assert.equal(readFileSync(checkout.path('dist/bin/index.js'), 'utf8'), 'index');
  assert.ok(!existsSync(checkout.path('.setup/lock')));
});

test('two concurrent runs install once, with the second waiting for the first', async (context) => {
  const checkout = new Checkout(context);
  checkout.write('hold', '');
  const first = checkout.start();
  await until(() => checkout.calls('npm').length === 1);
  const second = checkout.start();
  await until(() => second.output().includes('waiting for another setup'));
  rmSync(checkout.path('hold'));
  assert.deepEqual([await first.ended, await second.ended], [0, 0]);
  assert.equal(checkout.calls('npm').length, 1);
  assert.equal(checkout.calls('esbuild').length, 1);
});

test('the lock of a dead process is taken over', async (context) => {
  const checkout = new Checkout(context);
  checkout.write('hold', '');
  const killed = checkout.start();
  await until(() => checkout.calls('npm').length === 1);
  killed.process.kill('SIGKILL');
  await killed.ended;
  // The orphaned npm is still running, and two installations must not modify node_modules at once.
  const next = checkout.start();
  await until(() => next.output().includes('waiting for another setup'));
  rmSync(checkout.path('hold'));
  assert.equal(await next.ended, 0, next.output());
});

test('takes over a stale lock whose pid has been reused by another process', async (context) => {
  const checkout = new Checkout(context);
  checkout.write(
    '.setup/lock',
    JSON.stringify({ host: hostname(), processes: [{ pid: process.pid, started: 'before this one' }] }),
  );
  assert.equal((await checkout.setup()).code, 0);
});

test('a signal stops a running installation and releases the lock', async (context) => {
  const checkout = new Checkout(context);
  checkout.write('hold', '');
  const setup = checkout.start();
  await until(() => checkout.calls('npm').length === 1);
  setup.process.kill('SIGTERM');
  assert.equal(await setup.ended, 'SIGTERM');
  assert.ok(!existsSync(checkout.path('.setup/lock')));
  rmSync(checkout.path('hold'));
  assert.ok(!existsSync(checkout.path('node_modules')), 'npm kept running');
  assert.equal((await checkout.setup()).code, 0);
});

interface Started {
  readonly process: ChildProcess;
  /** Returns the output so far. */
  readonly output: () => string;
  /** Exit code or signal. */
  readonly ended: Promise<number | NodeJS.Signals>;
}

class Checkout {
  readonly #folder = mkdtempSync(join(tmpdir(), 'flotilla-setup-'));

  constructor(context: TestContext) {
    context.after(() => rmSync(this.#folder, { recursive: true, force: true }));
    cpSync(join(ROOT, 'scripts'), this.path('scripts'), { recursive: true });
    this.write('package.json', '{"type":"module","bin":{"flotilla":"dist/bin/main.js"}}');
    this.write('package-lock.json', JSON.stringify(LOCKFILE));
    this.write('tsconfig.json', '{}');
    this.write('tsconfig.build.json', '{}');
    this.write('npm/npm-cli.js', NPM);
    this.write('compiler.cjs', COMPILER);
    this.write('bundler.cjs', BUNDLER);
    this.write('types.cjs', TYPES);
    this.write('src/index.ts', 'index');
    this.write('cli/main.ts', 'main');
    this.write('web/main.tsx', 'console');
  }

  static async ready(context: TestContext): Promise<Checkout> {
    const checkout = new Checkout(context);
    assert.equal((await checkout.setup()).code, 0);
    return checkout;
  }

  path(relative: string): string {
    return join(this.#folder, relative);
  }

  write(relative: string, content: string): void {
    mkdirSync(dirname(this.path(relative)), { recursive: true });
    writeFileSync(this.path(relative), content);
  }

  /** Returns the logged calls of a fake tool, one line per call. */
  calls(tool: 'npm' | 'esbuild' | 'tsc'): string[] {
    const log = this.path(`${tool}.log`);
    return existsSync(log) ? readFileSync(log, 'utf8').trimEnd().split('\n') : [];
  }

  async setup(...flags: string[]): Promise<{ code: number | NodeJS.Signals; output: string }> {
    const started = this.start(...flags);
    const closed = once(started.process, 'close');
    const code = await started.ended;
    await closed;
    return { code, output: started.output() };
  }

  start(...flags: string[]): Started {
    const child = spawn(process.execPath, ['scripts/setup.ts', ...flags], {
      cwd: this.#folder,
      env: { ...process.env, NODE_ENV: 'production', npm_execpath: this.path('npm/npm-cli.js') },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const chunks: Buffer[] = [];
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    const ended = new Promise<number | NodeJS.Signals>((done, failed) => {
      child.once('error', failed);
      // Wait for `exit` instead of `close`, because a child of a killed setup holds the pipes open.
      child.once('exit', (code, signal) => done(code ?? signal ?? 'SIGKILL'));
    });
    return { process: child, output: () => Buffer.concat(chunks).toString('utf8'), ended };
  }
}

async function until(condition: () => boolean): Promise<void> {
  const deadline = Date.now() + 10_000;
  while (!condition()) {
    assert.ok(Date.now() < deadline, 'timed out waiting for the condition');
    await sleep(10);
  }
}
