import assert from 'node:assert/strict';
import { once as firstEvent } from 'node:events';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Client, credentials, status as grpcStatus } from '@grpc/grpc-js';
import { proto } from '../../../src/codecs/index.ts';
import { SteadyLoads } from '../../support/clients/steady-loads.ts';
import { HeldIo } from '../../support/faults/held-io.ts';
import { withCluster } from '../../support/processes/cluster.ts';
import { callCli } from '../../support/processes/in-process-cli.ts';
import { until } from '../../support/until.ts';

const logged = (node, text) =>
  until(`the node logs "${text}"`, () => readFileSync(node.logPath, 'utf8').includes(text));

test(
  "work continues while the leader's disk hangs, and each report names that disk",
  withCluster({ args: ['--election-timeout', '4s'] }, async (cluster, context) => {
    // The first hung call then leaves libuv no thread.
    for (const node of cluster.nodes) node.environment = { UV_THREADPOOL_SIZE: '1' };
    const io = new HeldIo(cluster);
    await cluster.start();
    const victim = await cluster.leader();
    const [other] = await cluster.followers();
    const client = cluster.client({ hosts: victim.address });
    const loads = await SteadyLoads.start(client);
    context.after(() => loads.stop());

    await client.group('plain', { glob: '/none' }).create();
    const generated = new Client(victim.address, credentials.createInsecure());
    context.after(() => generated.close());
    const worker = generated.makeBidiStreamRequest('/flotilla.v1.GroupService/Consume', Buffer.from, Buffer.from);
    const join = { ...proto.JoinGroup.decode(new Uint8Array(0)), group: 'plain' };
    worker.write(proto.ConsumeRequest.encode({ request: { $case: 'join', value: join }, credit: 0 }).finish());
    await firstEvent(worker, 'data');
    const workerEnd = firstEvent(worker, 'error');

    io.hold(victim, 'sync');
    const once = () =>
      cluster.client({ hosts: victim.address }).append([{ namespace: '/once' }], { idempotencyKey: 'k' });
    const { id } = await once();
    const retried = once();
    const waiting = fetch(`http://127.0.0.1:${victim.port + 1000}/v1/streams/default/events?last=1`);
    assert.equal((await waiting).status, 503);
    assert.equal((await retried).id, id);
    await loads.progress();
    assert.equal(grpcStatus[(await workerEnd)[0].code], 'UNAVAILABLE');

    assert.deepEqual(await victim.readiness(), {
      status: 503,
      reasons: ['the disk of the data directory hangs; the other nodes have taken over'],
    });
    // The report names the oldest operation. That can be a read, which waits for the only thread behind the sync.
    await until('the node logs the hang', () =>
      ['writing', 'reading'].some((verb) =>
        readFileSync(victim.logPath, 'utf8').includes(`the disk hangs: ${verb} ${cluster.dataDir}`),
      ),
    );
    assert.match((await victim.http('/metrics')).text, /^flotilla_disk_hang_seconds(\{.*\})? [1-9]/m);
    const listing = await fetch(`http://127.0.0.1:${victim.port + 1000}/v1/streams`);
    assert.match(await listing.text(), /this node's disk hangs/);
    for (const { address } of [other, victim]) {
      const { code, stdout } = await callCli(['doctor', '-H', address]);
      assert.equal(code, 1);
      assert.ok(stdout.includes('the disk hangs') && stdout.includes(`node-${victim.actor}`), stdout);
    }
    const stop = await callCli(['cluster', 'safe-to-stop', String(other.actor), '-H', other.address]);
    assert.match(stop.stdout, /not safe to stop:\n.*the disk hangs/);

    const newcomer = cluster.client({ hosts: victim.address });
    assert.equal((await newcomer.get(id)).namespace, '/once');
    await cluster.client({ hosts: victim.address }).createStream('later');
    await cluster.client({ hosts: victim.address, stream: 'later' }).produce({ namespace: '/a' });

    io.release(victim);
    await cluster.ready();
    await loads.progress();

    for (const calls of [['write'], ['sync', 'log']] as const) {
      const successor = await cluster.leader();
      for (const call of calls) io.hold(successor, call);
      await until('the main thread hangs', async () => (await successor.readiness()) === undefined);
      await loads.progress();
      io.release(successor);
      await cluster.ready();
    }

    await loads.stop();
    await client.recurring('tick').delete();
    // The client does not repeat an erasure whose outcome is unknown.
    assert.deepEqual(
      loads.failures.filter((failure) => !/^erasure: (OUTCOME_UNKNOWN|DEADLINE_EXCEEDED)/.test(failure)),
      [],
    );
    await until('the delayed events are due', async () => (await client.scheduled().next()).done);
    await cluster.equalDumps();
  }),
);

test(
  'a single node stays ready, reports its hanging disk and waits for it',
  withCluster({ nodes: 1 }, async (cluster) => {
    const io = new HeldIo(cluster);
    await cluster.start();
    const node = cluster.node(1);
    io.hold(node, 'sync');
    const appended = cluster.client({ timeoutMs: 120_000 }).produce({ namespace: '/a' });
    await logged(node, 'no healthy majority can take over; waiting for the disk');
    const { status, text } = await node.http('/readyz');
    assert.equal(status, 200);
    assert.match(JSON.parse(text).warnings[0], /^the disk hangs: writing /);
    io.release(node);
    await appended;
    await logged(node, 'the disk responds again');
    assert.equal((await node.dump()).length, 1);
  }),
);

test(
  'a node whose disk hangs exits when it is asked to stop',
  withCluster({ nodes: 1 }, async (cluster) => {
    const io = new HeldIo(cluster);
    await cluster.start();
    const node = cluster.node(1);
    io.hold(node, 'sync');
    const rejected = assert.rejects(cluster.client({ timeoutMs: 2000 }).produce({ namespace: '/a' }));
    await logged(node, 'the disk hangs');
    void node.kill('SIGTERM');
    await logged(node, 'forcing exit');
    await until('the process has ended', () => !node.running);
    await rejected;
  }),
);
