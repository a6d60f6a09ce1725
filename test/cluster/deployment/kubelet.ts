/** Stands in for the scheduler, the kubelet and the storage of one namespace. It runs each pod as a local process. */
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { getOverTls, TestKey } from '../../support/processes/secure-cluster.ts';
import { addressOf, createPod, podFolder } from './chart.ts';
import type { ControlPlane } from './control-plane.ts';

const POLL_MS = 250;

export class Kubelet {
  private readonly folder = podFolder();
  readonly key = new TestKey(this.folder, 'secret');
  /** Every pod so far, oldest first, with its `name`, `uid`, `image` and, once it has started, its `command`. */
  readonly pods = [];
  /** The names of the pods whose containers cannot start. */
  readonly held = new Set<string>();
  /** Without probes, a running pod counts as ready at once. */
  hasProbes = true;
  /** Called when a pod is deleted, before its container is stopped. */
  beforeStop: ((name: string) => Promise<void>) | undefined;
  private readonly api: ControlPlane;
  private readonly namespace: string;
  private readonly images: Record<string, string>;
  private readonly loop: Promise<void>;
  private isStopped = false;

  /** `commands` has the CLI of each image that does not contain this checkout. */
  constructor(api: ControlPlane, namespace: string, commands: Record<string, string> = {}) {
    this.api = api;
    this.namespace = namespace;
    this.images = Object.fromEntries(Object.entries(commands).map(([image, path]) => [image, podFolder(path)]));
    this.loop = this.run();
  }

  /** Returns the newest pod whose name starts with `prefix`. */
  pod(prefix: string) {
    return this.pods.findLast(({ name }) => name.startsWith(prefix));
  }

  get logs(): string {
    const tail = (command) => `${command?.stdout.slice(-1000)}${command?.stderr.slice(-1000)}`;
    return this.pods
      .map(({ name, command }) => `${name}: ${JSON.stringify(command?.exit)}\n${tail(command)}`)
      .join('\n');
  }

  /** Stops a pod's container, and does not start another with its name until that is deleted from `held`. */
  async hold(name: string): Promise<void> {
    this.held.add(name);
    await stopContainer(this.pod(name));
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    try {
      await this.loop;
    } finally {
      await Promise.all(this.pods.flatMap((pod) => [pod.removed, stopContainer(pod)]));
      for (const folder of [this.folder, ...Object.values(this.images)]) rmSync(folder, { recursive: true });
    }
  }

  private async run(): Promise<void> {
    for (; !this.isStopped; await sleep(POLL_MS)) {
      for (const { metadata, spec, status } of (await this.call('GET', 'persistentvolumeclaims')).items) {
        if (status.phase === 'Bound') continue;
        const bound = { phase: 'Bound', capacity: spec.resources.requests };
        await this.call('PATCH', `persistentvolumeclaims/${metadata.name}/status`, { status: bound });
      }
      const { items } = await this.call('GET', 'pods');
      await Promise.all(items.map((object) => this.sync(object).catch(ignoreIfGone)));
    }
  }

  private async sync({ metadata: { name, uid, deletionTimestamp }, spec }): Promise<void> {
    let pod = this.pods.find((each) => each.uid === uid);
    if (pod === undefined) {
      pod = { name, uid, image: spec.containers[0].image };
      this.pods.push(pod);
      // The API server deletes a pod without a node at once, instead of waiting for its container.
      await this.call('POST', `pods/${name}/binding`, { metadata: { name, uid }, target: { name: 'local' } });
    }
    if (deletionTimestamp !== undefined) {
      pod.removed ??= this.remove(pod);
      return;
    }
    if (pod.command === undefined && !this.held.has(name)) pod.command = await this.startContainer(pod, spec);
    const status = await this.statusOf(pod, spec);
    if (JSON.stringify(status) !== JSON.stringify(pod.status))
      await this.call('PATCH', `pods/${name}/status`, { metadata: { uid }, status });
    pod.status = status;
  }

  private async remove(pod): Promise<void> {
    await this.beforeStop?.(pod.name);
    await stopContainer(pod);
    const options = { gracePeriodSeconds: 0, preconditions: { uid: pod.uid } };
    await this.call('DELETE', `pods/${pod.name}`, options).catch(ignoreIfGone);
  }

  private async startContainer({ name, image }, spec) {
    const files = {};
    for (const { name: volume, configMap, projected } of spec.volumes) {
      if (configMap) files[volume] = (await this.call('GET', `configmaps/${configMap.name}`)).data;
      if (!projected) continue;
      const { status } = await this.call('POST', `serviceaccounts/${spec.serviceAccountName}/token`, {});
      files[volume] = { token: status.token, 'ca.crt': this.api.ca };
    }
    const env = {
      PATH: `${this.images[image] ?? this.folder}:${process.env['PATH']}`,
      KUBERNETES_SERVICE_HOST: '127.0.0.1',
      KUBERNETES_SERVICE_PORT: String(this.api.port),
    };
    return createPod(this.folder, name, spec, this.key, { files, env })();
  }

  private async statusOf({ name, image, command }, { containers: [container], restartPolicy }) {
    const isRunning = command !== undefined && command.exit === undefined;
    const ready = isRunning && (!this.hasProbes || (await this.passesProbe(name, container)));
    let [phase, state] = command === undefined ? ['Pending', { waiting: {} }] : ['Running', { waiting: {} }];
    if (isRunning) state = { running: {} };
    else if (command !== undefined && restartPolicy === 'Never') {
      const exitCode = command.exit.code ?? 1;
      [phase, state] = [exitCode === 0 ? 'Succeeded' : 'Failed', { terminated: { exitCode } }];
    }
    return {
      phase,
      conditions: [{ type: 'Ready', status: ready ? 'True' : 'False' }],
      containerStatuses: [{ name: container.name, image, ready, state }],
    };
  }

  private async passesProbe(name: string, { readinessProbe, ports }): Promise<boolean> {
    if (readinessProbe === undefined) return true;
    const { port, path } = readinessProbe.httpGet;
    const { containerPort } = ports.find((each) => each.name === port);
    const url = `https://${addressOf(name.at(-1))}:${containerPort}${path}`;
    return (await getOverTls(url, [this.key.ca]).catch(() => undefined))?.status === 200;
  }

  private call(method: string, path: string, body?: object) {
    return this.api.call(method, `/api/v1/namespaces/${this.namespace}/${path}`, body);
  }
}

/** A second SIGTERM would end a node without its shutdown. */
function stopContainer(pod): Promise<unknown> {
  if (pod.stopped === undefined) pod.command?.kill('SIGTERM');
  pod.stopped ??= pod.command?.ended;
  return pod.stopped;
}

/** A pod can be deleted or replaced after it was listed. */
function ignoreIfGone(error): void {
  if (error.code !== 404 && error.code !== 409) throw error;
}
