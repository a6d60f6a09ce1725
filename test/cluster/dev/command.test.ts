import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { FlotillaClient } from '../../../src/client/index.ts';
import { CommandProcess, flotilla, ROOT, startFlotilla } from '../../support/processes/command-process.ts';
import { until } from '../../support/until.ts';
import { devFixture, READY } from './dev-fixture.ts';

test('npm start honours its flags, variables, ports and directories, and survives a lost node', async (context) => {
  const { dataDir, port, args, nodePids } = await devFixture(context, 3);
  const start = [join(ROOT, 'scripts/start.ts'), `--data-dir=${dataDir}`, '--port-base=0', '--port-base', `${port}`];
  const env = { FLOTILLA_SERVER_MAX_EVENT_BYTES: '1KiB', FLOTILLA_CLIENT_NODES: '1' };
  const first = new CommandProcess(process.execPath, start, { env });
  first.endInput('q');
  await first.waitForOutput(READY);
  for (const offset of [1000, 1001, 1002])
    assert.equal((await fetch(`http://127.0.0.1:${port + offset}/livez`)).status, 200);
  assert.deepEqual(readdirSync(dataDir).sort(), ['logs', 'node-1', 'node-2', 'node-3']);
  assert.deepEqual(readdirSync(join(dataDir, 'logs')).sort(), ['node-1.log', 'node-2.log', 'node-3.log']);
  await using client = new FlotillaClient({ hosts: `127.0.0.1:${port}` });
  await assert.rejects(client.produce({ namespace: '/a', data: 'x'.repeat(2000) }), { code: 'MESSAGE_TOO_LARGE' });

  process.kill(Number(/Node 2 is ready \(process (\d+)/.exec(first.stdout)?.[1]), 'SIGKILL');
  await first.waitForOutput(/Node 2 ended, by SIGKILL.*npx flotilla serve .* --actor-id 2 /s);
  const { id } = await client.produce({ namespace: '/hello', data: 'ahoy' });
  first.kill('SIGINT');
  assert.equal((await first.result()).code, 0);
  assert.deepEqual(nodePids(), []);
  assert.ok(!first.stdout.includes('\x1b'));

  await startFlotilla(args).waitForOutput(READY);
  assert.equal((await client.get(id)).text(), 'ahoy');
});

test('SIGTERM also stops a paused node, on a secured cluster with the demo', async (context) => {
  const { folder, args, nodePids } = await devFixture(context, 1);
  const key = join(folder, 'cluster.key');
  writeFileSync(key, (await flotilla(['keygen'])).stdout, { mode: 0o600 });
  const dev = startFlotilla([...args, '--demo'], { env: { FLOTILLA_SERVER_CLUSTER_KEY: key } });
  await dev.waitForOutput(/Demo: .*Web console: https:/s);
  assert.equal(nodePids().length, 1);
  for (const pid of nodePids()) process.kill(pid, 'SIGSTOP');
  dev.kill('SIGTERM');
  assert.equal((await dev.result()).code, 0);
  assert.deepEqual(nodePids(), []);
});

for (const signal of ['SIGKILL', 'SIGHUP'] as const)
  test(`no node outlives ${signal} during startup`, async (context) => {
    const { args, nodePids, nodesGone } = await devFixture(context, 1);
    const dev = startFlotilla(args);
    await until('the node process exists', () => nodePids().length === 1, { everyMs: 5 });
    dev.kill(signal);
    assert.equal((await dev.result()).code, signal === 'SIGKILL' ? null : 0);
    await nodesGone();
  });

test('the command fails when its last node exits', async (context) => {
  const { args, nodePids } = await devFixture(context, 1);
  const dev = startFlotilla(args);
  await dev.waitForOutput(READY);
  for (const pid of nodePids()) process.kill(pid, 'SIGKILL');
  const { code, stderr } = await dev.result();
  assert.deepEqual({ code, stderr }, { code: 1, stderr: 'error: no node is running\n' });
});

test('if a node cannot start, its log is shown and the others stop', async (context) => {
  const { args, dataDir, nodePids } = await devFixture(context, 2);
  mkdirSync(dataDir);
  writeFileSync(join(dataDir, 'node-2'), '');
  const { code, stderr } = await flotilla(args);
  assert.match(stderr, /^error: node 2 ended, with exit code 1\nIts last log lines .*\n {2}error: /s);
  assert.deepEqual([code, nodePids()], [1, []]);
});

test('a taken port, a bad variable or too few nodes is reported before anything starts', async (context) => {
  const { args, dataDir, port } = await devFixture(context, 1);
  const fails = async (message: RegExp, env = {}): Promise<void> => {
    const { code, stderr } = await flotilla(args, { env });
    assert.match(stderr, message);
    assert.deepEqual([code, existsSync(join(dataDir, 'logs'))], [1, false]);
  };
  await fails(/^error: FLOTILLA_SERVER_LOG: /, { FLOTILLA_SERVER_LOG: 'loud' });
  for (const actor of [1, 2, 3]) mkdirSync(join(dataDir, `node-${actor}`), { recursive: true });
  await fails(/contains the data of 3 nodes; use --nodes 3 /);
  const server = createServer().listen(port + 1000, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  await fails(new RegExp(`^error: port ${port + 1000} is taken: .*--port-base`));
});
