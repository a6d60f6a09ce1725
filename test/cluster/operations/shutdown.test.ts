import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { RecordedProducers } from '../../support/clients/recorded-producers.ts';
import { withCluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { CommandProcess, killCommands, ROOT } from '../../support/processes/command-process.ts';
import { freePortRange } from '../../support/processes/free-ports.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';

test(
  'on SIGTERM under load, the leader transfers leadership and exits 0, leaving no unknown outcome',
  withReadyCluster({}, async (cluster, context) => {
    const client = cluster.client();
    const gaps = new Gaps();
    const producers = new RecordedProducers(
      async (event) => {
        const receipt = await client.produce(event);
        gaps.mark();
        return receipt;
      },
      { workers: 8, isPaced: true },
    );
    for (let round = 0; round < scaled(2, 10); round++) {
      await producers.progress(100);
      const leader = await cluster.leader();
      gaps.begin();
      const logged = statSync(leader.logPath).size;
      const startedMs = performance.now();
      const exit = await leader.kill('SIGTERM');
      const tookMs = Math.round(performance.now() - startedMs);
      assert.deepEqual(exit, { code: 0, signal: null }, leader.lastLogLines());
      const next = await cluster.leader();
      assert.notEqual(next, leader);
      await producers.progress(100);
      context.diagnostic(`stopped after ${tookMs} ms; longest gap between acknowledgements ${gaps.longestMs} ms`);
      const [, afterSignal = ''] = readFileSync(leader.logPath, 'utf8').slice(logged).split('"msg":"stopping"');
      assert.match(afterSignal, /"role":"follower"/, 'the node stepped down before it exited');
      leader.start();
      await cluster.ready();
    }
    await producers.stop();
    producers.verify(await cluster.equalDumps());
    assert.equal(producers.refused.size + producers.unknown.size, 0, 'a graceful shutdown leaves no outcome unknown');
  }),
);

for (const signal of ['SIGTERM', 'SIGINT'] as const) {
  test(
    `a node exits 0 on ${signal} while the cluster is forming`,
    withCluster({}, async (cluster) => {
      const node = cluster.node(1);
      node.start();
      await until('the node listens', async () => (await node.readiness())?.status === 503);
      assert.deepEqual(await node.kill(signal), { code: 0, signal: null }, node.lastLogLines());
    }),
  );
}

for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
  test(`${signal} to npm start leaves no orphan`, async (context) => {
    const port = await freePortRange(3);
    await leavesNoOrphan(
      context,
      signal,
      (dataDir) => ['npm', 'start', '--', '--data-dir', dataDir, '--port-base', String(port)],
      [port, port + 1, port + 2],
    );
  });
  test(`${signal} to npx flotilla leaves no orphan`, async (context) => {
    const port = await freePortRange(1);
    await leavesNoOrphan(context, signal, (dataDir) => ['npx', 'flotilla', '-d', dataDir, '-p', String(port)], [port]);
  });
}

test('SIGTERM to npx flotilla consume --tail leaves no orphan', async (context) => {
  const mark = `/orphan-${process.pid}`;
  await withReadyCluster({ nodes: 1 }, async (cluster) => {
    const { port } = cluster.node(1);
    const launcher = new CommandProcess('npx', ['flotilla', 'consume', '-p', String(port), '-n', mark, '--tail'], {
      cwd: ROOT,
    });
    context.after(killCommands);
    assert.equal((await cluster.command(cluster.node(1), ['produce', '-n', mark, '-d', 'ahoy'])).code, 0);
    await until('the tail has printed the event', () => launcher.stdout.includes('ahoy'), {
      state: () => launcher.stderr,
    });
    launcher.kill('SIGTERM');
    await until('all processes are gone', () => processesOn(mark).length === 0, {
      state: () => processesOn(mark).join('\n'),
    });
  })(context);
});

async function leavesNoOrphan(
  context: TestContext,
  signal: 'SIGTERM' | 'SIGKILL',
  commandLine: (dataDir: string) => readonly string[],
  ports: readonly number[],
): Promise<void> {
  const dataDir = mkdtempSync(join(tmpdir(), 'flotilla-launched-'));
  context.after(async () => {
    await killCommands();
    rmSync(dataDir, { recursive: true, force: true });
  });
  const [program = '', ...args] = commandLine(dataDir);
  const launcher = new CommandProcess(program, args, { cwd: ROOT });
  const state = (): string => `${launcher.stdout}${launcher.stderr}\n${processesOn(dataDir).join('\n')}`;
  for (const port of ports) await until(`the node on port ${port} is ready`, () => isReady(port), { state });
  // Check that `processesOn` finds at least the nodes, whose command lines contain the data directory.
  assert.ok(processesOn(dataDir).length >= ports.length, state());
  launcher.kill(signal);
  await until('all processes are gone', () => processesOn(dataDir).length === 0, { state });
}

async function isReady(port: number): Promise<boolean> {
  try {
    return (
      (await fetch(`http://127.0.0.1:${port + 1000}/readyz`, { signal: AbortSignal.timeout(2000) })).status === 200
    );
  } catch {
    return false;
  }
}

/** Returns the command lines of all processes that mention this directory or namespace. */
function processesOn(mark: string): string[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      try {
        const line = readFileSync(join('/proc', pid, 'cmdline'), 'utf8').replaceAll('\0', ' ');
        return line.includes(mark) ? [`${pid} ${line}`] : [];
      } catch {
        // The process has exited in the meantime.
        return [];
      }
    });
}

/** Tracks the longest gap between acknowledgements since `begin`. */
class Gaps {
  longestMs = 0;
  private lastMs = performance.now();

  begin(): void {
    this.longestMs = 0;
    this.lastMs = performance.now();
  }

  mark(): void {
    const nowMs = performance.now();
    this.longestMs = Math.max(this.longestMs, Math.round(nowMs - this.lastMs));
    this.lastMs = nowMs;
  }
}
