import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { SUPPORTED_VERSIONS } from '../../../src/codecs/index.ts';
import { CertificateAuthority, ClusterKey } from '../../../src/security/index.ts';
import { withCluster, withReadyCluster } from '../../support/processes/cluster.ts';
import { flotilla, QUICK_COMMAND, ROOT } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { until } from '../../support/until.ts';

const support = (path) => join(ROOT, 'test/support', path);
const DAY_MS = 86_400_000;
const { bavail, bsize } = statfsSync(tmpdir());
const IS_DISK_LOW = bavail * bsize < 12 * 2 ** 30;

const titleOf = ({ severity, check, node, stream }) => [severity, check, node, stream].filter(Boolean).join(' ');

/** Waits until the findings are exactly these, and returns them in that order. */
async function finds(client, titles, options = {}) {
  let found = [];
  const matches = async () => {
    found = await client.diagnose(options);
    if (IS_DISK_LOW) found = found.filter((finding) => !titleOf(finding).startsWith('warning disk-space'));
    return found.map(titleOf).sort().join() === titles.toSorted().join();
  };
  await until(`the findings are [${titles}]`, matches, { state: () => JSON.stringify(found, undefined, 2) });
  return titles.map((title) => found.find((finding) => titleOf(finding) === title));
}

async function restart(cluster, node, { program = [QUICK_COMMAND], environment = {} }) {
  await node.kill('SIGTERM');
  Object.assign(node, { program, environment });
  await cluster.start();
}

test(
  'doctor diagnoses faults in a three-node cluster',
  withReadyCluster({ proxies: true }, async (cluster, context) => {
    const [one, two, three] = cluster.nodes;
    const client = cluster.client({ hosts: one.address, followLeader: false });
    await client.createStream('orders');

    await context.test('a healthy cluster has no findings', async () => {
      await finds(client, []);
    });

    await context.test('a wrong port is not blamed on the service', async () => {
      const { stdout } = await flotilla(['doctor', '-H', `127.0.0.1:${one.port + 1000}`]);
      assert.match(stdout, /HTTP port.*\n {2}next: flotilla doctor --help/);
    });

    await context.test('reports a link that is down in one direction', async () => {
      cluster.network.link(2, 3).cut();
      const [link] = await finds(client, ['failure link 2']);
      assert.match(link.evidence, /node 2 has no link to node 3 .* the opposite direction works/);
      cluster.network.heal();
    });

    await context.test('a wrong clock is blamed on its node only, and a warning exits with 0', async () => {
      const program = ['--require', support('faults/shifted-clock.cjs'), QUICK_COMMAND];
      await restart(cluster, three, { program, environment: { SHIFTED_CLOCK_MS: '-30000' } });
      await finds(client, ['warning clock 3']);
      const { code, stdout } = await cluster.command(one, ['doctor']);
      assert.match(
        stdout,
        /WARNING clock: node 3\n {2}its clock is (29|30)\.\d s behind node .*\n {2}next: timedatectl/,
      );
      assert.equal(code, 0, stdout);
    });

    await context.test('warns about nodes with an older version', async () => {
      const program = [support('processes/versioned-node.mjs'), String(SUPPORTED_VERSIONS.highest + 1)];
      await restart(cluster, three, { program });
      await finds(client, ['warning version 1', 'warning version 2']);
    });

    await context.test('reports a dead node, and then a lost quorum', async () => {
      await three.kill();
      await finds(client, ['failure node 3']);
      two.pause();
      const titles = ['quorum orders', 'quorum default', 'quorum 1', 'node 2', 'node 3'].map(
        (each) => `failure ${each}`,
      );
      const [orders] = await finds(client, titles);
      assert.match(orders.evidence, /1 of 3 voters and needs 2 \(missing: node 2, node 3\)/);
      await two.kill();
      const { code, stdout } = await cluster.command(one, ['doctor', '--json']);
      assert.deepEqual([code, JSON.parse(stdout).ok], [1, false]);
      for (const text of [stdout, (await one.http('/v1/diagnostics')).text])
        assert.deepEqual(
          JSON.parse(text).findings.find(({ stream }) => stream === 'orders'),
          orders,
        );
    });

    await context.test('reports that no node is reachable', async () => {
      const { code, stdout } = await cluster.command(two, ['doctor']);
      assert.equal(code, 1);
      assert.match(stdout, /FAILURE node\n.*no node can be reached.*\n {2}next: systemctl status/);
    });
  }),
);

test(
  'doctor reports that bootstrap is waiting for the other initial members',
  withCluster({}, async (cluster) => {
    cluster.node(1).start();
    await until('the node listens', () => cluster.node(1).readiness());
    const [{ evidence }] = await finds(cluster.client(), ['failure node 1']);
    assert.ok(evidence.includes(cluster.node(2).address), evidence);
  }),
);

test(
  'doctor diagnoses faults of a single node',
  withCluster({ nodes: 1, args: ['--webhook-allow', '127.0.0.0/8'] }, async (cluster, context) => {
    const node = cluster.node(1);
    node.openFiles = 512;
    await cluster.start();
    const client = cluster.client();
    await client.produce({ namespace: '/job' });

    await context.test(
      'warns about parked events, and about a stalled consumer group unless it is paused',
      async () => {
        const group = client.group('mail', { start: 'beginning' });
        await group.create();
        await finds(client, [], { stalledAfterMs: DAY_MS });
        const [stalled] = await finds(client, ['warning consumer-group default'], { stalledAfterMs: 1 });
        assert.match(stalled.evidence, /"mail" has a backlog of 1, .* consumers: 0/);
        assert.equal((await cluster.command(node, stalled.command.split(' ').slice(1))).code, 0);
        await group.pause();
        await finds(client, [], { stalledAfterMs: 1 });
        await group.resume();
        for await (const delivery of group.deliveries()) {
          await delivery.park('no recipient');
          break;
        }
        const [parked] = await finds(client, ['warning consumer-group default']);
        assert.match((await cluster.command(node, parked.command.split(' ').slice(1))).stdout, /no recipient/);
        await group.delete();
      },
    );

    await context.test('warns about a failing webhook until it recovers', async ({ signal }) => {
      let status = 503;
      const server = createServer((_, response) => response.writeHead(status, { connection: 'close' }).end());
      await once(server.listen({ port: 0, host: '127.0.0.1', signal }), 'listening');
      await client.webhook('shop').create({ url: `http://127.0.0.1:${server.address().port}`, start: 'beginning' });
      const [failing] = await finds(client, ['warning webhook default']);
      assert.match(failing.evidence, /"shop" is failing .* status 503/);
      assert.match((await cluster.command(node, failing.command.split(' ').slice(1))).stdout, /503/);
      status = 204;
      await finds(client, []);
    });

    await context.test('reports an exhausted file descriptor budget', async () => {
      const url = `http://127.0.0.1:${node.port + 1000}/v1/streams/default/events`;
      const responses = [];
      while (responses.at(-1)?.statusCode !== 429)
        responses.push((await once(get(url, { headers: { accept: 'text/event-stream' } }), 'response'))[0]);
      const [{ evidence }] = await finds(client, ['failure descriptors 1']);
      assert.match(evidence, /sse_connections .* 512 open files/);
      for (const response of responses) response.destroy();
    });

    await context.test('reports a slow and full disk, and a wrong advertised address', async () => {
      const marker = join(cluster.dataDir, '../slow');
      const environment = {
        SLOW_FSYNC_WHILE: marker,
        FLOTILLA_SERVER_MIN_FREE_SPACE: String(Math.round(bavail * bsize * 1.5)),
        FLOTILLA_SERVER_ADVERTISE: `127.0.0.1:${await freePort()}`,
      };
      const program = ['--require', support('faults/slow-fsync.cjs'), QUICK_COMMAND];
      await restart(cluster, node, { program, environment });
      writeFileSync(marker, '');
      await finds(client, ['failure disk-space 1', 'warning fsync 1', 'warning address 1']);
    });

    await context.test('reports a quarantined replica', async () => {
      await restart(cluster, node, {});
      await client.createStream('orders');
      await cluster.client({ stream: 'orders' }).produce({ namespace: '/order', data: 'corrupt me' });
      await node.kill('SIGTERM');
      for (const name of readdirSync(cluster.dataDir, { recursive: true }).filter((each) =>
        /\.(log|ldb)$/.test(each),
      )) {
        const path = join(cluster.dataDir, name);
        writeFileSync(path, readFileSync(path, 'latin1').replace('corrupt me', 'corrupt Me'), 'latin1');
      }
      await cluster.start();
      const titles = ['failure quarantine 1 orders', 'failure quorum orders', 'warning quarantine 1'];
      assert.match((await finds(client, titles))[0].evidence, /flotilla repair/);
    });
  }),
);

test(
  'doctor warns of an expiring certificate until it is reloaded, and needs the monitor permission',
  withCluster({ nodes: 1, isSecure: true }, async (cluster) => {
    const node = cluster.node(1);
    const path = join(cluster.dataDir, '../own.pem');
    const authority = new CertificateAuthority(ClusterKey.generate().authorityKey);
    const issue = (daysAgo) => {
      const { certificate, key } = authority.issueIdentity(
        'own',
        ['localhost'],
        new Date(Date.now() - daysAgo * DAY_MS),
      );
      writeFileSync(path, `${certificate}\n${key}`);
    };
    issue(815);
    node.environment = { FLOTILLA_SERVER_TLS_CERT: path, FLOTILLA_SERVER_TLS_KEY: path };
    await cluster.start();
    const { ca, identity } = cluster.key;
    const clientWith = async (action) => {
      const { secret } = await cluster.client({ ca, identity }).access.createKey(action, [{ actions: [action] }]);
      return cluster.client({ ca, apiKey: secret });
    };
    await assert.rejects((await clientWith('read')).diagnose(), { code: 'PERMISSION_DENIED' });
    const monitor = await clientWith('monitor');
    assert.equal((await finds(monitor, ['warning certificate 1']))[0].command, `kill -HUP ${node.pid}`);
    issue(0);
    process.kill(node.pid, 'SIGHUP');
    await finds(monitor, []);
  }),
);
