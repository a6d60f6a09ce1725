/** Follows the manual's page on upgrading. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { PACKAGE_VERSION } from '../../../src/base/index.ts';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { blocksOf } from '../../support/docs.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { ClusterNode } from '../../support/processes/cluster-node.ts';
import { CommandProcess, ROOT } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { LAST_RELEASE, releaseBuild } from '../compat/release-build.ts';
import { start, versionActive } from './releases.ts';

const PAGE = 'operations/upgrading.md';
const TIME = '2020-01-01T09:00:00.000Z';

test('the manual states the cluster version of this release', () => {
  const row = `| ${PACKAGE_VERSION} | ${SUPPORTED_VERSIONS.highest} |`;
  const text = readFileSync(join(ROOT, 'docs', PAGE), 'utf8');
  assert.ok(text.includes(row), `${PAGE} lacks the row ${row}; also review its section "Roll back"`);
});

test(
  'a rollback to a backup of the last release keeps a later CloudEvent and a later erasure',
  withCluster({ nodes: 1 }, async (cluster) => {
    const [node, cwd, port] = [cluster.node(1), dirname(cluster.dataDir), await freePort()];
    const paths = { dataDir: join(cwd, 'restored'), logPath: join(cwd, 'restored.log') };
    const restored = new ClusterNode({ actor: 1, port, peers: [], args: [], ...paths });
    const program = join(await releaseBuild(LAST_RELEASE), 'cli/flotilla.cjs');
    const env = { NODE: process.execPath, PROGRAM: program, UPGRADED: node.address, RESTORED: restored.address };
    const run = async (lines: string): Promise<string> => {
      const script = `flotilla() { "$NODE" "$PROGRAM" "$@"; }\n${lines}`;
      const { code, stdout, stderr } = await new CommandProcess('/bin/sh', ['-ec', script], { cwd, env }).result();
      assert.equal(code, 0, stderr);
      return stdout;
    };
    const block = (command: string): string =>
      blocksOf(PAGE, node).find(({ text }) => text.includes(`flotilla ${command}`))?.text ?? assert.fail(command);

    await start(cluster, LAST_RELEASE);
    await cluster.client().append([{ namespace: '/before' }, { namespace: '/erased' }]);
    await run('flotilla backup backup -H "$UPGRADED"');
    await node.kill('SIGTERM');
    await start(cluster, 'current');
    await versionActive(node, SUPPORTED_VERSIONS.highest);
    await cluster.client().erase({ glob: '/erased' });
    const response = await fetch(`http://127.0.0.1:${node.port + 1000}/v1/streams/default/events`, {
      method: 'POST',
      headers: { 'content-type': 'application/cloudevents+json' },
      body: JSON.stringify({ specversion: '1.0', id: 'a1', source: '/after', type: 'placed', time: TIME }),
    });
    assert.ok(response.ok, await response.text());

    await run(block('restore'));
    try {
      await start(cluster, LAST_RELEASE, [restored]);
      const { id } = JSON.parse(await run(block('consume')));
      await run(`LAST_ID=${id}\n${block('import')}`);
      const events = await Array.fromAsync(cluster.client({ hosts: restored.address }).read());
      assert.deepEqual(
        events.map((event) => [event.namespace, event.metadata.get('ce-time')]),
        [
          ['/before', undefined],
          ['/after', TIME],
        ],
      );
    } finally {
      await restored.close();
    }
  }),
);
