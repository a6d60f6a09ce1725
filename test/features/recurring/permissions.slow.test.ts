import assert from 'node:assert/strict';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { test } from 'node:test';
import type { FlotillaClient, Grant } from '../../../src/client/index.ts';
import { type Cluster, withEmbeddedCluster } from '../../support/processes/cluster.ts';
import { captureWarnings } from '../../support/warnings.ts';
import { versionIsActive } from '../erasure/fixture.ts';

const event = { namespace: '/t/a/due' };
const yearly = { cron: '@yearly', event };
const monthly = { cron: '@monthly', event };
const DENIED = { code: 'PERMISSION_DENIED' };
const PRODUCER: Grant = { actions: ['append'], namespaces: ['/t/a/**'] };
const MANAGER: Grant = { ...PRODUCER, actions: ['append', 'manage'] };
const SECURE = { nodes: 1, isSecure: true };

async function accountsOf(cluster: Cluster) {
  const { ca, identity } = cluster.key;
  const admin = cluster.client({ ca, identity });
  await versionIsActive(admin);
  const connect = (apiKey: string) => cluster.client({ ca, apiKey });
  const key = async (name: string, grants: Grant[], rateLimits: string[] = []) =>
    connect((await admin.access.createKey(name, grants, { rateLimits })).secret);
  return { admin, connect, key };
}

test(
  "only a manager stops or changes a manager's schedule, until its owner is revoked",
  withEmbeddedCluster(SECURE, async (cluster) => {
    const { admin, key } = await accountsOf(cluster);
    const app = await key('app', [PRODUCER]);
    const worker = await key('worker', [{ actions: ['append', 'consume', 'manage'], groups: ['mail'] }]);
    const neighbor = await key('neighbor', [PRODUCER, { ...MANAGER, namespaces: ['/t/b/**'] }]);
    for (const manager of [admin, await key('ops', [MANAGER])]) {
      const info = await manager.recurring('bill').set(yearly);
      for (const client of [app, worker, neighbor]) {
        const bill = client.recurring('BILL');
        assert.deepEqual(await bill.set(yearly), info);
        await bill.resume();
        for (const verb of ['pause', 'delete'] as const) await assert.rejects(bill[verb](), DENIED);
        await assert.rejects(bill.set(monthly), DENIED);
        await assert.rejects(bill.set({ ...yearly, event: { namespace: '/t/b/due' } }), DENIED);
      }
    }
    await admin.recurring('bill').pause();
    await assert.rejects(app.recurring('bill').resume(), DENIED);
    await admin.access.revokeKey('ops');
    assert.equal((await app.recurring('bill').set(yearly)).owner, 'key:app');
    assert.equal((await worker.recurring('bill').set(monthly)).owner, 'key:worker');
    await app.recurring('bill').delete();
  }),
);

test(
  'an application takes over the schedules that it set before the cluster had a key',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const anybody = cluster.client();
    await versionIsActive(anybody);
    for (const name of ['same', 'changed', 'claimed', 'kept']) await anybody.recurring(name).set(yearly);
    await anybody.close();
    await cluster.node(1).kill('SIGTERM');
    cluster.node(1).keys = [cluster.newKey('cluster.key')];
    await cluster.start();
    const { admin, key } = await accountsOf(cluster);
    const app = await key('app', [PRODUCER]);
    assert.equal((await app.recurring('same').set(yearly)).owner, 'key:app');
    assert.equal((await app.recurring('changed').set(monthly)).owner, 'key:app');
    await admin.recurring('kept').set({ ...monthly, keepOwner: true });
    assert.equal((await app.recurring('kept').set(yearly)).owner, 'key:app');
    await admin.recurring('claimed').set(yearly);
    await assert.rejects(app.recurring('claimed').delete(), DENIED);
  }),
);

test(
  'managers have room in a full stream, and a new key still takes over its schedules',
  withEmbeddedCluster(SECURE, async (cluster) => {
    const { admin, key } = await accountsOf(cluster);
    const set = (client: FlotillaClient, name: string) =>
      client.recurring(name).set({ ...yearly, event: { ...event, data: 'x'.repeat(16_300) } });
    let count = 0;
    for (const [client, total] of [
      [await key('app', [PRODUCER]), 64],
      [await key('tenant', [MANAGER]), 72],
      [admin, 80],
    ] as const) {
      while (count < total) await set(client, `s${count++}`);
      await assert.rejects(set(client, 'more'), { code: 'LIMIT_REACHED' });
    }
    assert.equal((await set(await key('next', [PRODUCER]), 's0')).owner, 'key:next');
  }),
);

test(
  'a token needs manage to change a schedule, unlike a login or a rotated secret',
  withEmbeddedCluster(SECURE, async (cluster) => {
    const { admin, connect, key } = await accountsOf(cluster);
    const tokenOf = async ({ access }: FlotillaClient, login = {}) => connect((await access.createToken(login)).token);
    const app = await key('app', [PRODUCER]);
    const password = 'a long enough password';
    await admin.access.createUser('ann', password, [PRODUCER]);
    const ann = await tokenOf(admin, { user: 'ann', password });
    const tokens = [await tokenOf(app), await tokenOf(ann)];
    await admin.access.rotateKey('app');
    for (const [at, holder] of [app, ann].entries()) {
      const job = tokens[at].recurring('job');
      await assert.rejects(job.set(yearly), DENIED);
      const info = await holder.recurring('job').set(yearly);
      assert.deepEqual(await job.set(yearly), info);
      await assert.rejects(job.set(monthly), DENIED);
      await assert.rejects(job.delete(), DENIED);
    }
    await (await tokenOf(await key('ops', [MANAGER]))).recurring('job').set(monthly);
  }),
);

test(
  "refuses a change that takes an account's schedules above its rate limit",
  withEmbeddedCluster(SECURE, async (cluster) => {
    const { admin, key } = await accountsOf(cluster);
    const refused = { code: 'LIMIT_REACHED', message: /append=\d0\/h; run them less often/ };
    const app = await key('app', [PRODUCER], ['append=20/h', 'read=1/h']);
    await (await key('free', [PRODUCER])).recurring('free').set({ everyMs: 1000, event });
    await app.recurring('half').set({ everyMs: 360_000, event });
    await app.recurring('all').set({ cron: '*/6 * * * *', event });
    await assert.rejects(app.recurring('more').set({ cron: '@hourly', event }), refused);
    await assert.rejects(app.recurring('half').set({ everyMs: 1000, event }), refused);
    const managed = (await key('manager', [PRODUCER, { actions: ['manage'] }], ['append=20/h'])).recurring('managed');
    await managed.set(yearly);
    await assert.rejects(managed.set({ everyMs: 1000, event, keepOwner: true }), refused);
    assert.equal((await admin.recurring('half').info()).everyMs, 360_000);
    await app.recurring('half').pause();
    await app.recurring('more').set({ cron: '@hourly', event });
    await assert.rejects(app.recurring('half').resume(), refused);
    const burst = await key('burst', [PRODUCER], ['append=30/h']);
    await assert.rejects(burst.recurring('burst').set({ cron: '* 9 1 * *', event }), refused);

    // An operator may exceed the limit, and the owner can then keep the timing or slow it down.
    await admin.recurring('all').set({ everyMs: 60_000, event, keepOwner: true });
    for (const everyMs of [60_000, 120_000]) await app.recurring('all').set({ everyMs, event });
    await app.recurring('all').pause();
    await app.recurring('all').resume();
  }),
);

test(
  'a revocation lists the schedules that it stops',
  withEmbeddedCluster(SECURE, async (cluster) => {
    const { admin, key } = await accountsOf(cluster);
    await (await key('App', [PRODUCER])).recurring('job').set(yearly);
    await admin.recurring('other').set(yearly);
    const { access } = await key('accounts', [{ actions: ['admin'] }]);
    const { schedules } = await access.revokeKey('App', { webhooks: 'list' });
    assert.deepEqual(schedules, [{ stream: 'default', name: 'job' }]);
    await (await key('next', [PRODUCER])).recurring('job').set(yearly);
    const { stdout } = await cluster.command(cluster.node(1), [
      'key',
      'revoke',
      'NEXT',
      '--cluster-key',
      cluster.key.path,
    ]);
    assert.match(stdout, /default +job +paused\n$/);
  }),
);

test(
  'every interface refuses a schedule that omits its time zone or has ambiguous days',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    await versionIsActive(cluster.client());
    const schedule = cluster.client().recurring('a');
    const post = async (timing: object) => {
      const response = await fetch(`http://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default/recurring/a`, {
        method: 'POST',
        body: JSON.stringify({ ...yearly, ...timing }),
        headers: { 'content-type': 'application/json' },
      });
      return `${response.status} ${await response.text()}`;
    };
    const set = (cron: string) =>
      cluster.command(cluster.node(1), ['recurring', 'set', 'a', '-n', '/a', '--cron', cron]);
    assert.match(await post({ timeZone: 'Asia/Tokyo' }), /^200/);
    assert.match(await post({}), /^400.*runs in Asia\/Tokyo/);
    assert.match(await post({ cron: '0 0 12 ? * 2-6', timeZone: 'UTC' }), /^400.*Quartz/);
    await assert.rejects(schedule.set(yearly), { code: 'INVALID_ARGUMENT', message: /or UTC to move it/ });
    assert.match((await set('@daily')).stderr, /runs in Asia\/Tokyo/);
    assert.match((await set('0 0 9 1-7 * MON')).stderr, /Spring/);
    assert.equal((await schedule.info()).timeZone, 'Asia/Tokyo');
    await schedule.set({ ...yearly, timeZone: 'UTC' });
    assert.equal((await schedule.set(yearly)).timeZone, 'UTC');
  }),
);

test('set() warns if it locks the owner out, whose error then says how to get the schedule back', (context) =>
  withEmbeddedCluster(SECURE, async (cluster) => {
    const { admin, key } = await accountsOf(cluster);
    const warnings = captureWarnings(context);
    const [app, ops] = [await key('app', [PRODUCER]), await key('ops', [MANAGER])];
    for (const client of [app, await key('next', [PRODUCER])]) await client.recurring('moved').set(yearly);
    await admin.access.revokeKey('next');
    for (const client of [ops, admin, ops, app]) await client.recurring('moved').set(yearly);
    assert.equal(warnings.join(), '');

    for (const [name, operator, schedule, message] of [
      ['changed', ops, monthly, /key:ops .*took it over.*deletes it/],
      ['same', admin, yearly, /the cluster key .*took it over/],
      ['outside', await key('wide', [{ actions: ['append'] }]), { ...yearly, event: { namespace: '/b' } }, /outside/],
    ] as const) {
      await app.recurring(name).set(yearly);
      await operator.recurring(name).set(schedule);
      assert.match(warnings.join(), new RegExp(`key:app can no longer change the schedule "${name}".*--keep-owner`));
      await assert.rejects(app.recurring(name).set({ cron: '@weekly', event }), { ...DENIED, message });
      await operator.recurring(name).delete();
      assert.equal((await app.recurring(name).set(yearly)).owner, 'key:app');
    }
  })(context));

test(
  'keepOwner needs append, manage and an owner who may append the event',
  withEmbeddedCluster(SECURE, async (cluster) => {
    const { admin, key } = await accountsOf(cluster);
    const app = await key('app', [{ ...PRODUCER, namespaces: ['/t/**'] }]);
    const ops = await key('ops', [MANAGER, { actions: ['append'] }]);
    const change = (client: FlotillaClient, namespace = event.namespace) =>
      client.recurring('job').set({ ...monthly, event: { namespace }, keepOwner: true });
    await assert.rejects(change(admin), { code: 'NOT_FOUND', message: /no owner to keep/ });
    const info = await app.recurring('job').set(yearly);
    await assert.rejects(change(await key('peer', [PRODUCER])), DENIED);
    await assert.rejects(change(await key('manager', [{ actions: ['manage'] }])), DENIED);
    await assert.rejects(change(ops, '/t/b/due'), DENIED);
    await assert.rejects(change(admin, '/payroll'), { ...DENIED, message: /key:app may not append/ });
    await assert.rejects(admin.recurring('job').set(monthly, { keepOwner: true } as object), {
      code: 'INVALID_ARGUMENT',
    });
    assert.deepEqual(await admin.recurring('job').info(), info);

    const { owner, cron } = await change(ops);
    assert.deepEqual([owner, cron], ['key:app', '@monthly']);
    await change(admin, '/t/b/due');
    await assert.rejects(change(ops), DENIED);
    assert.deepEqual(await app.recurring('job').set(yearly), info);
    await admin.access.revokeKey('app');
    await assert.rejects(change(admin), { code: 'CONDITION_FAILED', message: /revoked/ });
  }),
);

test(
  'the CLI and HTTP keep the owner on request, and otherwise warn',
  withEmbeddedCluster(SECURE, async (cluster) => {
    const { admin, key } = await accountsOf(cluster);
    const app = await key('app', [PRODUCER]);
    const { secret } = await admin.access.createKey('ops', [MANAGER]);
    const cli = async (keepOwner: boolean) => {
      const flags = ['--cluster-key', cluster.key.path, ...(keepOwner ? ['--keep-owner'] : [])];
      const words = `recurring set cli --cron @monthly -n ${event.namespace}`.split(' ');
      return (await cluster.command(cluster.node(1), [...words, ...flags])).stderr;
    };
    const http = async (keepOwner: boolean) => {
      const url = `https://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default/recurring/http`;
      const headers = { 'content-type': 'application/json', authorization: `Bearer ${secret}` };
      const response = await new Promise<IncomingMessage>((resolve, reject) =>
        request(url, { method: 'POST', headers, ca: cluster.key.ca, agent: false }, resolve)
          .on('error', reject)
          .end(JSON.stringify({ ...monthly, keepOwner })),
      );
      return response.resume().headers.warning ?? '';
    };
    for (const [name, warningOf] of Object.entries({ cli, http })) {
      await app.recurring(name).set(yearly);
      assert.equal(await warningOf(true), '');
      const { owner, cron } = await admin.recurring(name).info();
      assert.deepEqual([owner, cron], ['key:app', '@monthly']);
      assert.match(await warningOf(false), /can no longer change.*keepOwner/s);
    }
  }),
);
