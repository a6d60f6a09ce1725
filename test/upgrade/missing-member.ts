import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { SUPPORTED_VERSIONS } from '../../src/codecs/index.ts';
import { flotilla } from '../support/processes/command-process.ts';
import { until } from '../support/until.ts';
import type { Unpacked } from './fixtures.ts';

/** Starts an old cluster without one member, and follows the advice of its errors until it serves. */
export async function assertWaitsForRemoval(fixture: Unpacked, missing: number): Promise<void> {
  const advice = new RegExp(`Missing: actor ${missing} \\(127.*flotilla cluster remove ${missing}`);
  await fixture.untilPortsAreFree();
  for (const node of fixture.nodes) node.start();
  const logs = () => fixture.nodes.map(({ logPath }) => readFileSync(logPath, 'utf8'));
  const state = () => logs().join('');
  await until('the nodes name the missing member', () => logs().every((log) => advice.test(log)), { state });

  const client = fixture.client({ timeoutMs: 5000 });
  const calls = [client.produce({ namespace: '/too/early' }), client.get('1.1'), client.createStream('early')];
  await Promise.all(calls.map((call) => assert.rejects(call, { code: 'NOT_READY', message: advice })));

  const findings = await client.diagnose();
  assert.match(findings[0]?.evidence ?? '', advice);

  const [first] = fixture.nodes;
  assert.ok((await first.clusterStatus()).activeVersion < SUPPORTED_VERSIONS.highest);
  const removal = await flotilla(['cluster', 'remove', String(missing), '-p', String(first.port)]);
  assert.equal(removal.code, 0, removal.stderr);
  await until('the nodes are ready', () => logs().every((log) => log.includes('"ready"')), { state });
  assert.equal((await first.clusterStatus()).activeVersion, SUPPORTED_VERSIONS.highest);
}
