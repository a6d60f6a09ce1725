/** Random workflows under the random faults of model-faults.ts, with signals, cancellations, retries and erasures. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { defineTask, Permanent, StepFailed } from '../../src/client/index.ts';
import { startTestCluster } from '../support/in-memory.ts';
import { until } from '../support/until.ts';
import { currentAttempt } from './interruptible.ts';
import { Families } from './model-families.ts';
import { ALL, FaultModel } from './model-faults.ts';
import { History, type StepCall } from './model-history.ts';

const MAX_AGE_MS = 120_000;
const RUNS_PER_ROUND = 5;
/** A run with such a result needs a base. */
const LARGE_LENGTH = 17_000;
const SIGNALS = ['a', 'b'];
const FLOW = defineTask('flow', { backoffMs: 5000 });
const PART = defineTask('part', { backoffMs: 5000 });

/** The steps of one stage run in parallel. A step exists from the release `since` until the release `until`. */
type Plan = { readonly label: string; readonly stages: readonly object[][]; readonly throws: boolean };

class Model extends FaultModel {
  private readonly histories = new Map<string, History>();
  private readonly families = new Families(this.histories, MAX_AGE_MS);
  private readonly calls: (StepCall & { namespace: string })[] = [];
  /** By namespace, the run that the model has started, also for its children. */
  private readonly roots = new Map<string, string>();
  private readonly ids: string[] = [];
  private readonly accepted: { id: string; value: string }[] = [];
  /** By run, an event id that none of its events may follow. */
  private readonly erased = new Map<string, string>();
  private readonly tagged: { id: string; root: string; type: string }[] = [];
  private release = 0;
  private lastSeenId = '';

  private plan(label: string, isChild = false): Plan {
    const signals = isChild ? [] : [...SIGNALS];
    const newStep = (name: string) => {
      const kind = this.pick(['run', 'run', 'sleep', ...(isChild ? [] : ['waitFor', 'waitFor', 'map', 'map'])]);
      const releases = this.pick([{}, {}, {}, { since: this.release + 1 }, { until: this.release + 1 }]);
      const ms = this.pick([0, 20_000, 20_000, isChild ? 70_000 : 1.5 * MAX_AGE_MS]);
      if (kind === 'waitFor' && signals.length > 0) return { kind, name: signals.pop(), ms: this.pick([0, ms, null]) };
      if (kind === 'sleep') return { kind, name, ms, ...releases };
      const fails = this.pick([0, 0, 0, 0, 1, 'first']);
      const length = this.pick([0, 0, LARGE_LENGTH]);
      if (kind !== 'map') return { kind: 'run', name, fails, length, hasDate: this.below(3) === 0, ...releases };
      const inputs = Array.from({ length: 1 + this.below(3) }, (_, at) => this.plan(`${label}/${name}/${at}`, true));
      return { kind, name, inputs, ...releases };
    };
    const stages = Array.from({ length: this.below(isChild ? 3 : 5) }, (_, stage) =>
      Array.from({ length: this.pick([1, 1, 2]) }, (_, at) => newStep(`${stage}.${at}`)),
    );
    return { label, stages, throws: this.below(8) === 0 };
  }

  private async handle(release: number, { label, stages, throws }: Plan, step) {
    const seen = {};
    const attempt = currentAttempt.getStore();
    const call = ({ name, fails, length, hasDate }, { idempotencyKey: key, attempt: number }) => {
      this.calls.push({ namespace: attempt.namespace, name, key, claimId: attempt.claimId });
      if (fails === 'first' && this.count(`calls of ${label} ${name}`) === 1) throw new Permanent('planned');
      if (number <= fails) throw new Error('planned');
      return { key, call: this.count('step calls'), text: '~'.repeat(length), ...(hasDate && { at: new Date(0) }) };
    };
    const run = async (each) => {
      const result = await step.run(each.name, (context) => call(each, context));
      if (result.at instanceof Date !== each.hasDate) this.violations.push(`${label} got the date ${result.at}`);
      return result.call;
    };
    const begin = async (each) => {
      const { kind, name, ms, inputs } = each;
      if (kind === 'run') seen[name] = await run(each);
      else if (kind === 'sleep') await step.sleep(name, ms);
      else if (kind === 'waitFor') seen[name] = await step.waitFor(name, { timeoutMs: ms ?? undefined });
      else {
        const labels = (await step.map(name, PART, inputs)).map((output) => output.label);
        if (String(labels) !== String(inputs.map((input) => input.label)))
          this.violations.push(`${label} got the outputs of ${labels}`);
      }
    };
    for (const stage of stages) {
      const steps = stage.filter(({ since = 0, until = Infinity }) => since <= release && release < until);
      await Promise.all(steps.map(begin)).catch((error) => {
        if (!(error instanceof StepFailed)) this.violations.push(`${label} caught ${error}`);
        throw error;
      });
    }
    if (throws && step.attempt === 1) throw new Error('planned');
    return { label, seen };
  }

  protected work(client, options): Promise<unknown> {
    const { release } = this;
    const handler = (plan, step) => this.handle(release, plan, step);
    return Promise.all([FLOW, PART].map((task) => client.task(task).work(handler, options)));
  }

  protected async operateOn(namespace: string): Promise<void> {
    const root = this.roots.get(namespace);
    if (root !== undefined) await this.operate(root);
  }

  private operate(id: string): Promise<void> {
    const run = this.client.task(FLOW).get(id);
    const send = () => this.send(id, this.pick(SIGNALS));
    const cancel = async () => (await run.cancel()) === 'cancelled' && this.count('cancellations');
    const restart = this.pick([undefined, undefined, false, true]);
    const retry = () => run.retry({ restart }).then(() => this.count('retries'));
    const both = () => cancel().then(retry);
    const operation = this.pick([send, send, send, send, send, cancel, retry, retry, both, () => this.erase(id)]);
    return this.perform(id, operation);
  }

  private async send(id: string, name: string): Promise<void> {
    const value = `value ${this.count('signals')}`;
    if (await this.client.task(FLOW).get(id).send(name, value)) this.accepted.push({ id, value });
  }

  private async erase(id: string): Promise<void> {
    if (this.erased.has(id)) return;
    this.erased.set(id, 'unfinished');
    await this.eraseRun(id);
    this.erased.set(id, (await this.client.produce({ namespace: '/marks' })).id);
  }

  private async observe(signal: AbortSignal): Promise<void> {
    for await (const event of this.client.tail({ glob: [ALL, '/marks'], signal })) {
      const { id, namespace, type } = event;
      const root = event.tags.find((tag) => tag.startsWith('run:'))?.slice('run:'.length);
      this.lastSeenId = id;
      if (root !== undefined) this.tagged.push({ id, root, type });
      if (root !== undefined) this.roots.set(namespace, root);
      if (type === 'base') this.count('bases');
      if (namespace === '/marks') continue;
      this.histories.getOrInsertComputed(namespace, () => new History()).add(event);
      this.families.add(event);
    }
  }

  private async catchUp(): Promise<void> {
    const { id } = await this.client.produce({ namespace: '/marks' });
    await until('the model has seen all events', () => this.lastSeenId >= id, { everyMs: 1 });
  }

  private async round(round: number): Promise<void> {
    const { cluster } = this;
    const starts = Array.from({ length: RUNS_PER_ROUND }, (_, at) => {
      const id = `${round}-${at}`;
      this.ids.push(id);
      this.roots.set(`/_tasks/flow/${id}`, id);
      const options = { id, tags: [`run:${id}`], delayMs: this.pick([0, 0, 0, 30_000]) };
      return this.client.task(FLOW).start(this.plan(id), options);
    });
    await Promise.all(starts);
    const operations = Array.from({ length: 4 }, () => this.operate(this.pick(this.ids)));
    await sleep(this.below(20));
    if (round % 3 === 0) await cluster.restart(cluster.leader());
    else if (round % 3 === 1) {
      this.release++;
      await this.workers.shift()?.();
      this.startWorker();
    } else {
      await Promise.all(this.workers.splice(0).map((stop) => stop()));
      await this.catchUp();
      await cluster.advanceTime(this.pick([0.5, 2]) * MAX_AGE_MS);
      operations.push(this.operate(this.pick(this.ids)), this.operate(this.pick(this.ids)));
      this.startWorker();
      this.startWorker();
    }
    await Promise.all(operations);
    await cluster.advanceTime(this.pick([1000, 25_000, 50_000]));
  }

  /** A run moves between timers and jobs by appending, so these reads agree only if nothing is appended meanwhile. */
  private async isIdle(): Promise<boolean> {
    const { id } = await this.client.produce({ namespace: '/marks' });
    const groups = await Promise.all(['task.flow', 'task.part'].map((name) => this.client.group(name).info()));
    const timers = await Array.fromAsync(this.client.scheduled());
    const later = await Array.fromAsync(this.client.read({ glob: [ALL, `/$due${ALL}`], startAfter: id, limit: 1 }));
    const isEmpty = groups.every(({ backlog, backlogComplete, parked }) => backlogComplete && backlog + parked === 0);
    return isEmpty && timers.length + later.length === 0;
  }

  /** Ends the faults, and gives every run the signals and the time that it needs. */
  private async finish(): Promise<void> {
    await this.endFaults();
    for (const id of this.ids)
      for (const name of SIGNALS) await this.send(id, name).catch((error) => assert.equal(error.code, 'NOT_FOUND'));
    for (let left = 20; left > 0 && !(await this.isIdle()); left--) await this.cluster.advanceTime(MAX_AGE_MS);
    if (!(await this.isIdle())) this.violations.push('a timer or an unfinished job is left');
    await this.catchUp();
  }

  private check(): void {
    for (const call of this.calls) this.histories.get(call.namespace)?.checkCall(call);
    for (const { id, root, type } of this.tagged)
      if (id > (this.erased.get(root) ?? id)) this.violations.push(`${type} ${id} follows the erasure of ${root}`);
    for (const id of this.ids)
      if (!this.erased.has(id) && !this.histories.has(`/_tasks/flow/${id}`)) this.violations.push(`${id} is lost`);
    for (const { id, value } of this.accepted)
      if (!this.erased.has(id) && !this.histories.get(`/_tasks/flow/${id}`)?.lines.join().includes(`"${value}"`))
        this.violations.push(`${value} for ${id} is lost`);
    for (const [namespace, history] of this.histories) {
      const root = this.roots.get(namespace);
      if (root === undefined || this.erased.has(root)) continue;
      const found = [...history.violations, ...violationsOfEnd(history)];
      this.count(history.record?.outcome.state);
      if (found.length > 0) this.violations.push(`${namespace}: ${found.join('; ')}\n${history.lines.join('\n')}`);
    }
    this.counts['reopened children'] = this.families.reopenings;
    assert.ok(this.violations.length === 0, this.violations.join('\n\n'));
  }

  async run(rounds: number): Promise<void> {
    const stopped = new AbortController();
    await this.client.setStream({ maxAgeMs: MAX_AGE_MS });
    const observing = this.observe(stopped.signal).catch((error) => {
      if (!stopped.signal.aborted) this.violations.push(`the model could not follow the stream: ${error}`);
    });
    try {
      this.startWorker();
      this.startWorker();
      for (let round = 0; round < rounds; round++) await this.round(round);
      await this.finish();
      this.check();
      const [oldest] = await Array.fromAsync(this.client.read({ glob: ALL, limit: 1 }));
      assert.ok(oldest === undefined || oldest.id > this.tagged[0].id, 'retention has deleted no event');
    } finally {
      stopped.abort();
      await Promise.all([observing, ...this.workers.map((stop) => stop())]);
    }
  }
}

function violationsOfEnd({ state, record, signals }: History): string[] {
  if (state !== 'ended') return ['has no end'];
  const { error, output } = record.outcome;
  const input = JSON.stringify(record.input);
  // A handler that has thrown fails if the next release leaves its path.
  const isRerouted =
    error?.message.includes('takes a path without it') && /"throws":true/.test(input) && /"(since|until)":/.test(input);
  // Families has checked that the child had expired.
  const isExpected = error?.message.endsWith('planned') || error?.code === 'NOT_FOUND' || isRerouted;
  if (error !== undefined && !isExpected) return [`failed with ${error.message}`];
  return record.steps.flatMap(({ name, kind, value }) => {
    // The last release may have removed the step.
    if (output === undefined || (kind !== 'waitFor' && !(name in output.seen))) return [];
    const expected = kind === 'waitFor' ? value && signals.get(name) : value.call;
    return output.seen[name] === expected ? [] : [`the handler saw ${output.seen[name]} for ${name}`];
  });
}

/** Rejects with the violations, and the events of their runs. Otherwise returns what has happened. */
export async function runModel(seed: number, rounds = 6): Promise<string> {
  await using cluster = await startTestCluster({ nodes: 3 });
  const model = new Model(cluster, seed);
  await model.run(rounds);
  return model.summary();
}
