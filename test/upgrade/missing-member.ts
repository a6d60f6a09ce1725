import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { SUPPORTED_VERSIONS } from '../../src/wire/index.js';
import { flotilla } from '../support/processes/command-process.js';
import { until } from '../support/until.js';
import type { Unpacked } from './fixtures.js';

/** Starts an old cluster without one member, and follows the advice of its errors until it serves. */
export async function assertWaitsForRemoval(fixture: Unpacked, missing: number): Promise<void> {
  const advice = new RegExp(`Missing: actor ${missing} \\(127.*flotilla cluster remove ${missing}`);
  for (const node of fixture.nodes) node.start();
  const logs = () => fixture.nodes.map(({ logPath }) => readFileSync(logPath, 'utf8'));
  const state = () => logs().join('');
  await until('the nodes name the missing member', () => logs().every((log) => advice.test(log)), { state });

  const client = fixture.client({ timeoutMs: 5000 });
  const calls = [client.produce({ namespace: '/too/early' }), client.get('1.1'), client.createStream('early')];
  await Promise.all(calls.map((call) => assert.rejects(call, { code: 'NOT_READY', message: advice })));

  const cluster = async (...args: string[]) => {
    const { code, stdout, stderr } = await flotilla([
      'cluster',
      ...args,
      '--json',
      '-p',
      String(fixture.nodes[0].port),
    ]);
    assert.notEqual(stdout, '', `${code}: ${stderr}`);
    return JSON.parse(stdout);
  };
  assert.ok((await cluster('status')).activeVersion < SUPPORTED_VERSIONS.highest);
  await cluster('remove', String(missing));
  await until('the nodes are ready', () => logs().every((log) => log.includes('"ready"')), { state });
  assert.equal((await cluster('status')).activeVersion, SUPPORTED_VERSIONS.highest);
}
