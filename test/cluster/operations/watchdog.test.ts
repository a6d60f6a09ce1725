import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import * as v from 'valibot';
import { scratchDirectory } from '../../storage/fixture.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import type { ClusterNode } from '../../support/processes/cluster-node.ts';
import { COMMAND, CommandProcess } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';

const BLOCK_THREAD = fileURLToPath(new URL('../../support/faults/block-main-thread.cjs', import.meta.url));
const TIMEOUT_MS = 2_000;

const lastLine = v.object({
  level: v.literal('fatal'),
  actor: v.literal(1),
  module: v.literal('node'),
  stack: v.optional(v.array(v.string())),
  thread: v.object({ state: v.string(), cpuMs: v.number(), kernelFunction: v.string() }),
  rssBytes: v.number(),
  msg: v.pipe(v.string(), v.regex(/^the main thread has hung for [\d.]+ s; the watchdog is terminating the node$/)),
});

/** Runs `body` with a ready node whose main thread hangs in the given way on SIGUSR2. */
async function withNode(
  way: string,
  args: readonly string[],
  body: (node: ClusterNode) => Promise<void>,
): Promise<void> {
  const cluster = await Cluster.plan({ nodes: 1, args });
  try {
    const node = cluster.node(1);
    node.program = ['--require', BLOCK_THREAD, ...node.program];
    process.env['BLOCK_THREAD'] = way;
    await cluster.start();
    await body(node);
  } finally {
    delete process.env['BLOCK_THREAD'];
    await cluster.close();
  }
}

/** Returns the last log line and the last error message. The log and stderr share one file. */
function finalLogOutput(node: ClusterNode): { readonly line: v.InferOutput<typeof lastLine>; readonly error: string } {
  const lines = readFileSync(node.logPath, 'utf8').trimEnd().split('\n');
  const line = lines.findLast((text) => text.startsWith('{')) ?? '';
  return {
    line: v.parse(lastLine, JSON.parse(line)),
    error: lines.findLast((text) => text.startsWith('error: ')) ?? '',
  };
}

const args = ['--watchdog-timeout', `${TIMEOUT_MS}ms`];

for (const [way, place] of [
  ['JavaScript', /^loopForEver \(file:.*block-main-thread\.cjs:\d+:\d+\)$/],
  ['promises', /^turnMicrotasksForEver \(file:.*block-main-thread\.cjs:\d+:\d+\)$/],
  ['waiting', /^waiting \(file:.*block-main-thread\.cjs:\d+:\d+\)$/],
  ['native', undefined],
] as const) {
  test(`the watchdog terminates a node whose main thread hangs, and logs the location: ${way}`, async () => {
    await withNode(way, args, async (node) => {
      process.kill(node.pid, 'SIGUSR2');
      assert.deepEqual(await node.end(), { code: null, signal: 'SIGABRT' });
      const { line, error } = finalLogOutput(node);
      if (place === undefined) assert.equal(line.stack, undefined);
      else assert.match(line.stack?.[0] ?? '', place);
      assert.ok(error.includes(line.msg) && error.includes(line.stack?.[0] ?? 'native code'), error);
    });
  });
}

const NEW_PID_NAMESPACE = ['--pid', '--fork', '--kill-child', '--mount-proc'];
const skip = spawnSync('unshare', [...NEW_PID_NAMESPACE, 'true']).status !== 0 && 'cannot create a PID namespace';
const childOf = (pid: number): number => Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'));

for (const [role, init] of [
  ['as process 1', []],
  ['under tini', ['tini', '--']],
] as const) {
  test(`the watchdog terminates a node that runs in a container ${role}`, { skip }, async (t) => {
    const serve = [COMMAND, '-p', '0', '--http-port', '0', '-d', await scratchDirectory(t), ...args];
    const command = [...NEW_PID_NAMESPACE, ...init, process.execPath, '--require', BLOCK_THREAD, ...serve];
    const container = new CommandProcess('unshare', command, { env: { BLOCK_THREAD: 'waiting' } });
    t.after(() => container.kill('SIGKILL'));
    await until('the node is ready', () => container.stdout.includes('"ready"'));
    const first = childOf(container.pid);
    process.kill(init.length === 0 ? first : childOf(first), 'SIGUSR2');
    await until('the container has ended', () => container.exit !== undefined);
    const { code, stderr } = await container.result();
    assert.equal(code, 134);
    assert.match(stderr, /the watchdog is terminating the node/);
  });
}

test('a node survives a process pause that is longer than the watchdog timeout', async () => {
  await withNode('briefly', args, async (node) => {
    process.kill(node.pid, 'SIGUSR2');
    await until('the main thread is busy for a second', () =>
      readFileSync(node.logPath, 'utf8').includes('stands still'),
    );
    node.pause();
    // The pause duration is what is being tested, and a paused process offers nothing to wait for.
    await sleep(2.5 * TIMEOUT_MS);
    node.resume();
    await until('the node is ready', async () => (await node.readiness())?.status === 200);
    assert.deepEqual(await node.kill('SIGTERM'), { code: 0, signal: null });
  });
});

test('a node without a watchdog hangs until it is killed', async () => {
  await withNode('JavaScript', ['--watchdog-timeout', '0'], async (node) => {
    process.kill(node.pid, 'SIGUSR2');
    await until('the node stops responding', async () => (await node.readiness()) === undefined);
    assert.ok(node.running);
    assert.deepEqual(await node.kill('SIGKILL'), { code: null, signal: 'SIGKILL' });
  });
});
