import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomBytes } from 'node:crypto';
import { EventEmitter } from 'node:events';
import type { ClientHttp2Stream } from 'node:http2';
import { test } from 'node:test';
import { LIMITS, present } from '../../../src/base/index.ts';
import { ClientClock } from '../../../src/client/connection/clock.ts';
import { ConnectionPool } from '../../../src/client/connection/connection-pool.ts';
import { Liveness, type LivenessOptions } from '../../../src/client/connection/session/liveness.ts';
import { packBody } from '../../../src/codecs/index.ts';
import { LocalServer } from '../../../src/grpc-transport/local/local-server.ts';
import { clientOf, cluster, only } from '../../support/fakes/fake-cluster.ts';
import { ManualClock } from '../../support/fakes/manual-clock.ts';
import { textsOf, withTestCluster } from '../../support/in-memory.ts';
import { until } from '../../support/until.ts';

const SMALL = { namespace: '/a', data: 'small' };
const LARGE = { namespace: '/a', data: randomBytes(2 * LIMITS.clientBatchBytes) };

test('steady work opens no gRPC call, and a projection joins the session after it has caught up', (context) =>
  withTestCluster({}, async (cluster) => {
    const { client } = cluster;
    await client.append(Array.from({ length: 5000 }, () => SMALL));
    const sessions = context.mock.method(ConnectionPool.prototype, 'session');
    const handled = { projection: 0, group: 0 };
    const projection = client.projection('p', { glob: '/**' });
    const stop = new AbortController();
    const projecting = projection.run(
      (events) => {
        handled.projection += events.length;
      },
      { signal: stop.signal },
    );
    const group = client.group('g', { glob: '/b/*' });
    const working = group.run(() => void handled.group++, { signal: stop.signal });
    const round = async (n: number): Promise<void> => {
      await client.aggregate('/b', 0, (count) => count + 1).change(() => [{ namespace: '/b/c' }]);
      await until('the event is handled', () => handled.group === n && handled.projection === 5000 + n);
    };
    await round(1);
    await round(2);
    const scans = sessions.mock.calls.find(({ arguments: [, kind] }) => kind === 'scans')?.result;
    assert.equal(scans?.isReading, false);
    const accepted = context.mock.method(LocalServer.prototype, 'accept');
    for (let n = 3; n < 8; n++) await round(n);
    stop.abort();
    await Promise.all([projecting, working]);
    const paths = accepted.mock.calls.map(({ arguments: [, { path }] }) => path);
    assert.deepEqual(
      paths.filter((path) => !path.includes('Peer')),
      [],
    );
  })());

test("a handler runs in its worker's async context, and receives and responds with large events", () =>
  withTestCluster({}, async (cluster) => {
    const { client } = cluster;
    const storage = new AsyncLocalStorage<string>();
    const data = randomBytes(3 * LIMITS.sessionPartBytes);
    await storage.run('request', () => client.produce({ namespace: '/a', data }));
    const stop = new AbortController();
    let seen: string | undefined;
    await storage.run('worker', () =>
      client.group('g', { glob: '/a' }).run(
        async (delivery) => {
          await delivery.respond([{ namespace: '/b', data: delivery.event.data }]);
          seen = storage.getStore();
          stop.abort();
        },
        { signal: stop.signal },
      ),
    );
    assert.equal(seen, 'worker');
    storage.disable();
    assert.ok(data.equals(present((await client.read({ glob: '/b' }).next()).value || undefined, 'event').data));
  })());

test('a session keeps the process alive only while it has calls', async () => {
  const { log, nodes } = await cluster(1);
  log.append(packBody([{ namespace: '/a', data: Buffer.from('a') }]), 1);
  const client = clientOf(nodes);
  const sockets = (): number => process.getActiveResourcesInfo().filter((name) => name === 'TCPSocketWrap').length;
  await client.get('1.1');
  await client.get('1.1');
  const getting = client.get('1.1');
  const during = sockets();
  await getting;
  assert.ok(sockets() < during);
  assert.equal(only(nodes).connections, 1);
});

test('a large batch takes its own connection, and keeps its place among small ones', async () => {
  const node = only((await cluster(1)).nodes);
  const client = clientOf([node]);
  const hold = Promise.withResolvers<'append'>();
  node.onBatch = (_, position) => (position === 0 ? hold.promise : 'append');
  const first = client.produce(SMALL);
  await until('the first batch has arrived', () => node.received.length === 1);
  const receipts = Promise.all([first, client.produce(LARGE), client.produce(SMALL)]);
  await until('both calls are open', () => node.openStreams === 2);
  assert.deepEqual(await textsOf(client.read({ glob: '/b' })), []);
  assert.deepEqual([node.received.length, node.connections], [1, 2]);
  hold.resolve('append');
  await receipts;
  assert.deepEqual(
    node.received.map(({ stamp }) => stamp.sequence),
    [1, 2, 3],
  );
});

test('a light client moves its reads to the leader, if it can reach it', async () => {
  for (const isReachable of [true, false]) {
    const { nodes } = await cluster(2);
    const [follower, leader] = [only(nodes), present(nodes[1], 'node')];
    follower.targets = { replicas: [leader.address], isLeader: false, isBusy: false, leader: leader.address };
    if (!isReachable) await leader.kill();
    const client = clientOf([follower]);
    const read = () => textsOf(client.read({ glob: '/a', onReconnect: assert.ifError }));
    for (let n = 0; n < 20; n++) await read();
    if (isReachable) await until('a read reaches the leader', () => read().then(() => leader.reads.length > 0));
    follower.reads.length = 0;
    await read();
    assert.equal(follower.reads.length, isReachable ? 0 : 1);
  }
});

/** Returns what is reported about a node during `ms`. */
function reportsOf(
  activity: ReturnType<LivenessOptions['activity']>,
  ms: number,
  answers: 'nothing' | 'pings' | 'all' = 'nothing',
) {
  const loop = new ManualClock();
  const reports = new Set<string>();
  const session = { ping: (done: (error: null) => void) => reports.add('ping') && answers !== 'nothing' && done(null) };
  const stream = Object.assign(new EventEmitter(), { session });
  const liveness = new Liveness(stream as unknown as ClientHttp2Stream, new ClientClock(loop), {
    activity: () => activity,
    probe: () => reports.add('probe') && answers === 'all' && stream.emit('data'),
    minTimeoutMs: () => 0,
    onSuspect: () => reports.add('suspect'),
    onDead: () => reports.add('dead'),
    onUnused: () => reports.add('unused'),
  });
  for (let passed = 0; passed < ms; passed += 50) {
    loop.stall(50);
    loop.runTimers();
    loop.runSoon();
  }
  liveness.stop();
  return [...reports];
}

test('readers leave a silent node sooner than consumers, and an unused session ends without pings', () => {
  assert.deepEqual(reportsOf('reading', 1100), ['ping', 'suspect']);
  assert.deepEqual(reportsOf('attached', 5900), ['probe']);
  assert.deepEqual(reportsOf('attached', 6000), ['probe', 'dead']);
  assert.deepEqual(reportsOf('reading', 60_000, 'all'), ['ping', 'probe']);
  assert.deepEqual(reportsOf('reading', 3000, 'pings'), ['ping', 'probe', 'suspect']);
  assert.deepEqual(reportsOf('attached', 6000, 'pings'), ['probe', 'dead']);
  assert.deepEqual(reportsOf('uploading', 60_000), []);
  assert.deepEqual(reportsOf('idle', LIMITS.sessionIdleMs), ['unused']);
});
