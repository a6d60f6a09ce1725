import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Flags, resolveConfig } from '../../src/node/config/index.ts';
import { ClusterKey } from '../../src/security/index.ts';

const KEYS: Readonly<Record<string, ClusterKey>> = {
  'one.key': ClusterKey.generate(),
  'two.key': ClusterKey.generate(),
};

/** Returns the resolved cluster keys, or the configuration errors. */
async function outcomeOf(flags: Flags): Promise<unknown> {
  const readFile = (path: string): string => {
    const key = KEYS[path];
    if (key !== undefined) return `${key.text}\n`;
    if (path === 'other.txt') return 'secret';
    throw new Error('ENOENT: no such file or directory');
  };
  const resolution = await resolveConfig({ flags, env: {}, readFile });
  return 'config' in resolution ? resolution.config.clusterKeys.map(({ text }) => text) : resolution.problems;
}

test('a non-loopback host requires --cluster-key or --insecure', async () => {
  for (const host of ['127.0.0.1', '127.9.9.9', '[::1]', 'localhost']) assert.deepEqual(await outcomeOf({ host }), []);
  for (const host of ['10.0.0.1', 'node1', '::2', '127.evil.example']) {
    const [problem = ''] = (await outcomeOf({ host })) as string[];
    for (const word of ['--host', '--cluster-key', '--insecure']) assert.ok(problem.includes(word), problem);
    assert.deepEqual(await outcomeOf({ host, insecure: true }), []);
    assert.deepEqual(await outcomeOf({ host, 'cluster-key': ['one.key'] }), [KEYS['one.key']?.text]);
  }
});

test('accepts two cluster keys in the given order and rejects a third', async () => {
  const texts = [KEYS['two.key']?.text, KEYS['one.key']?.text];
  assert.deepEqual(await outcomeOf({ 'cluster-key': ['two.key', 'one.key'] }), texts);
  assert.deepEqual(await outcomeOf({ 'cluster-key': ['one.key', 'two.key', 'one.key'] }), [
    '--cluster-key: takes a list of at most 2 values',
  ]);
});

test('warns if other users can read the cluster key file', async () => {
  const warningsWith = async (mode: number): Promise<readonly string[]> => {
    const readFile = (): string => KEYS['one.key']?.text ?? '';
    const input = { flags: { 'cluster-key': ['one.key'] }, env: {}, readFile, modeOf: () => mode };
    const resolution = await resolveConfig(input);
    return 'config' in resolution ? resolution.config.warnings : resolution.problems;
  };
  assert.deepEqual(await warningsWith(0o100600), []);
  assert.deepEqual(await warningsWith(0o100640), [
    'other users can read the cluster key in one.key; run: chmod 600 one.key',
  ]);
});

test('reports an invalid or missing key file without echoing its contents', async () => {
  assert.deepEqual(await outcomeOf({ 'cluster-key': ['other.txt', 'missing'] }), [
    '--cluster-key: other.txt: not a valid cluster key; create one with: flotilla keygen',
    '--cluster-key: missing: ENOENT: no such file or directory',
  ]);
});
