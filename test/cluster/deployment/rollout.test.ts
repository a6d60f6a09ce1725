/** Runs the chart's rollout Job against real nodes. The test acts as the StatefulSet controller and the kubelet. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { rmSync } from 'node:fs';
import { test } from 'node:test';
import { FlotillaClient } from '../../../src/client/index.js';
import { type CommandProcess, killCommands } from '../../support/processes/command-process.js';
import { freePort } from '../../support/processes/free-ports.js';
import { getOverTls, TestKey } from '../../support/processes/secure-cluster.js';
import { until } from '../../support/until.js';
import { addressOf, createPod, podFolder, render } from './chart.js';
import { serveKubernetesApi } from './kubernetes-api.js';

const ROLLOUT_TIMEOUT_MS = 600_000;
const STREAMS = ['default', 'orders'];

class Pod {
  revision = 'old';
  uid = randomUUID();
  isTerminating = false;
  isSchedulable = true;

  constructor(name, run) {
    this.name = name;
    this.run = run;
  }

  get isRunning() {
    return this.node !== undefined && this.node.exit === undefined;
  }

  start() {
    if (this.isSchedulable) this.node = this.run();
  }

  async stop() {
    this.node?.kill('SIGTERM');
    await this.node?.ended;
  }

  async replace() {
    this.isTerminating = true;
    await this.stop();
    Object.assign(this, { revision: 'new', uid: randomUUID(), isTerminating: false });
    this.start();
  }
}

/** Appends to each stream without a pause. `stop` resolves with the number of acknowledged events per stream. */
function startLoad(client) {
  let isStopped = false;
  const counts = STREAMS.map(() => 0);
  const writers = STREAMS.map(async (stream, at) => {
    await using producer = client.forStream(stream);
    for (; !isStopped; counts[at]++) await producer.produce({ namespace: '/load', data: String(counts[at]) });
  });
  const ended = Promise.allSettled(writers);
  const stop = async () => {
    isStopped = true;
    return (await ended).map(({ status, reason }, at) => (status === 'fulfilled' ? counts[at] : reason));
  };
  return { counts, stop };
}

test('a rollout under load waits for a node that is down, and never stops a second one', async (context) => {
  const folder = podFolder();
  const key = new TestKey(folder, 'secret');
  const port = await freePort();
  const chart = await render(`ports.grpc=${port},ports.http=${port + 1000}`);
  const { StatefulSet, Job, ConfigMap } = chart;
  assert.equal(StatefulSet.spec.updateStrategy.type, 'OnDelete');
  const pods = [0, 1, 2]
    .map((ordinal) => `${StatefulSet.metadata.name}-${ordinal}`)
    .map((name) => new Pod(name, createPod(folder, name, StatefulSet.spec.template.spec, key)));
  const hosts = pods.map((_, ordinal) => `${addressOf(ordinal)}:${port}`);
  const client = new FlotillaClient({ hosts, ca: key.ca, identity: key.identity });
  const readyz = (pod) =>
    getOverTls(`https://${addressOf(pod.name.at(-1))}:${port + 1000}/readyz`, [key.ca]).then(
      ({ status }) => status,
      String,
    );
  const removals = [];
  const replacements = [];
  const onRemove = (pod, how) => {
    const others = pods.filter((other) => other !== pod);
    const isMajorityUp = others.every(({ isRunning, isTerminating }) => isRunning && !isTerminating);
    pod.isTerminating = true;
    replacements.push(
      Promise.all(others.map(readyz)).then((statuses) => {
        removals.push([pod.name.at(-1), how, isMajorityUp, ...statuses]);
        return pod.replace();
      }),
    );
  };
  const api = await serveKubernetesApi(chart, { pods, revision: 'new', onRemove });
  const added = { env: api.env, files: { script: ConfigMap.data, account: api.files } };
  let job: CommandProcess | undefined;
  let load: ReturnType<typeof startLoad> | undefined;
  context.after(async () => {
    job?.kill('SIGTERM');
    await job?.ended;
    await Promise.all([client.close(), load?.stop(), ...replacements]);
    await Promise.all(pods.map((pod) => pod.stop()));
    await killCommands();
    api.close();
    rmSync(folder, { recursive: true });
  });

  for (const pod of pods) pod.start();
  for (const pod of pods) await until(`${pod.name} is ready`, async () => (await readyz(pod)) === 200);
  await client.createStream('orders');
  load = startLoad(client);
  const [down] = pods;
  down.isSchedulable = false;
  await down.stop();

  job = createPod(folder, 'rollout', Job.spec.template.spec, key, added)();
  await job.waitForOutput(/waiting until ready: shop-flotilla-0/);
  const backlog = load.counts.map((count) => count + 50);
  await until('the other nodes accept events', () => load.counts.every((count, at) => count > backlog[at]));
  assert.deepEqual(removals, [['0', 'deleted', true, 200, 200]]);

  down.isSchedulable = true;
  down.start();
  const { code, stdout, stderr } = await job.result(ROLLOUT_TIMEOUT_MS);
  assert.equal(code, 0, stdout + stderr);
  await Promise.all(replacements);
  assert.deepEqual(api.failures, []);
  assert.deepEqual(
    removals.slice(1),
    [
      ['2', 'evicted', true, 200, 200],
      ['1', 'evicted', true, 200, 200],
    ],
    stdout,
  );

  const acknowledged = await load.stop();
  for (const [at, stream] of STREAMS.entries()) {
    await using reader = client.forStream(stream);
    let count = 0;
    for await (const event of reader.read({ glob: '/load' })) assert.equal(event.text(), String(count++));
    assert.equal(count, acknowledged[at], stream);
  }
});
