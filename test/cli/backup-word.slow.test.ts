import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { withEmbeddedCluster } from '../support/processes/cluster.ts';
import { callCli } from '../support/processes/in-process-cli.ts';

test('"backup" with a subcommand of "backups" and a URL names the right command', async () => {
  for (const word of ['list', 'verify'])
    for (const flags of [[], ['--backup-key', 'backup.key']]) {
      const { code, stderr } = await callCli(['backup', word, 'file:///backups', ...flags]);
      assert.equal(code, 2);
      assert.match(stderr, new RegExp(`^error: .*"flotilla backups ${word} URL"`));
    }
});

test(
  '"backup verify" warns if it creates a directory of that name',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const cwd = dirname(cluster.dataDir);
    const backUp = async (directory: string): Promise<string> => {
      const { code, stderr } = await cluster.command(cluster.node(1), ['backup', directory], { cwd });
      assert.deepEqual([code, existsSync(join(cwd, directory, 'manifest'))], [0, true]);
      return stderr;
    };
    assert.match(await backUp('verify'), /^warning: .*"flotilla backups verify URL"/);
    assert.deepEqual([await backUp('verify'), await backUp('./list')], ['', '']);
  }),
);
