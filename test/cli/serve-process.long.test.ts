import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { after, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';

const FIXTURE = fileURLToPath(new URL('../support/processes/serve-fixture.ts', import.meta.url));
const directory = mkdtempSync(join(tmpdir(), 'flotilla-serve-'));
const children = new Set<ChildProcess>();
after(() => {
  for (const child of children) child.kill('SIGKILL');
  rmSync(directory, { recursive: true, force: true });
});

/** Drops the inherited npm and test runner variables, so that each test controls whether its child runs under npm. */
function environment(extra: Record<string, string>): NodeJS.ProcessEnv {
  const own = Object.entries(process.env).filter(([name]) => !name.startsWith('npm_') && !name.startsWith('NODE_TEST'));
  return { ...Object.fromEntries(own), ...extra };
}

function serve(args: readonly string[], options: { env?: Record<string, string>; ipc?: boolean } = {}) {
  const child = spawn(process.execPath, [FIXTURE, ...args], {
    env: environment(options.env ?? {}),
    stdio: ['ignore', 'pipe', 'pipe', ...(options.ipc ? (['ipc'] as const) : [])],
  });
  children.add(child);
  return observed(child);
}

function observed(child: ChildProcess) {
  let out = '';
  let err = '';
  let look = (): void => undefined;
  child.stdout?.setEncoding('utf8').on('data', (part: string) => {
    out += part;
    look();
  });
  child.stderr?.setEncoding('utf8').on('data', (part: string) => {
    err += part;
  });
  // Waits for 'exit' because 'close' is not emitted if the parent has closed the IPC channel.
  const closed = Promise.all([once(child, 'exit'), ended(child.stdout), ended(child.stderr)]).then(([[code]]) => {
    children.delete(child);
    return { code, out, err };
  });
  const saw = (message: string): Promise<void> =>
    new Promise((resolve, reject) => {
      look = () => {
        if (out.includes(`"msg":"${message}"`)) resolve();
      };
      closed.then(() => reject(new Error(`ended without ${message}: ${out}${err}`)), reject);
      look();
    });
  return { child, closed, saw };
}

async function ended(stream: Readable | null): Promise<void> {
  if (stream !== null) await finished(stream);
}

/** Starts the fixture, waits for the log message, calls `act`, and returns the exit code and output. */
async function runUntilExit(behaviour: string, act: (child: ChildProcess) => void, message = 'up') {
  const { child, closed, saw } = serve([behaviour]);
  await saw(message);
  act(child);
  return closed;
}

describe('a server process', { concurrency: 4 }, () => {
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) {
    it(`stops its node on ${signal} and exits 0`, async () => {
      const { code, out, err } = await runUntilExit('runs', (child) => child.kill(signal));
      assert.equal(code, 0, err);
      assert.match(out, new RegExp(`"reason":"${signal}","msg":"stop"`));
      assert.equal(err, '');
    });
  }

  for (const [signal, expected] of [
    ['SIGINT', 130],
    ['SIGTERM', 143],
  ] as const) {
    it(`exits immediately with ${expected} on ${signal} during shutdown`, async () => {
      const { child, closed, saw } = serve(['stops slowly']);
      await saw('up');
      child.kill('SIGTERM');
      await saw('stop');
      child.kill(signal);
      assert.equal((await closed).code, expected);
    });
  }

  for (const [where, env, expected] of [
    ['treats a repeated signal as one under npm, which forwards Ctrl-C', { npm_execpath: '/npm' }, 0],
    ['treats a repeated signal as a second one outside npm', {}, 130],
  ] as const) {
    it(where, async () => {
      const { child, closed, saw } = serve(['is signalled while it stops'], { env });
      await saw('up');
      child.kill('SIGINT');
      assert.equal((await closed).code, expected);
    });
  }

  it('shuts down when its npm parent exits', async () => {
    const fixture = JSON.stringify([FIXTURE, 'runs']);
    const launcher = `require('node:child_process').spawn(process.execPath, ${fixture}, { stdio: 'inherit' })`;
    const child = spawn(process.execPath, ['-e', launcher], {
      env: environment({ npm_execpath: '/npm' }),
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const { closed, saw } = observed(child);
    await saw('up');
    child.kill('SIGKILL');
    // The pipe closes only when the node, the last process that holds it, has exited.
    assert.match((await closed).out, /npm, which started this node.*"msg":"stop"/);
  });

  it('shuts down when the IPC channel to its launcher closes', async () => {
    const { child, closed, saw } = serve(['runs'], { ipc: true });
    await saw('up');
    child.disconnect();
    const { code, out } = await closed;
    assert.equal(code, 0);
    assert.match(out, /closed its channel","msg":"stop"/);
  });

  it('exits on SIGTERM even if the node never finishes starting', async () => {
    const { code, out } = await runUntilExit('never starts', (child) => child.kill('SIGTERM'), 'start');
    assert.equal(code, 0);
    assert.match(out, /before the node had started/);
  });

  it('reports a startup failure in one line and exits 1', async () => {
    const { code, out, err } = await serve(['cannot start']).closed;
    assert.equal(code, 1);
    assert.equal(err, 'error: port 3000 is taken; choose another\n');
    assert.match(out, /"level":"fatal".*port 3000 is taken/);
    assert.doesNotMatch(out, /stack/);
  });

  it('adds advice to an operating system error', async () => {
    const { code, out, err } = await serve(['may not start']).closed;
    assert.equal(code, 1);
    assert.match(err, /^error: EACCES: mkdir \/x; .*--data-dir\n$/);
    assert.doesNotMatch(out, /stack/);
  });

  it('exits 1 when its node fails', async () => {
    const { code, out, err } = await serve(['fails later']).closed;
    assert.equal(code, 1);
    assert.equal(err, 'error: the node stopped: the disk failed\n');
    assert.match(out, /"level":"fatal".*the disk failed/);
  });

  for (const [behaviour, message] of [
    ['throws', 'thrown in a callback'],
    ['rejects', 'rejected unseen'],
  ] as const) {
    it(`exits without a graceful shutdown and logs the stack when a bug ${behaviour} an error`, async () => {
      const { code, out, err } = await serve([behaviour]).closed;
      assert.equal(code, 1);
      assert.match(err, new RegExp(`^error: an internal error stopped the node: ${message}`));
      assert.equal(err.split('\n').length, 2);
      assert.match(out, new RegExp(`"level":"fatal".*${message}.*stack`));
      assert.doesNotMatch(out, /"msg":"stop"/);
    });
  }

  it('keeps running and shuts down cleanly even if its output is never read', async () => {
    const child = spawn(process.execPath, [FIXTURE, 'talks'], {
      env: environment({}),
      stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
    });
    children.add(child);
    const exited = once(child, 'exit');
    await once(child, 'message');
    child.kill('SIGTERM');
    assert.deepEqual((await exited)[0], 0);
  });

  it('reopens its log file on SIGHUP and keeps running', async () => {
    const file = join(directory, 'node.log');
    const { child, closed } = serve(['runs', file], { ipc: true });
    await once(child, 'message');
    renameSync(file, `${file}.1`);
    child.kill('SIGHUP');
    while (!exists(file)) await new Promise((resolve) => setTimeout(resolve, 10));
    child.kill('SIGTERM');
    assert.equal((await closed).code, 0);
    assert.match(readFileSync(file, 'utf8'), /"msg":"stop"/);
  });
});

function exists(file: string): boolean {
  try {
    readFileSync(file);
    return true;
  } catch {
    return false;
  }
}
