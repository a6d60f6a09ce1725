import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { defineTask } from '../../../src/client/index.ts';
import { withReadyCluster } from '../../support/processes/cluster.ts';
import { scaled } from '../../support/scale.ts';
import { until } from '../../support/until.ts';
import { reaches } from './jobs.ts';

const FIXTURE = fileURLToPath(new URL('deployed-worker-fixture.ts', import.meta.url));
const RUNS = 1000;
const DEPLOYMENTS = 10;
/** In a soak run, each worker has a slot for every run, and all runs are open at every deployment. */
const CONCURRENCY = scaled(100, RUNS);
const FREE_CALLS = scaled(150, 0);
/** A worker calls at most `FREE_CALLS + CONCURRENCY` steps, so these outlast the deployments. */
const STEPS = scaled(4, DEPLOYMENTS + 1);
/** A worker is replaced once it holds this many steps. Its other runs are then being loaded, claimed or recorded. */
const HELD_STEPS = CONCURRENCY / 4;

function spawnWorker(context, hosts: string, freeCalls: number) {
  const child = spawn(process.execPath, [FIXTURE, hosts, String(CONCURRENCY), String(freeCalls)], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  context.after(() => child.kill('SIGKILL'));
  const lines = [];
  createInterface(child.stdout).on('line', (line) => lines.push(JSON.parse(line)));
  return { child, lines, closed: once(child, 'close') };
}

test(
  'ten deployments with SIGTERM under 1,000 running workflows repeat no step',
  withReadyCluster({}, async (cluster, context) => {
    const client = cluster.client();
    const hosts = cluster.nodes.map(({ address }) => address).join(',');
    const workers = [spawnWorker(context, hosts, FREE_CALLS)];
    const task = client.task(defineTask('order'));
    await client.append(Array.from({ length: RUNS }, (_, id) => task.draft(STEPS, { id: String(id) })));
    workers[0].child.stdin.end();
    for (let number = 1; number <= DEPLOYMENTS; number++) {
      const old = workers[number - 1];
      const next = spawnWorker(context, hosts, number < DEPLOYMENTS ? FREE_CALLS : Infinity);
      workers.push(next);
      const isBusy = () => old.lines.filter(({ isHeld }) => isHeld).length >= HELD_STEPS;
      await until(`the worker before deployment ${number} is in its steps`, isBusy, { everyMs: 5 });
      old.child.kill('SIGTERM');
      next.child.stdin.end();
      assert.deepEqual(await old.closed, [0, null]);
      const { running } = old.lines.at(-1);
      assert.ok(running !== undefined, `a step started after the SIGTERM of deployment ${number}`);
      assert.ok(running >= HELD_STEPS, `deployment ${number} met only ${running} running steps`);
    }
    await reaches(client.group('task.order'), { backlog: 0, backlogComplete: true, parked: 0 });
    const last = workers[DEPLOYMENTS];
    last.child.kill('SIGTERM');
    assert.deepEqual(await last.closed, [0, null]);

    const calls = workers.flatMap(({ child, lines }) => lines.map((line) => ({ ...line, pid: child.pid })));
    const callsByRun = Map.groupBy(calls, ({ id }) => id);
    const runs = await task.list({ state: 'succeeded', limit: RUNS });
    assert.equal(runs.length, RUNS);
    for (const { id, output, errors } of runs) {
      const called = callsByRun.get(id).map(({ index, pid }) => [index, pid]);
      assert.equal(output.length, STEPS);
      assert.deepEqual({ id, called, errors }, { id, called: [...output.entries()], errors: [] });
    }
  }),
);
