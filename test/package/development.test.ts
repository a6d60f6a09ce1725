/** Runs the local cluster and OpenTelemetry guides with the packed package. */
import assert from 'node:assert/strict';
import { readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { FlotillaClient } from '../../src/client/index.ts';
import { devFixture, READY } from '../cluster/dev/dev-fixture.ts';
import { blocksOf, followPage } from '../support/docs.ts';
import { CommandProcess } from '../support/processes/command-process.ts';
import { until } from '../support/until.ts';
import { packedPackage, ROOT, run } from './packed-package.ts';

const SDK = 'node_modules/@opentelemetry/sdk-trace-node';

test('the installed package runs a demo cluster and traces an application', async (context) => {
  const { folder, installed } = await packedPackage();
  symlinkSync(join(ROOT, SDK), join(folder, SDK));
  const command = join(installed, 'cli/flotilla.cjs');
  const { folder: elsewhere, port, nodePids, nodesGone } = await devFixture(context, 3);
  const node = { address: `127.0.0.1:${port}`, port };
  const args = blocksOf('getting-started.md#run-a-local-cluster', node)[0]?.text.trim().split(' ').slice(2) ?? [];
  const dev = new CommandProcess(command, [...args, '--port-base', String(port)], { cwd: elsewhere });
  await dev.waitForOutput(READY);
  assert.deepEqual(readdirSync(join(elsewhere, '.flotilla')), ['dev']);
  await using client = new FlotillaClient({ hosts: node.address });
  await until('three orders are parked', async () => (await client.group('demo-billing').info()).parked === 3);

  for (const page of ['getting-started.md#run-a-local-cluster', 'guides/opentelemetry.md'])
    await context.test(`the commands in ${page} print the documented output`, () =>
      followPage(page, node, { folder, command }),
    );

  await context.test('a bundle traces without any installed package', async () => {
    const [entry, bundle] = [join(folder, 'traced.mjs'), join(elsewhere, 'bundle.mjs')];
    writeFileSync(entry, "import './telemetry.mjs'; import './shop.mjs';");
    const banner = "const require = process.getBuiltinModule('module').createRequire(import.meta.url);";
    const options = ['--bundle', '--platform=node', '--format=esm', `--banner:js=${banner}`, '--log-level=warning'];
    const { stderr } = await run(join(ROOT, 'node_modules/.bin/esbuild'), [entry, ...options, `--outfile=${bundle}`]);
    assert.equal(stderr, '');
    assert.match((await run(process.execPath, [bundle])).stdout, /^send (.* \w{32}\)\n)send \1process \1$/);
  });

  await context.test('no node outlives SIGKILL, not even a paused one', async () => {
    assert.equal(nodePids().length, 3);
    for (const pid of nodePids().slice(2)) process.kill(pid, 'SIGSTOP');
    dev.kill('SIGKILL');
    await nodesGone();
  });
});
