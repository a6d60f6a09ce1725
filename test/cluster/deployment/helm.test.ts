import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse, parseAllDocuments } from 'yaml';
import { VERSION } from '../../../src/node/version.js';
import { COMMAND, CommandProcess, killCommands } from '../../support/processes/command-process.js';
import { freePort } from '../../support/processes/free-ports.js';
import { getOverTls, TestKey } from '../../support/processes/secure-cluster.js';
import { until } from '../../support/until.js';
import { EXAMPLES, outputOf, run } from './programs.js';

const CHART = join(EXAMPLES, 'helm');
const EVERYTHING = 'backup.enabled=true,serviceMonitor.enabled=true';
/** Switching to the pod's user requires root, and a checkout that other users can read. */
const SWITCHES_USER =
  process.getuid() === 0 && spawnSync(process.execPath, [COMMAND, '-V'], { uid: 1000, gid: 1000 }).status === 0;

/** Returns the first object of each kind. */
async function render(values) {
  const text = await outputOf('helm', 'template', 'shop', CHART, '--namespace', 'events', '--set', values);
  const objects = parseAllDocuments(text).map((document) => document.toJS());
  return Object.fromEntries(objects.reverse().map((object) => [object.kind, object]));
}

test('the chart passes helm lint and rejects unknown values', async () => {
  for (const values of ['replicas=1,antiAffinity=preferred', EVERYTHING])
    await outputOf('helm', 'lint', '--strict', CHART, '--set', values);
  assert.match((await run('helm', 'template', CHART, '--set', 'backup.enable=true')).stderr, /enable/);
  assert.equal(parse(readFileSync(join(CHART, 'Chart.yaml'), 'utf8')).appVersion, VERSION);
  assert.deepEqual(Object.keys(await render('replicas=3')).sort(), ['PodDisruptionBudget', 'Service', 'StatefulSet']);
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

const addressOf = (ordinal) => `127.0.0.${Number(ordinal) + 2}`;

/**
 * Prepares a pod's volumes as the kubelet does, and returns a function that runs a command in the pod. Mount paths are
 * mapped to a directory, and pod addresses to loopback addresses.
 */
function createPod(folder, name, { containers: [container], volumes, securityContext }, key) {
  const root = join(folder, name);
  const own = (path, mode) => {
    if (SWITCHES_USER) chownSync(path, 0, securityContext.fsGroup);
    chmodSync(path, mode);
  };
  for (const mount of container.volumeMounts) {
    const path = join(root, mount.mountPath);
    mkdirSync(join(path, 'lost+found'), { recursive: true });
    own(path, mount.readOnly ? 0o755 : 0o2775);
    const { secret } = volumes.find((volume) => volume.name === mount.name) ?? {};
    for (const item of secret?.items ?? []) {
      writeFileSync(join(path, item.path), readFileSync(key.path));
      own(join(path, item.path), secret.defaultMode);
    }
  }
  const env = { PATH: `${folder}:${process.env['PATH']}`, HOME: root, TINI_SUBREAPER: '1', NODE_EXTRA_CA_CERTS: '' };
  const local = (text) =>
    text
      .replace(/\$\((\w+)\)/g, (_, variable) => env[variable])
      .replace(/shop-flotilla-(\d)\.shop-flotilla-nodes\.events\.svc\.cluster\.local/g, (_, n) => addressOf(n))
      .replace('0.0.0.0', addressOf(name.at(-1)))
      .replace(/(^|=)\//, `$1${root}/`);
  for (const { name: variable, value, valueFrom } of container.env ?? [])
    env[variable] = valueFrom?.fieldRef.fieldPath === 'metadata.name' ? name : local(value);
  return ([program, ...args] = [...container.command, ...container.args]) =>
    new CommandProcess(program, args.map(local), {
      env,
      cwd: root,
      ...(SWITCHES_USER && { uid: securityContext.runAsUser }),
    });
}

test('three nodes, their probes and the backup job work as rendered', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'flotilla-helm-'));
  const nodes = [];
  context.after(async () => {
    // Outside a container, killing tini would leave its node running.
    for (const node of nodes) node.kill('SIGTERM');
    await Promise.all(nodes.map((node) => node.result()));
    await killCommands();
    rmSync(folder, { recursive: true });
  });
  chmodSync(folder, 0o755);
  writeFileSync(join(folder, 'flotilla'), `#!/bin/sh\nexec '${process.execPath}' '${COMMAND}' "$@"\n`, { mode: 0o755 });
  const key = new TestKey(folder, 'secret');
  const port = await freePort();
  const { StatefulSet, CronJob } = await render(`${EVERYTHING},ports.grpc=${port},ports.http=${port + 1000}`);
  const { spec } = StatefulSet.spec.template;
  const pods = [0, 1, 2].map((ordinal) => createPod(folder, `${StatefulSet.metadata.name}-${ordinal}`, spec, key));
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

  const succeeds = async (command) => {
    const { code, stdout, stderr } = await command.result();
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  };
  const members = JSON.parse(await succeeds(pods[0](['flotilla', 'cluster', 'status', '--json'])));
  assert.deepEqual(
    members.map(({ actorId, address }) => [actorId, address]),
    [0, 1, 2].map((ordinal) => [ordinal + 1, `${addressOf(ordinal)}:${port}`]),
  );
  await succeeds(pods[1](['flotilla', 'produce', '-n/hello', '-d', 'ahoy']));
  const job = createPod(folder, 'backup', CronJob.spec.jobTemplate.spec.template.spec, key);
  await succeeds(job());
  assert.match(await succeeds(job(['flotilla', 'restore', '/backup/cluster', '--verify-only'])), /events 1 to 1,/);

  nodes[0].kill('SIGTERM');
  const log = await succeeds(nodes[0]);
  if (SWITCHES_USER) assert.doesNotMatch(log + nodes[0].stderr, /chmod/);
});
