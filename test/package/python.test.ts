/** Tests the proto files with an old code generator for another language: the Python one in Debian 12. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { isRemoved } from '../support/clients/removed-event.ts';
import { blocksOf } from '../support/docs.ts';
import { type Cluster, withReadyCluster } from '../support/processes/cluster.ts';
import { CommandProcess } from '../support/processes/command-process.ts';
import { until } from '../support/until.ts';
import { ROOT, run } from './packed-package.ts';

/** A Python with grpcio and grpcio-tools. On Debian, install python3-grpcio and python3-grpc-tools. */
const PYTHON = process.env['PYTHON'] ?? '/usr/bin/python3';

/** Creates a directory with the generated modules and the guide's programs. */
async function prepare(cluster: Cluster, context: TestContext) {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-python-'));
  context.after(() => rmSync(folder, { recursive: true, force: true }));
  symlinkSync(join(ROOT, 'proto'), join(folder, 'proto'));
  const blocks = blocksOf('guides/other-languages.md', cluster.node(1));
  const enter = async (line = ''): Promise<string> =>
    (await run('/bin/sh', ['-c', line.replace('python3', PYTHON)], { cwd: folder })).stdout;
  await enter(blocks.flatMap(({ text }) => text.split('\n')).find((line) => line.includes('grpc_tools.protoc')));
  for (const { language, file, text } of blocks) if (language === 'python') writeFileSync(join(folder, file), text);
  return { folder, blocks, enter };
}

function printed(program: CommandProcess, text: string): Promise<unknown> {
  return until(`it prints ${text}`, () => program.stdout === text, { state: () => program.stderr });
}

test(
  'the Python example in docs/guides/other-languages.md appends, reads and joins a consumer group',
  withReadyCluster({ nodes: 1 }, async (cluster, context) => {
    const { blocks, enter } = await prepare(cluster, context);
    const [command, ...lines] = blocks.find(({ language }) => language === 'console')?.text.split('\n') ?? [];
    assert.equal(await enter(command?.replace('$ ', '')), lines.join('\n'));
  }),
);

test(
  'the Python tail resumes after a restart, although retention has deleted its last event',
  withReadyCluster({ nodes: 1, args: ['--max-events', '100'] }, async (cluster, context) => {
    const { folder } = await prepare(cluster, context);
    const client = cluster.client();
    const tail = new CommandProcess(PYTHON, [join(folder, 'follow.py')], {});
    const { id } = await client.produce({ namespace: '/alarms/1' });
    await printed(tail, '/alarms/1\n');
    for (let batch = 0; batch < 50; batch++)
      await client.append(Array.from({ length: 20 }, () => ({ namespace: '/other' })));
    await until('retention has deleted the alarm', () => isRemoved(client, id));
    await cluster.node(1).kill('SIGTERM');
    await cluster.start();
    await client.produce({ namespace: '/alarms/2' });
    await printed(tail, '/alarms/1\n/alarms/2\n');
  }),
);

test(
  'the Python tail continues on the next node if its own stops responding',
  withReadyCluster({}, async (cluster, context) => {
    const path = join((await prepare(cluster, context)).folder, 'follow.py');
    const [paused, next] = [cluster.node(1), cluster.node(2)];
    writeFileSync(path, readFileSync(path, 'utf8').replace(paused.address, `${paused.address}', '${next.address}`));
    const client = cluster.client({ hosts: next.address });
    const tail = new CommandProcess(PYTHON, [path], {});
    await client.produce({ namespace: '/alarms/1' });
    await printed(tail, '/alarms/1\n');
    paused.pause();
    await client.produce({ namespace: '/alarms/2' });
    await printed(tail, '/alarms/1\n/alarms/2\n');
  }),
);

test(
  'the secured Python example appends and reads over TLS with an API key',
  withReadyCluster({ nodes: 1, isSecure: true }, async (cluster, context) => {
    const { folder, enter } = await prepare(cluster, context);
    const { ca, identity } = cluster.key;
    const permission = { actions: ['append', 'read'] } as const;
    const { secret } = await cluster.client({ ca, identity }).access.createKey('python', [permission]);
    writeFileSync(join(folder, 'ca.pem'), ca);
    assert.equal(await enter(`API_KEY=${secret} python3 secured.py`), '/orders/2\n');
    await assert.rejects(enter('API_KEY=wrong python3 secured.py'), /UNAUTHENTICATED/);
  }),
);
