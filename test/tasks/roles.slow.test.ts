/** The API keys that the manual recommends for tasks, created with its commands. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { Cluster } from '../support/processes/cluster.ts';
import { getOverTls } from '../support/processes/secure-cluster.ts';
import { until } from '../support/until.ts';
import { DAY, untilState } from './support.ts';

const cluster = await Cluster.plan({ isEmbedded: true, nodes: 1, isSecure: true });
const stopping = new AbortController();
const workers: Promise<void>[] = [];
after(async () => {
  stopping.abort();
  await Promise.all(workers).finally(() => cluster.close());
});
await cluster.start();
const { ca, identity, path } = cluster.key;
const admin = cluster.client({ ca, identity });
const DENIED = { code: 'PERMISSION_DENIED' };

const ALL_TASKS = '-n /_tasks/** -n /$due/_tasks/**';
const only = (task: string) =>
  `-n /_tasks/${task} -n /_tasks/${task}/* -n /$due/_tasks/${task} -n /$due/_tasks/${task}/*`;

async function keyOf(line: string): Promise<string> {
  const args = ['key', 'create', ...line.split(' '), '--cluster-key', path];
  const { code, stdout, stderr } = await cluster.command(cluster.node(1), args);
  assert.equal(code, 0, stderr);
  return stdout.trim();
}

const clientOf = async (line: string) => cluster.client({ ca, apiKey: await keyOf(line) });

async function serve(client, definition, handler) {
  const options = { signal: stopping.signal, stopTimeoutMs: 1, onFailure: () => undefined };
  const working = client.task(definition).work(handler, options);
  workers.push(working);
  const name = `task.${definition.name}`;
  await Promise.race([
    working,
    until(`${name} exists`, async () => (await admin.groups()).some((g) => g.name === name)),
  ]);
}

/** Uses a step, a timer that becomes due, and one that a signal cancels. */
async function approval(input, step) {
  if (input === 'bad' && (await step.run('check', () => true))) throw new Permanent('bad input');
  await step.sleep('pause', 20);
  return [input, await step.waitFor('approval', { timeoutMs: DAY })];
}

const awaitsApproval = (run) =>
  until(`${run.id} awaits its signal`, async () => {
    const { state, steps } = await run.info();
    return state === 'waiting' && steps.some(({ name }) => name === 'approval');
  });

for (const [name, limitOf] of Object.entries({
  any: () => '',
  all: () => ` ${ALL_TASKS}`,
  one: () => ` ${only('one')}`,
}))
  test(`starters, readers, operators and workers need only their actions (scope: ${name})`, async () => {
    const definition = defineTask(name, { tenant: () => 'acme', perTenant: { maxInFlight: 5 } });
    const roles = { starter: 'append', reader: 'read', operator: 'append,read', worker: 'append,read,consume' };
    const tasks = {};
    for (const [role, actions] of Object.entries(roles)) {
      const client = await clientOf(`${name}-${role} --allow ${actions}${limitOf()}`);
      tasks[role] = client.task(definition);
      if (role !== 'worker') continue;
      await assert.rejects(tasks.starter.start('early'), { code: 'NOT_FOUND', message: /start a worker/ });
      await serve(client, definition, approval);
    }
    const { starter, reader, operator } = tasks;

    const started = await starter.start('a', { id: 'a' });
    assert.equal((await starter.start('a', { id: 'a' })).isDuplicate, true);
    await assert.rejects(started.info(), DENIED);
    await assert.rejects(started.result(), DENIED);
    await awaitsApproval(reader.get('a'));
    const listed = async (state) => (await reader.list({ state })).map(({ id }) => id);
    const open = await Promise.all([undefined, 'queued', 'running', 'waiting'].map(listed));
    assert.deepEqual(open, [['a'], [], [], ['a']]);
    await assert.rejects(reader.get('a').send('approval', 'no'), DENIED);
    await assert.rejects(reader.start('b'), DENIED);
    await assert.rejects(operator.work(approval), DENIED);
    await operator.get('a').send('approval', 'yes');
    assert.deepEqual(await reader.get('a').result(), ['a', 'yes']);
    assert.deepEqual(await listed('succeeded'), ['a']);

    const delayed = await operator.start('b', { debounce: { key: 'b', ms: 20 } });
    await awaitsApproval(delayed);
    assert.equal(await delayed.cancel(), 'cancelled');
    await assert.rejects(delayed.result(), { code: 'RUN_CANCELLED' });
    await delayed.retry();
    await delayed.send('approval', 'late');
    assert.deepEqual(await delayed.result(), ['b', 'late']);
    await until('no timer is left', async () => (await Array.fromAsync(admin.scheduled())).length === 0);

    const { id } = await admin.produce(operator.draft('bad'));
    await assert.rejects(reader.get(id).result(), { code: 'RUN_FAILED' });
  });

test("a key for one task reaches neither another task nor the application's events", async () => {
  const client = await clientOf(`single --allow append,read,consume ${only('single')}`);
  const other = defineTask('single-2');
  await admin.task(other).start('secret', { id: 'a' });
  await assert.rejects(client.task(other).start('x'), DENIED);
  await assert.rejects(client.task(other).get('a').info(), { code: /^(NOT_FOUND|PERMISSION_DENIED)$/ });
  await assert.rejects(client.task(other).work(approval), { code: /^(NOT_FOUND|PERMISSION_DENIED)$/ });
  await assert.rejects(client.produce({ namespace: '/orders/1' }), DENIED);
});

test('a key that cannot read a run can start, signal and cancel it, but not write its record', async () => {
  const { secret } = await admin.access.createKey('neighbor', [
    { actions: ['append'] },
    { actions: ['read'], namespaces: ['/_tasks/other/*'] },
  ]);
  const starters = [
    await clientOf('producer --allow append'),
    await clientOf(`payer --allow append ${only('pay')}`),
    cluster.client({ ca, apiKey: secret }),
  ];
  const namespace = '/_tasks/pay/a';
  const metadata = { 'task-parent': JSON.stringify({ task: 'other', id: 'a', tags: [] }) };
  const forgeries = [
    ...['began', 'step', 'wait', 'end', 'watch', 'admit', 'child'].map((type) => ({ namespace, type })),
    { namespace, type: 'start', metadata },
  ];
  const denied = { ...DENIED, message: /may only start, signal or cancel/ };
  for (const client of starters) {
    for (const event of forgeries) await assert.rejects(client.append([{ namespace, type: 'start' }, event]), denied);
    await assert.rejects(client.recurring('forged').set({ everyMs: DAY, event: forgeries[3] }), denied);
    await client.append(['start', 'signal', 'cancel'].map((type) => ({ namespace, type, data: { name: 'go' } })));
  }
  assert.equal((await Array.fromAsync(admin.read({ glob: namespace }))).length, 3 * starters.length);
});

test('a worker needs manage only to change the limits of its task', async () => {
  const limited = (maxInFlight) => defineTask('limited', { tenant: () => 'acme', perTenant: { maxInFlight } });
  const worker = await clientOf(`limited --allow append,read,consume ${only('limited')}`);
  await serve(worker, limited(1), () => 'old');
  await assert.rejects(worker.task(limited(2)).work(approval), DENIED);
  await serve(
    await clientOf(`deployer --allow append,read,consume,manage ${only('limited')}`),
    limited(2),
    () => 'new',
  );
  await until(
    'the limit is stored',
    async () => (await admin.group('task.limited').info()).fairness?.maxInFlight === 2,
  );
});

test("a child's worker needs append on its parent's task, and the parent's worker on the child's", async () => {
  const [parent, child] = [defineTask('parent'), defineTask('child')];
  const grants = (own: string, other: string) => [
    {
      actions: ['append', 'read', 'consume'],
      namespaces: only(own)
        .split(' ')
        .filter((word) => word !== '-n'),
    },
    { actions: ['append'], namespaces: [`/_tasks/${other}/*`] },
  ];
  const { secret } = await admin.access.createKey('child', grants('child', 'parent'));
  await serve(cluster.client({ ca, apiKey: secret }), child, (count, step) => count ?? step.sleep('long', DAY));
  const parents = await clientOf(`parent --allow append,read,consume ${only('parent')} ${only('child')}`);
  await serve(parents, parent, (counts, step) => step.map('children', child, counts));
  assert.deepEqual(await (await admin.task(parent).start([1, 2, 3])).result(), [1, 2, 3]);

  const run = await admin.task(parent).start([null]);
  const [id] = (await untilState(run, 'waiting')).steps[0].children.ids;
  await run.cancel();
  await assert.rejects(admin.task(child).get(id).result(), { code: 'RUN_CANCELLED' });

  const lone = defineTask('lone');
  const compensating = (_, step) => step.call('child', child, 1).catch(() => 'compensated');
  await serve(await clientOf(`lone --allow append,read,consume ${only('lone')}`), lone, compensating);
  await assert.rejects((await admin.task(lone).start(null)).result(), { code: 'RUN_FAILED', message: /append/ });
});

test('a program in another language starts and signals a run, and reads its end, over HTTP', async () => {
  const web = defineTask('web');
  await serve(await clientOf(`web-worker --allow append,read,consume ${only('web')}`), web, approval);
  const apiKey = await keyOf(`web --allow append,read ${only('web')}`);
  const request = async (route: string, json?: object) => {
    const headers = { authorization: `Bearer ${apiKey}`, 'content-type': 'application/json' };
    const url = `https://127.0.0.1:${cluster.node(1).port + 1000}/v1/streams/default/${route}`;
    const method = json ? 'POST' : 'GET';
    const { status, text } = await getOverTls(url, [ca], headers, undefined, { method, body: JSON.stringify(json) });
    assert.ok(status < 300, text);
    return JSON.parse(text);
  };
  const outcomeOf = async (id: string) =>
    await until(`run ${id} ends`, async () => {
      const { events } = await request(`events?glob=/_tasks/web/${id}&type=end&last=1`);
      return events[0] && JSON.parse(events[0].data).outcome;
    });

  await request('groups/task.web/jobs', { namespace: '/_tasks/web/may', type: 'start', data: { cents: 5 } });
  await request('events', { namespace: '/_tasks/web/may', type: 'signal', data: { name: 'approval', value: true } });
  assert.deepEqual(await outcomeOf('may'), { state: 'succeeded', output: [{ cents: 5 }, true] });

  const { id } = await request('groups/task.web/jobs', { namespace: '/_tasks/web', type: 'start', data: '"bad"' });
  const { events } = await request(`groups/task.web/jobs/${id}/result?waitMs=4000`);
  assert.equal(JSON.parse(events[0].data).outcome.error.message, 'bad input');
  assert.equal((await outcomeOf(id)).state, 'failed');

  await request('groups/task.web/jobs', { namespace: '/_tasks/web/june', type: 'start', data: 1 });
  await request('events', { namespace: '/_tasks/web/june', type: 'cancel' });
  assert.equal((await outcomeOf('june')).state, 'cancelled');
});

test("a worker's key reads the stream's limits, so a long sleep needs only one timer", async () => {
  const nap = defineTask('nap');
  const worker = await clientOf(`napper --allow append,read,consume ${only('nap')}`);
  await serve(worker, nap, (_, step) => step.sleep('nap', 14 * DAY));
  const { wakeAt } = await untilState(await admin.task(nap).start(null), 'waiting');
  const [timer] = await Array.fromAsync(admin.scheduled({ glob: '/_tasks/nap/*' }));
  assert.deepEqual(timer.deliverAt, wakeAt);
  await assert.rejects(worker.stream(), DENIED);
  await assert.rejects((await clientOf(`dozer --allow append,read ${only('nap')}`)).streamLimits(), DENIED);
});
