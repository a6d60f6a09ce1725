/** Installs the chart with Helm on a real API server. The pods are local processes; see kubelet.ts. */
import assert from 'node:assert/strict';
import { chmodSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { OLDEST_SUPPORTED } from '../../../src/base/index.ts';
import { FlotillaClient } from '../../../src/client/index.ts';
import { VERSION } from '../../../src/node/version.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { getOverTls } from '../../support/processes/secure-cluster.ts';
import { until } from '../../support/until.ts';
import { LAST_RELEASE, releaseBuild } from '../compat/release-build.ts';
import { addressOf, CHART } from './chart.ts';
import { ControlPlane } from './control-plane.ts';
import { Kubelet } from './kubelet.ts';

/** Longer than Helm's own timeout, whose message says more. */
const COMMAND_TIMEOUT_MS = 360_000;
const STREAMS = ['default', 'orders'];
const INSTALL = 'helm install flotilla cluster-examples/helm --wait';
const UPGRADE = 'helm upgrade flotilla cluster-examples/helm --reuse-values';

const api = new ControlPlane();
after(() => api.stop());
await api.start();
await api.call('POST', '/apis/storage.k8s.io/v1/storageclasses', {
  metadata: { name: 'standard', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
  provisioner: 'example.com/none',
  allowVolumeExpansion: true,
});

/** Creates a namespace with the restricted pod security level. `ports` has the option that sets free ports. */
async function setUp(context: TestContext, name: string, commands?: Record<string, string>) {
  const labels = { 'pod-security.kubernetes.io/enforce': 'restricted' };
  await api.call('POST', '/api/v1/namespaces', { metadata: { name, labels } });
  const kubelet = new Kubelet(api, name, commands);
  const port = await freePort();
  const client = new FlotillaClient({
    hosts: [0, 1, 2].map((ordinal) => `${addressOf(ordinal)}:${port}`),
    ca: kubelet.key.ca,
    identity: kubelet.key.identity,
  });
  context.after(async () => {
    await client.close();
    await kubelet.stop();
    const refused = api.requestsFrom(name).filter(({ responseStatus }) => responseStatus.code === 403);
    assert.deepEqual(refused, [], 'the Role allows every request of the rollout');
  });
  const attempt = (script: string) => api.shell(name, script).result(COMMAND_TIMEOUT_MS);
  const run = async (script: string) => {
    const { code, stdout, stderr } = await attempt(script);
    assert.equal(code, 0, `${script}\n${stdout}${stderr}\n${kubelet.logs}`);
    return stdout;
  };
  const nodes = async () => {
    const { items } = await api.call('GET', `/api/v1/namespaces/${name}/pods`);
    return items.filter(({ metadata }) => metadata.labels['app.kubernetes.io/component'] === 'node');
  };
  const assertReady = async (count: number, tag: string) => {
    const isReady = ({ type, status }) => type === 'Ready' && status === 'True';
    const found = (await nodes()).map(({ spec, status }) => [
      spec.containers[0].image,
      status.conditions.some(isReady),
    ]);
    assert.deepEqual(found, new Array(count).fill([`flotilla:${tag}`, true]));
    assert.equal((await Array.fromAsync(client.read({ glob: '/kept' }))).length, 1);
  };
  const ports = `--set ports.grpc=${port},ports.http=${port + 1000}`;
  return { kubelet, client, port, ports, attempt, run, nodes, assertReady };
}

function blockOfReadme(words: string): string {
  const blocks = [...readFileSync(join(CHART, 'README.md'), 'utf8').matchAll(/^```\w+\n(.*?)^```/gms)];
  return blocks.find(([, text]) => text.includes(words))[1];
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

test('under a quota, a release installs, backs up, upgrades, rolls back, grows and resizes', async (context) => {
  const { client, ports, attempt, run, nodes, assertReady } = await setUp(context, 'quota');
  await run('kubectl create quota q --hard=requests.cpu=20,requests.memory=40Gi,limits.memory=40Gi');
  await run("kubectl wait quota/q --for=jsonpath='{.status.used.limits\\.memory}'=0 --timeout=2m");
  await run('kubectl wait serviceaccount/default --for=create --timeout=2m');
  const maintenance = (values: string) =>
    `helm template flotilla cluster-examples/helm --set maintenance.actor=1 -s templates/maintenance.yaml ${values}` +
    ' | kubectl create --dry-run=server -f -';
  assert.match((await attempt(maintenance(''))).stderr, /failed quota/);
  assert.match((await attempt('kubectl run plain --image=none --dry-run=server')).stderr, /violates PodSecurity/);
  const values = `VALUES='${blockOfReadme('jobResources:')}'; echo "$VALUES" |`;
  await run(`${values} ${maintenance('-f -')}`);

  await run(`${values} ${INSTALL} ${ports} -f - --set backup.enabled=true --wait-for-jobs`);
  await client.produce({ namespace: '/kept' });
  await assertReady(3, VERSION);
  await run('kubectl create job now --from=cronjob/flotilla-backup');
  await run('kubectl wait job/now --for=condition=complete --timeout=2m');

  await run(`${UPGRADE} --set image.tag=next`);
  await assertReady(3, 'next');
  await run('helm rollback flotilla');
  await assertReady(3, VERSION);

  await run(`${UPGRADE} --set replicas=5`);
  await assertReady(5, VERSION);
  assert.equal((await client.stream()).replicas.filter(({ voter }) => voter).length, 5);

  const uids = async () => (await nodes()).map(({ metadata }) => metadata.uid);
  const before = await uids();
  const sizes = async (kind: string, path: string) =>
    await run(`kubectl get ${kind} -o jsonpath='{.items[*]${path}.spec.resources.requests.storage}'`);
  await run(`${UPGRADE} --set storage.size=20Gi 2>&1 | grep 'updates to statefulset spec'`);
  await run(blockOfReadme('--cascade=orphan'));
  assert.equal(await sizes('pvc -l app.kubernetes.io/component=node', ''), '20Gi 20Gi 20Gi 20Gi 20Gi');
  assert.equal(await sizes('statefulset', '.spec.volumeClaimTemplates[0]'), '20Gi');
  await run('kubectl delete statefulset flotilla --cascade=orphan; helm rollback flotilla 4');
  assert.deepEqual(await uids(), before, 'no pod was replaced');
  await assertReady(5, VERSION);
});

test('the last release upgrades with its values, first the chart and then the image', async (context) => {
  const release = OLDEST_SUPPORTED.release;
  // The checkout has the same version until the next one is set.
  const releasedTag = `${release}-released`;
  const released = await releaseBuild(LAST_RELEASE);
  // The pods run as another user.
  chmodSync(released, 0o755);
  const commands = { [`flotilla:${releasedTag}`]: join(released, 'cli/flotilla.cjs') };
  const { kubelet, client, ports, run, assertReady } = await setUp(context, 'released', commands);
  const assertRuns = async (version: string, tag = version) => {
    await assertReady(1, tag);
    assert.ok(kubelet.pod('flotilla-0').command.stdout.includes(`"version":"${version}"`));
  };
  const values = `replicas=1,backup.enabled=true,image.tag=${releasedTag}`;
  await run(`helm install flotilla '${released}/cluster-examples/helm' --wait ${ports} --set ${values}`);
  await client.produce({ namespace: '/kept' });
  const { uid } = kubelet.pod('flotilla-0');

  await run(UPGRADE);
  assert.equal(kubelet.pod('flotilla-0').uid, uid, 'an unchanged pod is not replaced');
  await assertRuns(release, releasedTag);
  await run(`${UPGRADE} --set image.tag=${VERSION}`);
  await assertRuns(VERSION);
});

test('a rollout under load waits for a node that is down, and never stops a second one', async (context) => {
  const { kubelet, client, port, ports, run } = await setUp(context, 'load');
  await run(`${INSTALL} ${ports}`);
  const names = [0, 1, 2].map((ordinal) => `flotilla-${ordinal}`);
  const uids = names.map((name) => kubelet.pod(name).uid);
  const readyz = (name: string) =>
    getOverTls(`https://${addressOf(name.at(-1))}:${port + 1000}/readyz`, [kubelet.key.ca]).then(
      ({ status }) => status,
      String,
    );
  const others = [];
  kubelet.beforeStop = async (name) => {
    if (!names.includes(name)) return;
    const rest = names.filter((other) => other !== name);
    const areUp = rest.every((other) => kubelet.pod(other).removed === undefined);
    others.push([name, areUp, ...(await Promise.all(rest.map(readyz)))]);
  };
  const removals = () =>
    api
      .requestsFrom('load')
      .filter(({ verb }) => verb !== 'get' && verb !== 'list')
      .map(({ objectRef: { name, subresource }, verb, requestObject }) => [
        name,
        subresource ?? verb,
        (requestObject.deleteOptions ?? requestObject).preconditions.uid,
      ]);

  await client.createStream('orders');
  const load = startLoad(client);
  context.after(load.stop);
  await kubelet.hold('flotilla-0');
  const upgraded = run(`${UPGRADE} --set podAnnotations.restart=now`);
  const isWaiting = () => kubelet.pod('flotilla-rollout').command?.stdout.includes('waiting until ready: flotilla-0');
  const installing = kubelet.pod('flotilla-rollout');
  await until('the rollout waits', () => kubelet.pod('flotilla-rollout') !== installing && isWaiting());
  const backlog = load.counts.map((count) => count + 50);
  await until('the other nodes accept events', () => load.counts.every((count, at) => count > backlog[at]));
  assert.deepEqual(removals(), [['flotilla-0', 'delete', uids[0]]]);

  // From here on, only the rollout's own check protects the majority.
  await run('kubectl delete poddisruptionbudget flotilla');
  kubelet.hasProbes = false;
  kubelet.held.clear();
  await upgraded;
  assert.deepEqual(removals().slice(1), [
    ['flotilla-2', 'eviction', uids[2]],
    ['flotilla-1', 'eviction', uids[1]],
  ]);
  assert.deepEqual(
    others,
    [0, 2, 1].map((ordinal) => [names[ordinal], true, 200, 200]),
  );

  const acknowledged = await load.stop();
  for (const [at, stream] of STREAMS.entries()) {
    await using reader = client.forStream(stream);
    let count = 0;
    for await (const event of reader.read({ glob: '/load' })) assert.equal(event.text(), String(count++));
    assert.equal(count, acknowledged[at], stream);
  }
});
