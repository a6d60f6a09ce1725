import assert from 'node:assert/strict';
import { test } from 'node:test';
import { StopCheck } from '../../cli/cluster/stop-check.ts';
import { type ErrorCode, FlotillaError } from '../../src/base/index.ts';

/** A cluster of three with one stream, whose leader is actor 1. The check is for stopping that actor. */
function fakeCluster() {
  const members = [1, 2, 3].map((actorId) => ({
    actorId,
    reachable: true,
    streams: 1,
    quarantinedReplicas: [] as unknown[],
  }));
  const replicas = [1, 2, 3].map((actorId) => ({ actorId, voter: true, lag: 0 as number | null }));
  const stream = { name: 'orders', incarnation: 'a', nextCounter: 1, actorIds: [1, 2, 3], replicas };
  const findings: unknown[] = [];
  const client = {
    status: async () => members,
    diagnose: async () => findings,
    streams: async () => [stream],
    forStream: () => ({ stream: async () => structuredClone(stream), close: async () => undefined }),
  } as never;
  const check = new StopCheck(client, 1);
  const reasons = async () => (await check.run()).reasons;
  return { client, members, replicas, stream, findings, check, reasons };
}

test('a member in any state is safe to stop if the other members are up and caught up', async () => {
  const { members, replicas, findings, check } = fakeCluster();
  members[0].reachable = false;
  replicas[0].lag = 500;
  findings.push({ severity: 'failure', check: 'node', node: 1, evidence: 'no response' });
  assert.deepEqual(await check.run(), { reasons: [], interruptedStreams: [] });
});

test('a stop is unsafe while another member is down, disconnected, catching up or quarantined', async () => {
  const faults: Record<string, (cluster: ReturnType<typeof fakeCluster>) => unknown> = {
    'actor 2 is unreachable': ({ members }) => Object.assign(members[1], { reachable: false }),
    'actor 3 is replacing a quarantined replica': ({ members }) => members[2].quarantinedReplicas.push({}),
    'actor 2 is still copying stream "orders"': ({ replicas }) => Object.assign(replicas[1], { voter: false }),
    'stream "orders" has no reachable leader': ({ replicas }) => Object.assign(replicas[1], { lag: null }),
    building: ({ findings }) => findings.push({ severity: 'warning', check: 'index', node: 2, evidence: 'building' }),
    'no link': ({ findings }) => findings.push({ severity: 'failure', check: 'link', node: 2, evidence: 'no link' }),
  };
  for (const [reason, cause] of Object.entries(faults)) {
    const cluster = fakeCluster();
    cause(cluster);
    assert.deepEqual(await cluster.reasons(), [reason]);
  }
});

test('a stalled replica blocks the stop however small its lag is', async () => {
  const { replicas, stream, reasons } = fakeCluster();
  for (const lag of [1, 1, 2, 3]) {
    replicas[2].lag = lag;
    stream.nextCounter = 10 + lag;
    assert.deepEqual(await reasons(), [`actor 3 lags behind in stream "orders" (entries: ${lag})`]);
  }
});

test('a replica of a busy stream counts as caught up once its lag stays small', async () => {
  const { replicas, stream, reasons } = fakeCluster();
  const counts = [];
  for (const lag of [900, 400, 3, 5, 900]) {
    replicas[2].lag = lag;
    stream.nextCounter += 1000;
    counts.push((await reasons()).length);
  }
  assert.deepEqual(counts, [1, 1, 0, 0, 1]);
});

test('streams with too few replicas are reported but do not block the stop', async () => {
  const { replicas, check } = fakeCluster();
  replicas.pop();
  assert.deepEqual(await check.run(), { reasons: [], interruptedStreams: ['orders'] });
});

test('an unknown actor is an error', async () => {
  await assert.rejects(new StopCheck(fakeCluster().client, 4).run(), { code: 'NOT_FOUND' });
});

test('a replica of an unlisted stream fails the check, unless the caller may read all streams', async () => {
  const { client, members, stream, reasons } = fakeCluster();
  members[1].streams = 2;
  const failOthersWith = (code: ErrorCode): unknown =>
    Object.assign(client, {
      forStream: (name: string) => ({
        stream: async () => (name === stream.name ? stream : Promise.reject(new FlotillaError(code, name))),
        close: async () => undefined,
      }),
    });
  failOthersWith('NOT_FOUND');
  assert.deepEqual(await reasons(), []);
  failOthersWith('PERMISSION_DENIED');
  await assert.rejects(reasons(), { code: 'PERMISSION_DENIED', message: /read permission for all streams/ });
});
