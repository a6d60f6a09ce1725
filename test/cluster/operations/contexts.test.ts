import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { ACTIONS } from '../../../src/base/index.ts';
import { Cluster } from '../../support/processes/cluster.ts';
import { callCli } from '../../support/processes/in-process-cli.ts';

test('a contexts file selects the cluster that commands connect to', async (context) => {
  const cluster = await Cluster.plan({ nodes: 1, isEmbedded: true, isSecure: true });
  context.after(() => cluster.close());
  await cluster.start();
  const { ca, identity, path: clusterKey } = cluster.key;
  const { port } = cluster.node(1);
  const admin = cluster.client({ ca, identity });
  await admin.createStream('orders');
  const { secret } = await admin.access.createKey('ann', [{ actions: ACTIONS }]);
  const home = join(cluster.dataDir, 'home');
  const folder = join(home, 'flotilla');
  const file = join(folder, 'config.yaml');
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'ca.pem'), ca);
  const write = (text: string): void => writeFileSync(file, text, { mode: 0o600 });
  const contexts = `# The cluster at work.
current-context: work
contexts:
  work: { host: "127.0.0.1:${port}", ca: ca.pem, api-key: ${secret}, stream: orders } # All of it.
  nobody:
    host: 127.0.0.1
    port: ${port}
    ca: ca.pem
`;
  write(contexts);
  /** Returns the exit code and output, and asserts that they do not contain the secret. */
  const run = async (line: string, env: Readonly<Record<string, string>> = {}): Promise<string> => {
    const { code, stdout, stderr } = await callCli(line.split(' '), { env: { XDG_CONFIG_HOME: home, ...env } });
    assert.doesNotMatch(stdout + stderr, new RegExp(secret));
    return `${code} ${stdout}${stderr}`;
  };

  await context.test('the current context supplies the stream and the API key', async () => {
    assert.match(await run('produce -n /a -d x'), /^0 /);
    assert.match(await run('consume'), /^0 .*\/a\n/s);
    assert.match(await run('consume --stream default'), /^0 $/);
  });

  await context.test('a flag or an environment variable selects another context', async () => {
    assert.match(await run('--context nobody consume'), /^1 error: .*UNAUTHENTICATED/);
    assert.match(await run('consume', { FLOTILLA_CLIENT_CONTEXT: 'nobody' }), /^1 error: .*UNAUTHENTICATED/);
    assert.match(
      await run('consume --context home'),
      new RegExp(
        '^2 error: option \'--context <name>\': /.*config\\.yaml has no context "home"; ' +
          'available contexts: work, nobody\\n$',
      ),
    );
  });

  await context.test('flags and variables override the file, replacing the host or credential as a whole', async () => {
    assert.match(await run('consume --api-key wrong'), /^1 error: .*UNAUTHENTICATED/);
    assert.match(await run('consume', { FLOTILLA_CLIENT_TOKEN: 'wrong' }), /^1 error: .*UNAUTHENTICATED/);
    assert.match(await run('consume -p 1'), /^3 error: no node can be reached at localhost:1;/);
    assert.match(await run(`user list --cluster-key ${clusterKey}`), /^0 NAME/);
  });

  await context.test('context list hides secrets, and context use switches the current context', async () => {
    assert.match(await run('context list'), /^0 .*NAME.*\n\* {2}work .*orders\n {3}nobody .*default\n$/);
    assert.match(
      await run('context use home'),
      /^1 error: .* has no context "home"; available contexts: work, nobody\n$/,
    );
    assert.equal(await run('context use nobody'), '0 Switched to context nobody\n');
    assert.match(await run('consume'), /^1 error: .*UNAUTHENTICATED/);
    assert.match(readFileSync(file, 'utf8'), /^# The cluster at work\.\ncurrent-context: nobody\n.* # All of it\.\n/s);
    assert.equal(statSync(file).mode & 0o777, 0o600);
  });

  await context.test('warns if other users can read the secrets in the file', async () => {
    write(contexts);
    chmodSync(file, 0o644);
    assert.match(
      await run('consume'),
      /^0 .*\nwarning: other users can read the secrets in \/.*config\.yaml; run: chmod 600 /s,
    );
    chmodSync(file, 0o600);
  });

  await context.test('reports an invalid file without printing its values', async () => {
    write(`contexts:\n  a: { key: ${secret} }`);
    assert.match(
      await run('consume'),
      /^2 error: option '--context <name>': \/.*config\.yaml: contexts\.a has the unknown setting "key"; /,
    );
  });
});
