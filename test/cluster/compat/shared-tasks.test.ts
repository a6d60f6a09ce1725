/** Workers and clients of the last release and of this checkout share the runs of a task that uses no new feature. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../support/until.ts';
import { reaches } from '../workers/jobs.ts';
import { type Release, withBothReleases } from './task-releases.ts';

const OUTPUT = ['reserve', 'yes', 'flaky', ['a', 'b'], 'ship', ['c', 'broken'], 'bill'];
const OTHER = { old: 'new', new: 'old' } as const;

/** A workflow that waits in every way, and fails permanently twice: in its own step `ship`, and in a child. */
class Workflow {
  readonly calls: { run: string; name: string; key: string }[] = [];
  private readonly releases: Record<string, Release>;
  private readonly failed = new Set<string>();

  constructor(releases) {
    this.releases = releases;
  }

  /** Returns true only the first time. */
  private fails(what: string): boolean {
    const isFirst = !this.failed.has(what);
    this.failed.add(what);
    return isFirst;
  }

  private step(step, run: string, name: string, error?: Error): Promise<string> {
    return step.run(name, ({ idempotencyKey: key }) => {
      this.calls.push({ run, name, key });
      if (error !== undefined && this.fails(`${run} ${name}`)) throw error;
      return name;
    });
  }

  readonly flow = async (run: string, step, { module, tasks }: Release) => {
    const map = (name: string, parts: string[]) =>
      step.map(
        name,
        tasks.part,
        parts.map((part) => ({ run, part })),
      );
    const output = [await this.step(step, run, 'reserve')];
    await step.sleep('pause', 50);
    output.push(await step.waitFor('approval'));
    output.push(await this.step(step, run, 'flaky', new Error('planned')));
    output.push(await map('pack', ['a', 'b']));
    if (this.fails(`${run} handler`)) throw new Error('planned');
    await step.waitFor('unanswered', { timeoutMs: 50 });
    output.push(await this.step(step, run, 'ship', new module.Permanent('planned')));
    output.push(await map('label', ['c', 'broken']));
    return [...output, await this.step(step, run, 'bill')];
  };

  readonly part = async ({ run, part }, step, { module }: Release) => {
    await this.step(step, run, `prepare ${part}`);
    await step.sleep('dry', 20);
    if (part !== 'broken') return await this.step(step, run, part);
    // An old parent would cancel the sibling, perhaps in a step, which a retry may then repeat.
    await until('the sibling has succeeded', async () => {
      const { steps } = await this.releases.new.task('flow').get(run).info();
      return steps.find(({ name }) => name === 'label').children.succeeded === 1;
    });
    return await this.step(step, run, part, new module.Permanent('planned'));
  };

  /** Gives a run the signal or the retry that it needs, and returns whether it has succeeded. */
  async attend(id: string, operator: Release): Promise<boolean> {
    const run = operator.task('flow').get(id);
    const { state, error, waitingFor } = await run.info();
    if (state === 'failed') {
      assert.match(error.message, /planned$/);
      await run.retry();
    } else if (waitingFor.includes('approval') && this.fails(`${id} approval`)) {
      assert.equal(await run.send('approval', 'yes'), true);
    }
    return state === 'succeeded';
  }

  /** Only the three planned failures are called twice. An old client's `retry()` replaces the failed child. */
  async assertDoneOnce(id: string, operator: Release): Promise<void> {
    for (const release of Object.values(this.releases))
      assert.deepEqual(await release.task('flow').get(id).result(), OUTPUT);
    const calls = Map.groupBy(
      this.calls.filter(({ run }) => run === id),
      ({ name }) => name,
    );
    const callsByKey = (each) => Array.from(Map.groupBy(each, ({ key }) => key).values(), ({ length }) => length);
    const once = ['reserve', 'prepare a', 'a', 'prepare b', 'b', 'prepare c', 'c', 'bill'];
    assert.deepEqual(Object.fromEntries(calls.entries().map(([name, each]) => [name, callsByKey(each)])), {
      ...Object.fromEntries(once.map((name) => [name, [1]])),
      flaky: [2],
      ship: [2],
      'prepare broken': operator.name === 'old' ? [1, 1] : [1],
      broken: operator.name === 'old' ? [1, 1] : [2],
    });
  }
}

for (const first of ['old', 'new'] as const)
  for (const operator of ['old', 'new'] as const)
    test(
      `a run changes its worker's release at every wait (${first} worker first, ${operator} client)`,
      withBothReleases(async (releases) => {
        const workflow = new Workflow(releases);
        for (const release of Object.values(releases)) release.work('part', workflow.part);
        await releases[operator].task('flow').start('run', { id: 'run' });
        const replays = { old: 0, new: 0 };
        for (let name = first; !(await workflow.attend('run', releases[operator])); name = OTHER[name]) {
          const refusal = await releases[name].takeTurn(workflow.flow);
          if (refusal === undefined) replays[name]++;
          else assert.deepEqual([name, refusal.name], ['old', 'TypeError']);
        }
        await workflow.assertDoneOnce('run', releases[operator]);
        // The start, the signal, the handler's backoff and the first retry each need a replay.
        assert.ok(replays.old >= 2 && replays.new >= 2, JSON.stringify(replays));
      }),
    );

test(
  'workers of both releases compete for the same runs',
  withBothReleases(async (releases) => {
    const workflow = new Workflow(releases);
    const replayedBy = new Set<string>();
    const flow = (input, step, release) => {
      replayedBy.add(release.name);
      return workflow.flow(input, step, release);
    };
    const runs = Array.from({ length: 6 }, (_, at) => [String(at), at % 2 ? releases.old : releases.new] as const);
    // The delay of a job doubles whenever the old worker leaves it to the new one, so the upgrade ends after a few.
    let refusals = 0;
    const onFailure = ({ name }) => {
      if (name === 'TypeError' && ++refusals === 3) void stopOld();
    };
    const stopOld = releases.old.work('flow', flow, { concurrency: 1, onFailure });
    releases.new.work('flow', flow, { concurrency: 1 });
    for (const release of Object.values(releases))
      release.work('part', workflow.part, { concurrency: 2 * runs.length });
    const finish = async ([id, operator]) => {
      await operator.task('flow').start(id, { id });
      await until(`run ${id} has succeeded`, () => workflow.attend(id, operator));
      await workflow.assertDoneOnce(id, operator);
    };
    await Promise.all(runs.map(finish));
    assert.deepEqual(replayedBy, new Set(['old', 'new']));
    for (const name of ['task.flow', 'task.part'])
      await reaches(releases.new.client.group(name), { inFlight: 0, parked: 0 });
  }),
);
