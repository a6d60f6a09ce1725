import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ERRORS, FlotillaError } from '../../../src/base/index.ts';
import { proto } from '../../../src/codecs/index.ts';
import { type Cluster, withReadyCluster } from '../../support/processes/cluster.ts';
import {
  append,
  type ClusterNode,
  type EventClient,
  newEvent,
  readThrough,
} from '../../support/processes/cluster-node.ts';

/** Writes sent more than this long after the loss of quorum must be rejected. */
const GRACE_MS = 2000;
const WRITE_PERIOD_MS = 100;
const WRITES_AFTER_GRACE = 10;

describe('two of three nodes are killed', { concurrency: true }, () => {
  for (const survivor of ['leader', 'follower'] as const)
    test(
      `a surviving ${survivor} rejects writes, serves committed events, and recovers with its peers`,
      withReadyCluster({}, async (cluster, context) => {
        const leader = await cluster.leader();
        const alone = survivor === 'leader' ? leader : (await cluster.followers())[0];
        assert.ok(alone !== undefined);
        const others = cluster.nodes.filter((node) => node !== alone);
        const client = alone.connect();
        try {
          for (let event = 0; event < 20; event++)
            await append(client, [newEvent({ namespace: '/before', data: Buffer.from(`b${event}`) })]);
          await Promise.all(others.map((node) => node.kill('SIGKILL')));
          const writes = await writeThrough(client);
          context.diagnostic(`sent earlier: ${summary(writes.early)}; later: ${summary(writes.late)}`);
          for (const { data, outcome } of writes.late) {
            assert.ok(outcome instanceof FlotillaError, `${data} was acknowledged without a majority`);
            assert.equal(ERRORS[outcome.code].grpc, 'UNAVAILABLE', outcome.message);
            // The code must come from the node's trailers. A transport-level UNAVAILABLE would map to UNREACHABLE.
            assert.equal(outcome.code, 'NO_LEADER', outcome.message);
          }
          await assertReadsContinue(cluster, alone, client);
          const removal = cluster.client({ hosts: alone.address, timeoutMs: 5000 }).removeMember(others[0]?.actor ?? 0);
          await assert.rejects(removal, { code: 'NO_LEADER' });
          const health = await alone.readiness();
          assert.equal(health?.status, 503);
          for (const { actor, address } of others)
            assert.ok(health.reasons.includes(`actor ${actor} (${address}) can't be reached`), String(health.reasons));

          for (const node of others) node.start();
          await cluster.ready();
          await append(client, [newEvent({ namespace: '/after' })]);
          const stored = new Set((await cluster.equalDumps()).map(({ data }) => data));
          for (const { data, outcome } of [...writes.early, ...writes.late]) {
            if (outcome === 'acknowledged') assert.ok(stored.has(data), `${data} was acknowledged`);
            else if (outcome.retryable) assert.ok(!stored.has(data), `${data} was rejected: ${outcome.message}`);
          }
        } finally {
          client.close();
        }
      }),
    );
});

interface Write {
  readonly data: string;
  readonly outcome: 'acknowledged' | FlotillaError;
}

/** Writes at a steady rate without awaiting responses, until enough writes were sent after the grace period. */
async function writeThrough(client: EventClient): Promise<{ readonly early: Write[]; readonly late: Write[] }> {
  const lostMs = performance.now();
  const early: Promise<Write>[] = [];
  const late: Promise<Write>[] = [];
  while (late.length < WRITES_AFTER_GRACE) {
    const isLate = performance.now() - lostMs > GRACE_MS;
    (isLate ? late : early).push(write(client, `w${early.length + late.length}`));
    await sleep(WRITE_PERIOD_MS);
  }
  return { early: await Promise.all(early), late: await Promise.all(late) };
}

async function write(client: EventClient, data: string): Promise<Write> {
  try {
    await append(client, [newEvent({ namespace: '/alone', data: Buffer.from(data) })]);
    return { data, outcome: 'acknowledged' };
  } catch (error) {
    assert.ok(error instanceof FlotillaError, String(error));
    return { data, outcome: error };
  }
}

async function assertReadsContinue(cluster: Cluster, alone: ClusterNode, client: EventClient): Promise<void> {
  const before = Array.from({ length: 20 }, (_, event) => `b${event}`);
  const datas = (await readThrough(client, { consistency: proto.Consistency.LOCAL })).map(({ data }) => data);
  assert.deepEqual(datas.slice(0, 20), before);
  await assert.rejects(readThrough(client), { code: 'NO_LEADER' });

  const [consumed, produced] = await Promise.all([
    cluster.command(alone, ['consume', '-n', '/before', '--consistency', 'local']),
    cluster.command(alone, ['produce', '-n', '/alone', '-d', 'by hand']),
  ]);
  assert.equal(consumed.code, 0, consumed.stderr);
  assert.deepEqual([...consumed.stdout.matchAll(/^b\d+$/gm)].map(String), before);
  // If the command timed out with an attempt in flight, it can only report an unknown outcome.
  assert.match(
    produced.stderr,
    produced.code === 4 ? /^error: [^\n]*\(OUTCOME_UNKNOWN\)\n$/ : /^error: [^\n]*\(NO_LEADER\)\n$/,
  );
  assert.ok(produced.code === 1 || produced.code === 4, produced.stderr);
}

function summary(writes: readonly Write[]): string {
  const counts = new Map<string, number>();
  for (const { outcome } of writes) {
    const name = outcome === 'acknowledged' ? outcome : outcome.code;
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return [...counts].map(([name, count]) => `${count} ${name}`).join(', ');
}
