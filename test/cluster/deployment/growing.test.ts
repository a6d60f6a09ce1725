import assert from 'node:assert/strict';
import { existsSync, mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { FlotillaClient } from '../../../src/client/index.ts';
import { open } from '../../../src/node/index.ts';
import { blocksOf } from '../../support/docs.ts';
import { CommandProcess, killCommands, ROOT } from '../../support/processes/command-process.ts';
import { freePorts } from '../../support/processes/free-ports.ts';
import { podFolder } from './chart.ts';
import { stdoutOf } from './programs.ts';

test('an embedded store grows into a secured cluster that outlives its first node', async (context) => {
  const cwd = podFolder();
  context.after(async () => {
    await killCommands();
    rmSync(cwd, { recursive: true });
  });
  mkdirSync(join(cwd, 'node_modules'));
  symlinkSync(ROOT, join(cwd, 'node_modules/flotilla'));
  const store = await open({ dataDir: join(cwd, 'events') });
  await store.client.createStream('orders');
  const { lastId: id } = await store.connect({ stream: 'orders' }).produce({ namespace: '/orders/1' });
  await store.close();

  const ports = await freePorts(3);
  const options = { cwd, env: { PATH: `${cwd}:${process.env['PATH']}`, NODE_EXTRA_CA_CERTS: '' } };
  const [backup, ...blocks] = blocksOf('operations/membership.md#grow-into-a-cluster', { address: '127.0.0.1:3000' });
  await stdoutOf(new CommandProcess(process.execPath, ['--input-type=module', '--eval', backup.text], options));
  assert.ok(existsSync(join(cwd, 'backup/orders/manifest')));
  const nodes: CommandProcess[] = [];
  let url = '';
  for (const written of blocks.flatMap(({ text }) => text.trim().split('\n'))) {
    const line = written.replace(/\b300(\d)\b/g, (_, at) => String(ports[at]));
    const command = new CommandProcess('sh', ['-ec', line.replace('flotilla serve', 'exec $&')], options);
    if (line.includes('flotilla serve')) {
      nodes.push(command);
      // The last step must wait for the added nodes itself.
      if (nodes.length === 1) await command.waitForOutput(/"ready"/);
    } else if (line.includes('--print-url')) url = (await stdoutOf(command)).trim();
    else await stdoutOf(command);
  }

  nodes[0].kill('SIGKILL');
  await nodes[0].ended;
  const hosts = ports.map((port) => `127.0.0.1:${port}`);
  await using client = new FlotillaClient({ url: url.replace(hosts[0], hosts.join()) });
  await using orders = client.forStream('orders');
  await orders.produce({ namespace: '/orders/2' });
  assert.equal((await orders.get(id)).namespace, '/orders/1');
});
