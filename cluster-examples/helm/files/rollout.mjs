/**
 * Replaces the outdated pods of a StatefulSet one at a time, each only when `flotilla cluster safe-to-stop` agrees, and
 * exits once all pods are current and ready. It keeps no state, so it can be interrupted and run again.
 *
 *     node rollout.mjs NAMESPACE STATEFULSET SERVICE_ACCOUNT_DIRECTORY
 */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

/**
 * @typedef {object} StatefulSet
 * @property {{ generation: number }} metadata
 * @property {{ replicas: number, selector: { matchLabels: Record<string, string> } }} spec
 * @property {{ observedGeneration?: number, updateRevision: string }} [status]
 *
 * @typedef {object} Pod
 * @property {{ name: string, uid: string, labels: Record<string, string>, deletionTimestamp?: string }} metadata
 * @property {object} status
 * @property {{ name: string, state: { running?: object } }[]} [status.containerStatuses]
 * @property {{ type: string, status: string }[]} [status.conditions]
 */

const POLL_MS = 1000;
const API_TIMEOUT_MS = 30_000;
const [namespace, name, account] = process.argv.slice(2);
const PODS = `/api/v1/namespaces/${namespace}/pods`;

for (let reported = ''; ; await sleep(POLL_MS)) {
  const state = await step().catch((error) => `retrying after an error: ${error.message}`);
  if (state === undefined) break;
  if (state !== reported) console.log(state);
  reported = state;
}
console.log('all pods are up to date and ready');

/** Replaces at most one pod. Returns what it did or is waiting for, or undefined if the rollout is complete. */
async function step() {
  /** @type {StatefulSet} */
  const { metadata, spec, status } = await call('GET', `/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}`);
  if (status?.observedGeneration === undefined || status.observedGeneration < metadata.generation)
    return 'waiting for the StatefulSet controller';
  const labels = Object.entries(spec.selector.matchLabels).map((label) => label.join('='));
  /** @type {{ items: Pod[] }} */
  const { items } = await call('GET', `${PODS}?labelSelector=${encodeURIComponent(labels.join())}`);
  const pods = items.map((pod) => describe(pod, status.updateRevision)).sort((a, b) => b.actor - a.actor);
  // A terminating node still answers, so the check would count it as up.
  if (pods.length !== spec.replicas || pods.some((pod) => pod.isTerminating))
    return 'waiting for pods to be removed or created';

  // A node that is down cannot be part of a majority, and the update may be what repairs it.
  const stopped = pods.find((pod) => pod.isOutdated && !pod.isRunning);
  if (stopped !== undefined) {
    await call('DELETE', `${PODS}/${stopped.name}`, { preconditions: { uid: stopped.uid } });
    return `replacing ${stopped.name}, which is not running`;
  }

  const unready = pods.filter((pod) => !pod.isReady);
  const next = pods.find((pod) => pod.isOutdated && unready.every((other) => other === pod));
  if (next === undefined)
    return unready.length === 0 ? undefined : `waiting until ready: ${unready.map((pod) => pod.name).join(', ')}`;
  const objection = await objectionToStopping(next.actor);
  if (objection !== undefined) return objection;
  // Unlike a deletion, an eviction respects the disruption budget, so it cannot coincide with a node drain.
  await call('POST', `${PODS}/${next.name}/eviction`, {
    apiVersion: 'policy/v1',
    kind: 'Eviction',
    metadata: { name: next.name, namespace },
    deleteOptions: { preconditions: { uid: next.uid } },
  });
  return `replacing ${next.name}`;
}

/**
 * @param {Pod} pod
 * @param {string} revision
 */
function describe({ metadata, status }, revision) {
  return {
    name: metadata.name,
    uid: metadata.uid,
    actor: Number(metadata.name.split('-').at(-1)) + 1,
    isOutdated: metadata.labels['controller-revision-hash'] !== revision,
    isTerminating: metadata.deletionTimestamp !== undefined,
    isRunning: status.containerStatuses?.some((each) => each.name === 'flotilla' && each.state.running) === true,
    isReady: status.conditions?.some((each) => each.type === 'Ready' && each.status === 'True') === true,
  };
}

/**
 * @param {number} actor
 * @returns {Promise<string | undefined>}
 */
function objectionToStopping(actor) {
  return new Promise((resolve) => {
    execFile('flotilla', ['cluster', 'safe-to-stop', String(actor), '--wait', '10s'], (error, stdout, stderr) =>
      resolve(error === null ? undefined : `${stdout}${stderr}`.trim() || error.message),
    );
  });
}

/**
 * @template Result
 * @param {'GET' | 'POST' | 'DELETE'} method
 * @param {string} path
 * @param {object} [body]
 * @returns {Promise<Result>}
 */
async function call(method, path, body) {
  /** @type {import('node:http').IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    const options = {
      host: process.env.KUBERNETES_SERVICE_HOST,
      port: process.env.KUBERNETES_SERVICE_PORT,
      method,
      path,
      ca: readFileSync(`${account}/ca.crt`),
      // The token is rotated, so it is read for each call.
      headers: { authorization: `Bearer ${readFileSync(`${account}/token`, 'utf8').trim()}` },
      signal: AbortSignal.timeout(API_TIMEOUT_MS),
    };
    const text = body === undefined ? '' : JSON.stringify(body);
    Object.assign(options.headers, { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) });
    request(options, resolve).on('error', reject).end(text);
  });
  const result = /** @type {Result & { message?: string }} */ (await json(response));
  if (Number(response.statusCode) >= 300)
    throw new Error(`${method} ${path}: ${response.statusCode} ${result.message}`);
  return result;
}
