import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse } from 'yaml';
import { VERSION } from '../../../src/node/version.ts';
import { CertificateAuthority, ClusterKey } from '../../../src/security/index.ts';
import { killCommands } from '../../support/processes/command-process.ts';
import { freePort } from '../../support/processes/free-ports.ts';
import { getOverTls, TestKey } from '../../support/processes/secure-cluster.ts';
import { startS3 } from '../../support/s3-servers.ts';
import { until } from '../../support/until.ts';
import { addressOf, CHART, createPod, podFolder, render, SWITCHES_USER } from './chart.ts';
import { outputOf, run, stdoutOf } from './programs.ts';

const BUCKET = 'backup.url=s3://backups/shop,backup.credentialsSecret=bucket,backup.keySecret=key';
const EVERYTHING = 'backup.enabled=true,serviceMonitor.enabled=true';
test('the chart passes helm lint and rejects unknown values', async () => {
  for (const values of ['replicas=1,antiAffinity=preferred,maintenance.actor=1', EVERYTHING])
    await outputOf('helm', 'lint', '--strict', CHART, '--set', values);
  assert.match((await run('helm', 'template', CHART, '--set', 'backup.enable=true')).stderr, /enable/);
  assert.match((await run('helm', 'template', CHART, '--set', 'jobResources.memory=1Gi')).stderr, /memory/);
  assert.equal(parse(readFileSync(join(CHART, 'Chart.yaml'), 'utf8')).appVersion, VERSION);
  assert.deepEqual(Object.keys(await render('rollout.enabled=false')).sort(), [
    'PodDisruptionBudget',
    'Service',
    'StatefulSet',
  ]);
});

test('selectors match the nodes but not the backup job, and unready nodes have DNS names', async () => {
  const { StatefulSet, Service, PodDisruptionBudget, ServiceMonitor, CronJob } = await render(EVERYTHING);
  const { metadata, spec } = StatefulSet.spec.template;
  const [apart] = spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution;
  for (const { matchLabels } of [StatefulSet.spec.selector, PodDisruptionBudget.spec.selector, apart.labelSelector])
    assert.deepEqual(matchLabels, metadata.labels);
  assert.deepEqual(Service.spec.selector, metadata.labels);
  assert.equal(CronJob.spec.jobTemplate.spec.template.metadata.labels['app.kubernetes.io/component'], 'backup');
  assert.deepEqual(ServiceMonitor.spec.selector.matchLabels, Service.metadata.labels);
  assert.deepEqual(
    [Service.metadata.name, Service.spec.clusterIP, Service.spec.publishNotReadyAddresses],
    [StatefulSet.spec.serviceName, 'None', true],
  );
  assert.equal(StatefulSet.spec.podManagementPolicy, 'Parallel');
});

test('the README installs the version of the chart, and names no other image tag', () => {
  const tags = readFileSync(join(CHART, 'README.md'), 'utf8').matchAll(/(?:\$IMAGE:|image\.tag=)"?([^\s"]+)/g);
  assert.deepEqual([...new Set([...tags].map(([, tag]) => tag))], [VERSION, '$VERSION']);
});

test('a pod is not ready, and so does not count for the disruption budget, before its first copy', async () => {
  const { StatefulSet } = await render('replicas=3');
  assert.equal(StatefulSet.spec.template.spec.containers[0].readinessProbe.httpGet.path, '/readyz?joined');
});

test('jobResources applies to every container except the nodes, and may be missing', async () => {
  const limitsOf = async (values) => {
    const all = `${EVERYTHING},maintenance.actor=1,${values}`;
    const [{ StatefulSet, CronJob, Job, Pod }, bind] = [
      await render(`${all},backup.existingClaim=own`),
      await render(`${all},rollout.enabled=false`),
    ];
    const pods = [StatefulSet, CronJob.spec.jobTemplate, Job, bind.Job].map(({ spec }) => spec.template);
    return [...pods, Pod].map(
      ({ spec }) => `${spec.containers[0].name} ${spec.containers[0].resources?.limits.memory}`,
    );
  };
  const expected = (limit) => [
    'flotilla 1Gi',
    ...['backup', 'rollout', 'bind', 'maintenance'].map((name) => `${name} ${limit}`),
  ];
  assert.deepEqual(await limitsOf('jobResources.limits.memory=2Gi'), expected('2Gi'));
  assert.deepEqual(await limitsOf('jobResources=null'), expected(undefined));
});

test('the listen address and the user can be changed for IPv6 and OpenShift', async () => {
  const { StatefulSet, CronJob, Job } = await render(`${EVERYTHING},listenAddress=::,user.fixed=false`);
  assert.equal(StatefulSet.spec.template.spec.containers[0].args[0], '--host=::');
  for (const { spec } of [StatefulSet, CronJob.spec.jobTemplate, Job]) {
    const { runAsUser, runAsGroup, fsGroup, runAsNonRoot } = spec.template.spec.securityContext;
    assert.deepEqual([runAsUser, runAsGroup, fsGroup, runAsNonRoot], [undefined, undefined, undefined, true]);
  }
});

test('a Job binds the backup volume claim during the install, and backups have a deadline', async () => {
  const { Job, CronJob, PersistentVolumeClaim } = await render('backup.enabled=true,rollout.enabled=false');
  assert.equal(Job.metadata.annotations, undefined, 'a hook would run only after the wait for the claim');
  assert.equal(Job.spec.template.spec.volumes[0].persistentVolumeClaim.claimName, PersistentVolumeClaim.metadata.name);
  assert.ok(CronJob.spec.jobTemplate.spec.activeDeadlineSeconds > 0);
});

test('the binding Job gets a new name with a new image, even if the revision stays the same', async () => {
  const nameOf = async (tag) =>
    (await render(`backup.enabled=true,rollout.enabled=false,image.tag=${tag}`)).Job.metadata.name;
  assert.notEqual(await nameOf('a'), await nameOf('b'));
  assert.equal(await nameOf('a'), await nameOf('a'));
});

test('the nodes and the maintenance pod get the credentials and the key of the bucket', async () => {
  const { StatefulSet, Pod } = await render(`${BUCKET},backup.serviceAccountName=uploads,maintenance.actor=1`);
  for (const { containers, volumes, serviceAccountName } of [StatefulSet.spec.template.spec, Pod.spec]) {
    assert.equal(serviceAccountName, 'uploads');
    assert.deepEqual(containers[0].envFrom, [{ secretRef: { name: 'bucket' } }]);
    assert.equal(containers[0].volumeMounts.at(-1).mountPath, '/etc/flotilla-backup');
    assert.equal(volumes.at(-1).secret.secretName, 'key');
  }
  assert.match((await run('helm', 'template', CHART, '--set', 'backup.url=file:///tmp')).stderr, /url/);
});

test("the maintenance pod mounts the actor's volume and is not selected as a node", async () => {
  const { Pod, StatefulSet } = await render('maintenance.actor=2');
  const claim = `${StatefulSet.spec.volumeClaimTemplates[0].metadata.name}-${StatefulSet.metadata.name}-1`;
  assert.equal(Pod.spec.volumes[0].persistentVolumeClaim.claimName, claim);
  assert.equal(Pod.metadata.labels['app.kubernetes.io/component'], 'maintenance');
});

test('under Argo CD, the rollout starts with the StatefulSet instead of waiting for healthy pods', async () => {
  const { annotations } = (await render('replicas=3')).Job.metadata;
  assert.equal(annotations['argocd.argoproj.io/hook'], 'Sync');
  assert.equal(annotations['argocd.argoproj.io/sync-wave'], undefined);
  assert.match(annotations['argocd.argoproj.io/hook-delete-policy'], /BeforeHookCreation/);
});

test("the Job of each step of the README's key rotation reaches the nodes of the step before", async (context) => {
  const folder = podFolder();
  context.after(() => rmSync(folder, { recursive: true }));
  const key = new TestKey(folder, 'secret');
  const authority = new CertificateAuthority(ClusterKey.generate().authorityKey);
  const own = authority.issueIdentity('own', ['events.example']);
  const secrets = { 'new.key': ClusterKey.generate().text, 'tls.crt': own.certificate, 'tls.key': own.key };
  const port = await freePort();
  const rows = readFileSync(join(CHART, 'README.md'), 'utf8').matchAll(/^\| \d \| `(.+?)` \| `"*(.*?)"*` /gm);
  const steps = [...rows].map(([, first, second]) => `clusterKey.key=${first},clusterKey.secondKey=${second}`);
  assert.equal(steps.length, 3);
  const common = `replicas=1,tls.secretName=own,ports.grpc=${port},ports.http=${port + 1000}`;
  let before = await render(common);
  for (const step of steps) {
    const after = await render(`${common},${step}`);
    const node = createPod(folder, 'shop-flotilla-0', before.StatefulSet.spec.template.spec, key, { secrets })();
    try {
      await node.waitForOutput(/"ready"/);
      const inJob = createPod(folder, 'rollout', after.Job.spec.template.spec, key, { secrets });
      const { code, stderr } = await inJob(['flotilla', 'stream', 'list']).result();
      assert.equal(code, 0, `${step}: ${stderr}`);
      const url = `https://${addressOf(0)}:${port + 1000}/livez`;
      assert.equal((await getOverTls(url, [authority.certificate], {}, 'events.example')).status, 200);
    } finally {
      node.kill('SIGTERM');
      await node.ended;
    }
    before = after;
  }
});

test('three nodes, their probes and both kinds of backup work as rendered, also after a restore', async (context) => {
  const folder = podFolder();
  const nodes = [];
  const bucket = await startS3('rclone');
  context.after(async () => {
    // Outside a container, killing tini would leave its node running.
    for (const node of nodes) node.kill('SIGTERM');
    await Promise.all(nodes.map((node) => node.result()));
    await killCommands();
    await bucket.stop();
    rmSync(folder, { recursive: true });
  });
  const key = new TestKey(folder, 'secret');
  const port = await freePort();
  const { StatefulSet, CronJob } = await render(`${EVERYTHING},${BUCKET},ports.grpc=${port},ports.http=${port + 1000}`);
  const { spec } = StatefulSet.spec.template;
  const pods = [0, 1, 2].map((ordinal) =>
    createPod(folder, `${StatefulSet.metadata.name}-${ordinal}`, spec, key, { env: bucket.env }),
  );
  for (const { containers } of [spec, CronJob.spec.jobTemplate.spec.template.spec])
    assert.deepEqual(containers[0].command.slice(0, 2), ['tini', '--']);
  nodes.push(...pods.map((start) => start()));

  const { startupProbe, livenessProbe, readinessProbe, ports } = spec.containers[0];
  for (const [ordinal, node] of nodes.entries())
    for (const { httpGet } of [startupProbe, livenessProbe, readinessProbe]) {
      const { containerPort } = ports.find(({ name }) => name === httpGet.port);
      const url = `${httpGet.scheme}://${addressOf(ordinal)}:${containerPort}${httpGet.path}`;
      await until(url, async () => {
        assert.equal(node.exit, undefined, node.stdout + node.stderr);
        return (await getOverTls(url, [key.ca]).catch(() => undefined))?.status === 200;
      });
    }

  const members = JSON.parse(await stdoutOf(pods[0](['flotilla', 'cluster', 'status', '--json'])));
  assert.deepEqual(
    members.map(({ actorId, address }) => [actorId, address]),
    [0, 1, 2].map((ordinal) => [ordinal + 1, `${addressOf(ordinal)}:${port}`]),
  );
  await stdoutOf(pods[1](['flotilla', 'produce', '-n/hello', '-d', 'ahoy']));
  const job = createPod(folder, 'backup', CronJob.spec.jobTemplate.spec.template.spec, key);
  await stdoutOf(job());
  assert.match(await stdoutOf(job(['flotilla', 'restore', '/backup/cluster', '--verify-only'])), /events 1 to 1,/);

  nodes[0].kill('SIGTERM');
  const log = await stdoutOf(nodes[0]);
  if (SWITCHES_USER) assert.doesNotMatch(log + nodes[0].stderr, /chmod/);

  for (const node of nodes.slice(1)) node.kill('SIGTERM');
  await Promise.all(nodes.splice(0).map(stdoutOf));
  await stdoutOf(pods[0](['rm', '-r', '/data/node-1']));
  const source = ['s3://backups/shop', '--backup-key', '/etc/flotilla-backup/backup.key'];
  await stdoutOf(pods[0](['flotilla', 'restore', ...source, '--replace', '-d', '/data', '-A', '1']));
  nodes.push(pods[0]());
  await until('the restored node is ready', () => nodes[0].stdout.includes('"ready"'));
  await stdoutOf(job());
  const [directory] = /\/backup\/cluster-\w+/.exec(await stdoutOf(job()));
  for (const each of ['/backup/cluster', directory])
    assert.match(await stdoutOf(job(['flotilla', 'restore', each, '--verify-only'])), /events 1 to 1,/);
});
