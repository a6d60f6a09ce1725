import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startDemoTasks } from '../../cli/dev/demo-tasks.ts';
import { defineTask, Permanent } from '../../src/client/index.ts';
import { RUN_STATES } from '../../src/tasks/index.ts';
import { withEmbeddedCluster } from '../support/processes/cluster.ts';
import { callCli } from '../support/processes/in-process-cli.ts';
import { until } from '../support/until.ts';
import { taskCluster, untilState } from './support.ts';

test(
  'flotilla task starts, lists, shows, signals, waits for, cancels and retries runs',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const client = cluster.client();
    const cli = (line: string) => callCli(['task', ...line.split(' '), '-p', String(cluster.node(1).port)]);
    const succeeds = async (line: string) => {
      const { code, stdout, stderr } = await cli(line);
      assert.equal(code, 0, stderr);
      return stdout;
    };
    const fails = async (line: string, exitCode: number, message: RegExp) => {
      const { code, stderr } = await cli(line);
      assert.match(stderr, message);
      assert.equal(code, exitCode);
    };
    await fails('start onboard', 1, /task "onboard" not found/);
    await fails('runs onboard', 1, /task "onboard" not found/);
    const task = client.task(defineTask('onboard', { tenant: () => 'acme' }));
    const stop = new AbortController();
    const handler = async ({ name }, step) => {
      if (name === 'eve') throw new Permanent('blocked\u001b[2J');
      return { name, answer: await step.waitFor('approval') };
    };
    const working = task.work(handler, { signal: stop.signal, onFailure: () => undefined });
    try {
      await until('the worker has joined', async () => /onboard\s+1\s+0\s+0/.test(await succeeds('list')));
      await fails('start onboard -d {"name":"ann"}', 2, /--tenant.*task onboard has tenants/);
      assert.equal(await succeeds('start onboard -d {"name":"ann"} --id ann --tenant acme'), 'ann\n');
      const repeated = await succeeds('start onboard -d {} --id ann --tenant acme --json');
      assert.deepEqual(JSON.parse(repeated), { id: 'ann', isDuplicate: true });
      await untilState(task.get('ann'), 'waiting');
      assert.match(await succeeds('runs onboard --state waiting --tenant acme'), /^ann\s+waiting\s+acme .* approval/m);
      assert.match(
        await succeeds('show onboard ann'),
        /waits for\s+approval.*"name":"ann".*approval\s+waitFor\s+open/s,
      );
      await fails('wait onboard ann --wait 10ms', 4, /it continues/);

      assert.equal(await succeeds('cancel onboard ann'), 'Cancelled run ann\n');
      await fails('wait onboard ann', 1, /RUN_CANCELLED/);
      await fails('signal onboard ann approval', 5, /nothing was sent/);
      await succeeds('retry onboard ann');
      await succeeds('signal onboard ann approval -d false');
      assert.deepEqual(JSON.parse(await succeeds('wait onboard ann')), { name: 'ann', answer: false });
      await fails('cancel onboard ann', 5, /because it has succeeded/);

      await fails('start onboard -d {"name":"eve"} --id eve --tenant acme --wait 1m', 1, /blocked.*RUN_FAILED/);
      assert.ok(!(await succeeds('show onboard eve')).includes('\u001b'));
      const [newest] = JSON.parse(await succeeds('runs onboard --limit 1 --json'));
      const [next] = JSON.parse(await succeeds(`runs onboard --after ${newest.cursor} --json`));
      assert.deepEqual([newest.id, next.id], ['eve', 'ann']);
      await fails('show onboard bob', 1, /has no run "bob"/);
    } finally {
      stop.abort();
      await working;
    }
  }),
);

/** Runs `body` with a task that has a worker, and with a function that calls `flotilla task`. */
function withWorker(name: string, handler, body) {
  return withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const task = cluster.client().task(defineTask(name));
    const cli = (line: string) => callCli(['task', ...line.split(' '), '-p', String(cluster.node(1).port)]);
    const stop = new AbortController();
    const working = task.work(handler, { signal: stop.signal, onFailure: () => undefined });
    try {
      await body(task, cli);
    } finally {
      stop.abort();
      await working;
    }
  });
}

const carrier = { isFixed: false, charged: [] };

async function order(_, step) {
  await step.run('charge', () => void carrier.charged.push(step.id));
  try {
    await step.run('ship', () => carrier.isFixed || Promise.reject(new Permanent('no carrier')));
  } catch (error) {
    await step.run('alert', () => undefined);
    throw error;
  }
}

test(
  'after a catch with a step, flotilla task retry needs --no-restart to continue or --restart to repeat',
  withWorker('order', order, async (task, cli) => {
    for (const [id, flag, charges] of [
      ['kept', '--no-restart', 1],
      ['repeated', '--restart', 2],
    ]) {
      carrier.isFixed = false;
      const run = await task.start(null, { id });
      await untilState(run, 'failed');
      carrier.isFixed = true;
      const refused = await cli(`retry order ${id}`);
      assert.match(refused.stderr, /"alert" started after "ship".*--no-restart.*--restart/s);
      assert.equal(refused.code, 5);
      const { code, stdout, stderr } = await cli(`retry order ${id} ${flag} --json`);
      assert.deepEqual([code, stderr], [0, '']);
      assert.deepEqual(JSON.parse(stdout), { id, restart: flag === '--restart' });
      await run.result();
      assert.deepEqual(carrier.charged.splice(0), new Array(charges).fill(id));
    }
  }),
);

const ROW = { id: 2n ** 63n, stock: new Map([['attic', 2n]]), at: new Date(0) };
const PLAIN_ROW = { id: '9223372036854775808', stock: [['attic', '2']], at: '1970-01-01T00:00:00.000Z' };

async function count(_, step) {
  await step.progress(ROW);
  await step.waitFor('row');
  return await step.run('load', () => ROW);
}

test(
  'flotilla task prints a bigint, a Map and a Date in their stored JSON form',
  withWorker('count', count, async (task, cli) => {
    const printed = async (line: string) => {
      const { code, stdout, stderr } = await cli(line);
      assert.equal(code, 0, stderr);
      return stdout;
    };
    await (await task.start(null, { id: 'a' })).send('row', ROW);
    assert.deepEqual(JSON.parse(await printed('wait count a')), PLAIN_ROW);
    assert.deepEqual(JSON.parse(await printed('wait count a --json')), { id: 'a', output: PLAIN_ROW });
    assert.deepEqual(JSON.parse(await printed('start count --id a --wait 1m')), PLAIN_ROW);
    const shown = JSON.parse(await printed('show count a --json'));
    const [listed] = JSON.parse(await printed('runs count --json'));
    for (const { output, progress, steps, signals } of [shown, listed])
      assert.deepEqual(
        [output, progress, steps[0].result, steps[1].result, signals[0].value],
        new Array(5).fill(PLAIN_ROW),
      );
    const lines = (await printed('show count a')).split('\n');
    assert.deepEqual(
      lines.filter((line) => line.endsWith(JSON.stringify(PLAIN_ROW))).map((line) => line.split(' ')[0]),
      ['progress', 'output', 'row', 'load'],
    );
    assert.match(await printed('runs count'), /^a\s+succeeded/m);
  }),
);

test('the demo has runs in every state', async () => {
  await using kit = await taskCluster();
  const stop = new AbortController();
  try {
    await startDemoTasks(kit.client, (error) => assert.ok(stop.signal.aborted, String(error)), stop.signal);
    const tasks = ['demo-onboard', 'demo-read'].map((name) => kit.client.task(defineTask(name)));
    for (const state of RUN_STATES) {
      const count = async () => (await Promise.all(tasks.map((task) => task.list({ state })))).flat().length;
      await until(`two runs are ${state}`, async () => (await count()) >= 2);
    }
  } finally {
    stop.abort();
  }
});

test(
  'flotilla task signal queues messages and starts their run, and flotilla task progress follows it',
  withEmbeddedCluster({ nodes: 1 }, async (cluster) => {
    const cli = (line: string) => callCli(['task', ...line.split(' '), '-p', String(cluster.node(1).port)]);
    const stop = new AbortController();
    const handler = async (turn, step) => {
      const text = await step.waitFor('message');
      await step.progress({ turn, text });
      return text === 'bye' ? turn : step.restart(turn + 1);
    };
    const working = cluster.client().task(defineTask('chat')).work(handler, { signal: stop.signal });
    try {
      await until('the worker has joined', async () => /chat\s+1/.test((await cli('list')).stdout));
      assert.match((await cli('signal chat ann message --start 1')).stderr, /--id/);
      for (const text of ['hi', 'hi', 'bye'])
        assert.equal((await cli(`signal chat ann message -d "${text}" --id ${text} --start 1`)).code, 0);
      assert.equal((await cli('progress chat ann')).stdout, '{"turn":1,"text":"hi"}\n{"turn":2,"text":"bye"}\n');
      const [first, second] = (await cli('progress chat ann --json')).stdout.trim().split('\n');
      assert.equal((await cli(`progress chat ann --json --after ${JSON.parse(first).cursor}`)).stdout, `${second}\n`);
      assert.match((await cli('show chat ann')).stdout, /restarts\s+1\n/);
      assert.match((await cli('signal chat ann message --id late')).stderr, /run ann has ended \(/);
    } finally {
      stop.abort();
      await working;
    }
  }),
);
